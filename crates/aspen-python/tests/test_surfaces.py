"""Whatever Python, HTTP or the command line writes or lists, the others and SQL read back equal."""

import json
import os
import random
import shlex
import subprocess
from base64 import b64decode, b64encode
from contextlib import closing
from datetime import datetime, timedelta, timezone
from http.client import HTTPConnection
from urllib.parse import quote
from uuid import UUID

import pytest
from support import CLI, TIMEOUT

import aspen_db

SEEDS = range(int(os.environ.get("ASPEN_SURFACE_SEEDS", "1")))
PIECES = [*"aB é表😀\"'\\/%+?#&=,;.", "%2F", "007", "1.10", "NA", "null", "\ufeff"]
INTEGERS = [0, -1, 300, 2**53 + 1, 2**63 - 1, -(2**63)]
FLOATS = [1.0, -2.5, 0.1 + 0.2, 1e-7, 1e22, 5e-324, 1.7976931348623157e308]
EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


class Values(random.Random):
    def name(self):
        return "n" + "".join(self.choices(PIECES, k=4)) + str(self.getrandbits(24))

    def text(self):
        return "".join(self.choices([*PIECES, "\n", "\r\n", "\t"], k=self.randint(1, 4)))

    def data(self):
        return self.choice([b"", b"\0", self.randbytes(5), self.text().encode(), b'{"a": 1.50}'])

    def integer(self):
        return self.choice([*INTEGERS, self.getrandbits(62)])

    def real(self):
        return self.choice([*FLOATS, self.uniform(-1e6, 1e6)])

    def value(self, depth=2):
        scalars = [None, True, "", "a\0b", 2**64 - 1, self.text(), self.integer(), self.real()]
        if depth == 0 or self.random() < 0.5:
            return self.choice(scalars)
        items = [self.value(depth - 1) for _ in range(self.randint(0, 3))]
        return self.choice([items, {self.text(): item for item in items}])

    def document(self):
        return {"s": self.text(), "i": self.integer(), "f": self.real(), "any": [self.value()]}


class Surfaces:
    def __init__(self, db, ticket, address):
        self.db, self.ticket, self.address = db, ticket, address

    def http(self, method, *path, query="", body=None):
        url = "/".join(["/v1", *(quote(part, safe="") for part in path)]) + query
        body = json.dumps(body) if isinstance(body, dict) else body
        with closing(HTTPConnection(self.address, timeout=TIMEOUT)) as connection:
            connection.request(method, url, body, {"authorization": f"Bearer {self.ticket}"})
            response = connection.getresponse()
            answer = json.load(response)
        assert response.status == 200, (url, answer)
        return answer

    def cli(self, *arguments, stdin=b""):
        command = [CLI, "--ticket", self.ticket, *arguments]
        done = subprocess.run(command, input=stdin, capture_output=True, timeout=TIMEOUT)
        assert done.returncode == 0, done.stderr
        return done

    def rows(self, *arguments):
        lines = self.cli(*arguments, "--format", "jsonl").stdout.splitlines()
        return [json.loads(line) for line in lines]

    def sql(self, query):
        """Returns the rows, after checking that every surface gives the same."""
        rows = [list(row) for row in self.db.sql(query)]
        same([list(row.values()) for row in self.rows("sql", query)], rows)
        served = self.http("POST", "sql", body={"query": query})["rows"]
        same([list(row.values()) for row in served], for_javascript(rows))
        return rows


def same(found, expected):
    """Unlike ==, this tells 1 from 1.0 and True."""
    assert json.dumps(found, sort_keys=True) == json.dumps(expected, sort_keys=True)


def for_javascript(value):
    if isinstance(value, list):
        return [for_javascript(item) for item in value]
    return str(value) if isinstance(value, int) and abs(value) > 2**53 else value


def bytes_of(entry, field):
    return entry[field].encode() if field in entry else b64decode(entry[f"{field}_base64"])


def json_lines(records, indent=None):
    return "".join(json.dumps(record, indent=indent) + "\n" for record in records).encode()


def sql_name(name):
    return '"' + name.replace('"', '""') + '"'


@pytest.fixture(scope="module")
def on(tmp_path_factory):
    directory = tmp_path_factory.mktemp("surfaces")
    with aspen_db.open(directory, listen="127.0.0.1:0", cookie="a long secret") as db:
        ticket = db.ticket("write")
        command = [CLI, "--ticket", ticket, "serve", "--listen", "127.0.0.1:0"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
            try:
                yield Surfaces(db, ticket, server.stdout.readline().strip().removeprefix("http://"))
            finally:
                server.kill()


@pytest.fixture(params=SEEDS)
def draw(request):
    return Values(request.param)


def test_keys(on, draw):
    prefix = f"keys/{draw.getrandbits(32)}/"
    pairs = [(f"{prefix}{n:02}".encode() + draw.data(), draw.data()) for n in range(31)]
    for key, value in pairs[:10]:
        on.db.put(key, value)
    for key, value in pairs[10:20]:
        on.http("PUT", "kv", key, body=value)
    encoded = [(b64encode(key).decode(), b64encode(value).decode()) for key, value in pairs[20:30]]
    lines = json_lines({"key_base64": key, "value_base64": value} for key, value in encoded)
    on.cli("import", "-", stdin=lines)
    on.cli("kv", "set", "--hex-keys", pairs[30][0].hex(), "-", stdin=pairs[30][1])

    assert list(on.db.prefix(prefix)) == pairs
    for entries in (
        on.http("GET", "range", query=f"?prefix={prefix}")["entries"],
        [on.http("GET", "kv", key) for key, _ in pairs],
        on.rows("kv", "scan", "--prefix", prefix),
    ):
        assert [(bytes_of(entry, "key"), bytes_of(entry, "value")) for entry in entries] == pairs
    rows = on.sql(f"SELECT hex(key), hex(value) FROM kv WHERE key GLOB '{prefix}*' ORDER BY key")
    assert [tuple(map(bytes.fromhex, row)) for row in rows] == pairs

    exported = on.cli("export", "--prefix", prefix, "--format", "jsonl").stdout
    on.db.delete_prefix(prefix)
    on.cli("import", "-", stdin=exported)
    assert list(on.db.prefix(prefix)) == pairs


def test_tables(on, draw):
    name = draw.name()
    table = on.db.table(name)
    in_json = [None, True, *INTEGERS, draw.real(), draw.text(), (draw.text(), draw.integer())]
    uuid = UUID(int=draw.getrandbits(128))
    others = [draw.name(), draw.randbytes(3), uuid, 2**63, (uuid, b"\0", (draw.integer(),))]
    pairs = [(key, draw.value()) for key in in_json + others]
    for key, value in pairs[: len(in_json)]:
        body = json.dumps(value)
        on.http("PUT", "tables", name, json.dumps(key), query="?key_type=json", body=body)
    for key, value in pairs[len(in_json) :]:
        table[key] = value

    stored = list(table.items())
    same({repr(key): value for key, value in stored}, {repr(key): value for key, value in pairs})
    values = [value for _, value in stored]
    listed, scanned = on.http("GET", "tables", name)["entries"], on.rows("table", "scan", name)
    for entries in (listed, scanned):
        same([entry["value"] for entry in entries], values)
        for entry, expected in zip(entries, listed, strict=True):
            found = on.http("GET", "tables", name, json.dumps(entry["key"]), query="?key_type=json")
            assert found["stored_key_base64"] == expected["stored_key_base64"]
    names = on.db.table_names()
    assert name in names
    assert on.http("GET", "tables")["tables"] == names
    assert [row["table"] for row in on.rows("table", "list")] == names


def test_tables_in_sql(on, draw):
    name = draw.name() + "sql"
    entries = {draw.name(): draw.document() for _ in range(10)}
    on.db.table(name).update(entries)
    rows = on.sql(f"SELECT _key, _value, s, i, f FROM {sql_name(name)}")
    check_rows(rows, entries)


def check_rows(rows, documents):
    assert len(rows) == len(documents)
    for key, text, *fields in rows:
        same(json.loads(text), documents[key])
        same(fields, [documents[key][field] for field in "sif"])


def test_documents(on, draw):
    name = "docs/" + draw.name().replace("/", "")
    collection = on.db.collection(name)
    pairs = [(draw.name(), draw.document()) for _ in range(25)]
    for key, document in pairs[:8]:
        collection.put(key, document)
    for key, document in pairs[8:16]:
        on.http("PUT", "collections", name, "documents", key, body=document)
    lines = json_lines(({"id": key, "document": document} for key, document in pairs[16:24]), 2)
    on.cli("import", "-", "--collection", name, stdin=lines)
    on.cli("doc", "insert", name, "--id", pairs[24][0], json.dumps(pairs[24][1]))

    documents = dict(pairs)
    same({document.id: document for document in collection.find()}, documents)
    for entries in (
        on.http("POST", "collections", name, "find")["documents"],
        [on.http("GET", "collections", name, "documents", key) for key in documents],
        on.rows("doc", "find", name),
        on.rows("export", "--collection", name),
    ):
        same({entry["id"]: entry["document"] for entry in entries}, documents)
    check_rows(on.sql(f"SELECT _id, _doc, s, i, f FROM {sql_name(name)}"), documents)
    names = on.http("GET", "collections")["collections"]
    assert name in names
    assert [row["collection"] for row in on.rows("doc", "list")] == names

    exported = on.cli("export", "--collection", name, "--format", draw.choice(["csv", "tsv"]))
    flags = shlex.split(exported.stderr.decode().partition(", pass ")[2].partition("\n")[0])
    on.cli("import", "-", "--collection", f"{name}2", *flags, stdin=exported.stdout)
    same({document.id: document for document in on.db.collection(f"{name}2").find()}, documents)


def test_time_series(on, draw):
    name, metric, tags = draw.name(), draw.name(), {draw.name(): draw.name()}
    series = on.db.time_series(name)
    micros = sorted(draw.sample(range(10**15, 10**15 + 10**10), 15))
    points = [[time * 1000, draw.uniform(-1e6, 1e6)] for time in micros]
    dated = [(EPOCH + timedelta(microseconds=time // 1000), value) for time, value in points]
    for time, value in dated[::3]:
        series.record(metric, value, time=time, tags=tags)
    shared = {"metric": metric, "tags": tags}
    sent = [{**shared, "time_ns": time, "value": value} for time, value in points[1::3]]
    on.http("POST", "timeseries", name, body={"points": sent})
    lines = json_lines({**shared, "time": time, "value": value} for time, value in points[2::3])
    on.cli("ts", "ingest", name, "-", stdin=lines)

    assert series.points(metric, EPOCH, tags=tags) == dated
    printed = on.cli("ts", "query", name, metric, "--from", "2000", "--points", "--json").stdout
    same(json.loads(printed)["series"], [{**shared, "points": points}])
    served = on.http("POST", "timeseries", name, "read", body={"metric": metric, "from_ns": 0})
    expected = [[str(time), value] for time, value in points]
    same(served["series"], [{**shared, "points": expected}])
    assert name in on.http("GET", "timeseries")["collections"]


def test_queues(on, draw):
    name = draw.name()
    queue = on.db.queue(name)
    bodies = [draw.data() for _ in range(6)]
    for first in (0, 3):
        queue.send(bodies[first])
        on.http("POST", "queues", name, body=bodies[first + 1])
        on.cli("queue", "send", name, "-", stdin=bodies[first + 2])

    assert [bytes_of(row, "body") for row in on.rows("queue", "peek", name)] == bodies
    assert name in [row["queue"] for row in on.rows("queue", "list")]
    received = []
    for _ in range(3):
        with queue.receive(timeout=TIMEOUT) as message:
            received.append(message.body)
        served = on.http("POST", "queues", name, "receive", body={"visibility_ms": 600_000})
        received.append(bytes_of(served["message"], "body"))
    assert received == bodies
