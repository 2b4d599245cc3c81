"""The FastAPI example, while its processes and nodes are killed."""

import http.client
import itertools
import json
import re
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest
from support import PACKAGE, TIMEOUT, Cluster, host_of, until

import aspen_db

EXAMPLES = PACKAGE / "examples"
STOCK = 1_000_000


class Shop:
    def __init__(self, python, roles):
        self.python, self.roles = python, roles
        self.processes, self.ports, self.placed = {}, {}, []
        self.turns = itertools.count()
        for slot in range(len(roles)):
            self.start(slot)
        self.token = ""
        self.token = self.request("POST", "/logins/customer-1")
        self.request("PUT", "/stock/lamp", {"price": "19.90", "quantity": STOCK})

    def start(self, slot):
        server = ["-m", "uvicorn", "shop:app", "--app-dir", EXAMPLES, "--port=0", "--no-access-log"]
        role = self.roles[slot]
        child = self.python(*(server if role == "web" else [EXAMPLES / "shop.py", role]))
        self.processes[slot] = child
        threading.Thread(target=self.read_output, args=(slot, child), daemon=True).start()

    def read_output(self, slot, child):
        with suppress(ValueError):
            for line in child.stdout:
                print(slot, line, end="")
                if port := re.search(r"running on http://127.0.0.1:(\d+)", line):
                    self.ports[slot] = int(port[1])

    def restart(self, slot):
        self.ports.pop(slot, None)
        assert self.processes[slot].poll() is None
        self.processes[slot].kill()
        self.processes[slot].wait()
        self.start(slot)

    def request(self, method, path, body=None):
        def attempt():
            ports = until(lambda: list(self.ports.values()))
            port = ports[next(self.turns) % len(ports)]
            connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)
            headers = {"content-type": "application/json", "token": self.token}
            with closing(connection), suppress(ConnectionError, http.client.HTTPException):
                connection.request(method, path, body and json.dumps(body), headers)
                response = connection.getresponse()
                text = response.read()
                assert response.status in (200, 503), text
                return response.status == 200 and [json.loads(text)]

        return until(attempt)[0]

    def buy(self):
        order = self.request("PUT", f"/orders/{uuid.uuid4()}", {"item": "lamp"})
        self.placed.append(order["id"])

    def wait_for_progress(self):
        def counts():
            viewed = self.request("GET", "/my-orders")
            return len(viewed), sum(bool(order["shipment"]) for order in viewed)

        until(lambda: len(self.ports) == self.roles.count("web"))
        before = counts()
        until(lambda: all(new > old + 5 for new, old in zip(counts(), before, strict=True)))

    def check(self, db):
        until(lambda: not any(db.queue("shipping").counts()))
        orders = {order.id: order for order in db.collection("orders").find()}
        shipments = [(sent["order"], sent.id) for sent in db.collection("shipments").find()]
        assert sorted(orders) == sorted(self.placed)
        assert sorted(shipments) == sorted((id, order["shipment"]) for id, order in orders.items())
        assert db.table("stock")["lamp"]["quantity"] == STOCK - len(orders)
        assert self.request("GET", "/totals") == {"orders": len(orders), "shipments": len(orders)}
        until(lambda: {order["id"]: order for order in db.table("view").values()} == orders)
        assert all(process.poll() is None for process in self.processes.values())
        print(len(orders), "orders")


def test_on_a_shared_directory(python, tmp_path):
    shop = Shop(python, ["web", "ship", "view"])
    pids = [process.pid for process in shop.processes.values()]
    shop.restart(pids.index(host_of(tmp_path / "data")))
    for _ in range(3):
        shop.buy()
    shop.request("PUT", f"/orders/{shop.placed[0]}", {"item": "lamp"})
    with aspen_db.open(tmp_path / "data") as db:
        shop.check(db)
    assert [order["id"] for order in shop.request("GET", "/orders")["orders"]] == shop.placed[::-1]
    assert len(shop.request("GET", "/my-orders")) == 3


@pytest.mark.full
@pytest.mark.timeout(900)
def test_eight_processes_on_four_shards(python, script, tmp_path, monkeypatch):
    def keep_buying():
        while not stop.wait(0.2):
            shop.buy()

    aspen_db.open(tmp_path / "1", shards=4).close()
    cluster, stop = Cluster(script), threading.Event()
    monkeypatch.setenv("ASPEN_TICKET", cluster.ticket)
    shop = Shop(python, ["view"] + ["web"] * 3 + ["ship"] * 4)
    with ThreadPoolExecutor() as pool:
        buyers = [pool.submit(keep_buying) for _ in range(4)]
        try:
            shop.wait_for_progress()
            for node in (1, 2, 3):
                cluster.nodes[node].kill()
                for slot in (0, node, node + 3, node + 4):
                    shop.restart(slot)
                shop.wait_for_progress()
                cluster.start(node)
        finally:
            stop.set()
            for buyer in buyers:
                buyer.result()
    with aspen_db.connect(cluster.ticket) as db:
        shop.check(db)
