"""Measures streaming and indexed SQL on an embedded database: `sql_speed.py [DOCUMENTS]`."""

import resource
import sys
import tempfile
import time

import aspen_db

BATCH = 1_000


def measure(db: aspen_db.Database, query: str, *params: int) -> None:
    times = []
    for _ in range(3):
        began = time.perf_counter()
        rows = sum(len(page) for page in db.sql_pages(query, params))
        times.append(time.perf_counter() - began)
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    print(f"{sorted(times)[1]:8.3f} s {rows:9} rows  maxrss {peak}  {query}")


def main(count: int) -> None:
    with tempfile.TemporaryDirectory() as directory, aspen_db.open(directory) as db:
        orders = db.collection("orders", indexes=[aspen_db.Index("by_shop", "shop")])
        for start in range(0, count, BATCH):
            orders.insert_many({"shop": n, "total": start + n} for n in range(BATCH))
        # The plus sign prevents the use of the index.
        for column in ["shop", "+shop"]:
            measure(db, f"SELECT * FROM orders WHERE {column} = ?", 7)
            measure(db, f"SELECT * FROM orders WHERE {column} >= ?", BATCH - 1)
        for rows in [count // 10, count]:
            measure(db, "SELECT * FROM orders LIMIT ?", rows)


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 1_000_000)
