"""Transfers money until it is killed. It logs each outcome, and exits if the total is wrong."""

import os
import random
import sys
from contextlib import suppress

import aspen_db

db = aspen_db.connect(sys.argv[1]) if sys.argv[1:] else aspen_db.open("data")
accounts, transfers = db.table("accounts"), db.table("transfers")


@db.transactional
def transfer(tx, source, target, amount):
    balances, counts = tx.table(accounts), tx.table(transfers)
    balances[source] -= amount
    balances[target] += amount
    counts[os.getpid()] = counts.get(os.getpid(), 0) + 1


with open(f"{os.getpid()}.log", "ab", buffering=0) as log:
    while True:
        with suppress(aspen_db.UnavailableError, aspen_db.ConflictError):
            try:
                transfer(*random.sample(range(40), 2), random.randint(1, 100))
                log.write(b"+")
                if random.random() < 0.2:
                    assert sum(accounts.values()) == 40_000
            except aspen_db.OutcomeUnknownError:
                log.write(b"?")
