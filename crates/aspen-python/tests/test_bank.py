"""Eight processes transfer money on four shards while nodes or hosts are killed."""

import pytest
from support import PACKAGE, Cluster, host_of, until

import aspen_db


class Bank:
    def __init__(self, python, directory, *ticket):
        self.start = lambda: python(PACKAGE / "tests/bank_worker.py", *ticket)
        self.directory = directory
        self.workers = [self.start() for _ in range(8)]
        self.killed = []

    def count(self, worker, outcome="+"):
        assert worker in self.killed or worker.poll() is None, worker.stdout.read()
        log = self.directory / f"{worker.pid}.log"
        return log.read_text().count(outcome) if log.exists() else 0

    def wait_for_progress(self):
        before = {worker: self.count(worker) for worker in self.workers}
        until(lambda: all(self.count(worker) > count + 2 for worker, count in before.items()))

    def kill(self, workers):
        for worker in list(workers):
            self.count(worker)
            worker.kill()
            worker.wait()
            self.workers.remove(worker)
            self.killed.append(worker)

    def check(self, db):
        def read(tx):
            return [dict(tx.table(db.table(name)).items()) for name in ("accounts", "transfers")]

        accounts, transfers = db.transact(read)
        assert sum(accounts.values()) == 40_000
        for worker in self.killed:
            # One transfer may have been in flight when the worker was killed.
            assert 0 <= transfers[worker.pid] - self.count(worker) <= self.count(worker, "?") + 1


def create(directory):
    with aspen_db.open(directory, shards=4) as db:
        db.table("accounts").update(dict.fromkeys(range(40), 1_000))


def test_on_a_shared_directory(python, tmp_path):
    create(tmp_path / "data")
    bank = Bank(python, tmp_path)
    for _ in range(3):
        bank.wait_for_progress()
        pid = host_of(tmp_path / "data")
        [host] = [worker for worker in bank.workers if worker.pid == pid]
        bank.kill([host])
        bank.workers.append(bank.start())
    bank.wait_for_progress()
    bank.kill(bank.workers)
    with aspen_db.open(tmp_path / "data") as db:
        bank.check(db)


def test_on_a_cluster(python, script, tmp_path):
    create(tmp_path / "1")
    cluster = Cluster(script)
    nodes, ticket = cluster.nodes, cluster.ticket
    bank = Bank(python, tmp_path, ticket)
    bank.wait_for_progress()
    for node in (1, 2, 3):
        nodes[node].kill()
        bank.wait_for_progress()
        cluster.start(node)
    bank.kill(bank.workers)
    with aspen_db.connect(ticket) as db:
        bank.check(db)
    nodes[1].finish()
    with pytest.raises(aspen_db.InvalidError, match="several nodes"):
        aspen_db.open(tmp_path / "1")
