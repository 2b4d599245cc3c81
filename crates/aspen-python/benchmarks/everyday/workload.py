"""The initial data, and the arguments of each operation."""

import random
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

Document = dict[str, Any]
Point = tuple[int, int, float]  # The number of the series, the Unix time and the value.

CALLERS, SERIES, RACKS, PRODUCTS, ACCOUNTS, BACKLOG = 16, 1_000, 50, 1_000, 10_000, 100
START = 1_767_225_600  # Series have a point every minute from this time on.
STATUSES, QUEUES = ["open", "paid", "shipped", "closed"], ["jobs", "mails", "shipments"]
CATALOG = [{"id": f"{n:010}", "price": 1 + n % 50, "sold": 0} for n in range(PRODUCTS)]
TAGS = [{"host": f"host{n}", "rack": f"rack{n % RACKS}"} for n in range(SERIES)]


class Operation(NamedTuple):
    """A method of both sides, with the arguments of its nth call."""

    arguments: Callable[[int], tuple[Any, ...]]
    is_concurrent: bool = True


def key(n: int) -> str:
    return f"{n:010}"


def place_order(id: str, user: Document, product: Document) -> Document:
    user["spent"] += product["price"]
    product["sold"] += 1
    return {"id": id, "user": user["id"], "total": product["price"], "status": "open"}


class Workload:
    def __init__(self, size: int, seed: int) -> None:
        draw = random.Random(seed)
        self.size, self.tenants, self.minutes = size, size // 1_000, size // 200
        self.picks = draw.choices(range(size), k=262_147)
        self.text = draw.randbytes(5_000).hex()
        self.values = [round(draw.uniform(0, 100), 1) for _ in range(10_007)]

    def pick(self, n: int) -> int:
        return self.picks[n % len(self.picks)]

    def note(self, n: int) -> str:
        return self.text[n % 9_900 :][:100]

    def user(self, n: int) -> Document:
        return {
            "id": key(n),
            "email": f"user{n * 7_919 % 1_000_003}.{n}@example.com",
            "tenant": n % self.tenants + (self.tenants if n >= self.size else 0),
            "created": n,
            "status": STATUSES[n // self.tenants % 4],
            "spent": n % 100,
            "note": self.note(n),
        }

    def users(self, first: int, count: int) -> list[Document]:
        return [self.user(n) for n in range(first, first + count)]

    def points(self, series: Iterable[int], minutes: range) -> list[Point]:
        return [
            (one, START + 60 * minute, self.values[(one * 131 + minute) % len(self.values)])
            for one in series
            for minute in minutes
        ]

    def by_id(self, n: int) -> tuple[str]:
        return (key(self.pick(n)),)

    def reads(self) -> dict[str, Operation]:
        by_id = Operation(self.by_id)
        by_email = Operation(lambda n: (self.user(self.pick(n))["email"],))
        by_tenant = Operation(lambda n: (self.pick(n) % self.tenants,))
        end = START + 60 * (self.minutes + 2)
        return {
            "get": by_id,
            "get-by-id": by_id,
            "find-unique": by_email,
            "find-newest-20": by_tenant,
            "count-250-of-1000": by_tenant,
            "sql-by-id": by_id,
            "sql-unique": by_email,
            "sql-newest-20": by_tenant,
            "sql-count-250-of-1000": by_tenant,
            "sql-aggregate": Operation(lambda _: (), False),
            "series-latest-1000": Operation(lambda _: (), False),
            "series-hourly": Operation(lambda n: (f"rack{self.pick(n) % RACKS}", START, end)),
            "reopen": Operation(self.by_id, False),
            "cli-get": Operation(self.by_id, False),
        }

    def writes(self) -> dict[str, Operation]:
        def transfer(n: int) -> tuple[int, int]:
            half = ACCOUNTS // 2
            return self.pick(n) % half, half + self.pick(n + 99_991) % half

        def order(n: int) -> tuple[str, str, str]:
            return key(n), key(self.pick(n)), key(self.pick(n + 99_991) % PRODUCTS)

        def scrape(n: int) -> tuple[list[Point]]:
            minute = self.minutes + n // CALLERS
            return (self.points(range(SERIES), range(minute, minute + 1)),)

        def backfill(n: int) -> tuple[list[Point]]:
            age, tenth = divmod(n // CALLERS, SERIES // 10)
            minutes = range(-1_000 * (age + 1), -1_000 * age)
            return (self.points(range(10 * tenth, 10 * tenth + 10), minutes),)

        def thousand(n: int) -> tuple[list[Document]]:
            return (self.users(10**9 + 1_000 * (n // CALLERS), 1_000),)

        message = Operation(lambda n: (self.note(n).encode(),))
        return {
            "put": Operation(lambda n: (*self.by_id(n), self.note(n).encode())),
            "update-field": Operation(lambda n: (*self.by_id(n), {"note": self.note(n + 1)})),
            "insert": Operation(lambda n: (self.user(self.size + n),)),
            "transfer": Operation(transfer),
            "order": Operation(order),
            "enqueue": message,
            "enqueue-receive-ack": message,
            "insert-1000": Operation(thousand, False),
            "series-scrape-1000": Operation(scrape, False),
            "series-backfill-10000": Operation(backfill, False),
            "cli-import": Operation(lambda n: (f"import{n}",), False),
        }

    def operations(self) -> dict[str, Operation]:
        return self.reads() | self.writes()
