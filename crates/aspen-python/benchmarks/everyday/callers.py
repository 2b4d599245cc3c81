"""The processes that call one side and time it."""

import collections
import itertools
import json
import multiprocessing
import time
from collections.abc import Iterator
from contextlib import ExitStack
from multiprocessing.connection import Connection
from typing import Any

from side import Side
from workload import CALLERS, Workload


class Caller:
    """Runs in a process of its own. No two callers of a side use the same call number."""

    def __init__(self, side: Side, workload: Workload, number: int) -> None:
        self.side, self.workload, self.operations = side, workload, workload.operations()
        self.numbers = {name: itertools.count(number, CALLERS) for name in self.operations}

    def serve(self, pipe: Connection) -> None:
        self.side.open()
        while True:
            method, *arguments = pipe.recv()
            pipe.send(getattr(self, method)(*arguments))

    def load(self) -> None:
        self.side.load(self.workload)

    def audit(self) -> dict[str, Any]:
        return self.side.audit()

    def calls(self, name: str, count: int) -> Iterator[Any]:
        numbers = itertools.islice(self.numbers[name], count)
        arguments = list(map(self.operations[name].arguments, numbers))
        return itertools.starmap(getattr(self.side, name.replace("-", "_")), arguments)

    def answers(self, name: str) -> Any:
        answers = list(self.calls(name, 20 if self.operations[name].is_concurrent else 2))
        text = json.dumps(answers, default=bytes.decode)
        return json.loads(text, parse_float=lambda digits: f"{float(digits):.9g}")

    def rate(self, name: str, seconds: float) -> float:
        """Return the calls per second, without the time that making their arguments takes."""
        done, spent, count = 0, 0.0, 1
        while spent < seconds:
            calls, began = self.calls(name, count), time.perf_counter()
            collections.deque(calls, maxlen=0)
            done, spent = done + count, spent + time.perf_counter() - began
            count = max(1, min(done, int(0.02 * done / spent)))
        return done / spent


class Team:
    """The callers of one side, with its initial data loaded."""

    def __init__(self, stack: ExitStack, side: Side, workload: Workload, callers: int) -> None:
        self.side = side
        self.pipes: list[Connection] = []
        for number in range(callers):
            ours, theirs = multiprocessing.Pipe()
            serve = Caller(side, workload, number).serve
            process = multiprocessing.get_context("fork").Process(target=serve, args=[theirs])
            process.start()
            theirs.close()
            stack.callback(process.join)
            stack.callback(process.kill)
            self.pipes.append(ours)
            if number == 0:
                self.ask(1, "load")

    def ask(self, callers: int, *request: object) -> list[Any]:
        for pipe in self.pipes[:callers]:
            pipe.send(request)
        return [pipe.recv() for pipe in self.pipes[:callers]]
