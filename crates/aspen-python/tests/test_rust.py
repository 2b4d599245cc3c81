"""Data that Rust and Python exchange."""

import json
import subprocess
from http.client import HTTPConnection
from uuid import UUID

import pytest
from support import CLI, cli

import aspen_db


def test_tables_have_the_documented_format(db):
    db.table("a/b")[("x", 300, -1, b"\0", True, UUID(int=1))] = {"é": [1]}
    key = b"\x05\x02x\0\x16\x01\x2c\x13\xfe\x01\0\xff\0\x27\x30" + bytes(15) + b"\x01\0"
    assert list(db.range()) == [(b"table/a%2Fb/" + key, '{"é":[1]}'.encode())]


def test_the_command_line_shares_tables_and_documents(tmp_path):
    with aspen_db.open(tmp_path, listen="127.0.0.1:0", cookie="a long secret") as db:
        ticket, users = db.ticket("write"), db.collection("users")
        db.table("scores")[("chess", 2)] = {"elo": 1400}
        entry = json.loads(cli(ticket, "table", "scan", "scores", "--format", "jsonl"))
        assert entry == {"key": ["chess", 2], "value": {"elo": 1400}}
        users.put("a", {"from": "Python"})
        assert json.loads(cli(ticket, "doc", "get", "users", "a")) == {"from": "Python"}
        cli(ticket, "doc", "insert", "users", "--id", "b", '{"from": "Rust"}')
        assert users.get("b") == {"from": "Rust"}
        cli(ticket, "doc", "create", "by/cli")
        for name in ("by/cli", "by/python"):
            db.collection(name).put("a", {"in": name})
            assert json.loads(cli(ticket, "doc", "get", name, "a")) == {"in": name}
        with aspen_db.connect(db.ticket("read")) as reader, pytest.raises(aspen_db.DeniedError):
            reader.put("k", "v")


def test_a_table_that_rust_wrote(tmp_path):
    with aspen_db.open(tmp_path, listen="127.0.0.1:0", cookie="a long secret") as db:
        ticket = db.ticket("write")
        command = [CLI, "--ticket", ticket, "serve", "--listen", "127.0.0.1:0"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
            try:
                http = HTTPConnection(server.stdout.readline().strip().removeprefix("http://"))
                path = "/v1/tables/t/[-300,true,1.5]?key_type=json"
                http.request("PUT", path, '{"a": [1]}', {"authorization": f"Bearer {ticket}"})
                assert http.getresponse().status == 200
                http.close()
            finally:
                server.kill()
        assert db.table("t") == {(-300, True, 1.5): {"a": [1]}}
