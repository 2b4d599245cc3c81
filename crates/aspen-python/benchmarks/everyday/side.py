"""What one caller of any product does."""

from abc import ABC, abstractmethod
from typing import Any

from workload import BACKLOG, SERIES, Document, Point, Workload, key


class Side(ABC):
    """It has a method for each operation that its product offers."""

    imported: str | None = None

    @abstractmethod
    def open(self) -> None: ...

    @abstractmethod
    def close(self) -> None: ...

    @abstractmethod
    def create(self) -> None: ...

    @abstractmethod
    def put_many(self, pairs: list[tuple[str, bytes]]) -> None: ...

    @abstractmethod
    def get_by_id(self, id: str) -> Any: ...

    @abstractmethod
    def insert_1000(self, documents: list[Document]) -> None: ...

    @abstractmethod
    def series_backfill_10000(self, points: list[Point]) -> None: ...

    @abstractmethod
    def enqueue(self, body: bytes, queue: str = "mails") -> None: ...

    @abstractmethod
    def receive_ack(self) -> bytes: ...

    @abstractmethod
    def audit(self) -> dict[str, Any]:
        """Return totals that must agree between the sides."""

    def load(self, workload: Workload) -> None:
        self.create()
        for first in range(0, workload.size, 1_000):
            self.insert_1000(workload.users(first, 1_000))
            numbers = range(first, first + 1_000)
            self.put_many([(key(n), workload.note(n).encode()) for n in numbers])
        for first in range(0, SERIES, 100):
            series = range(first, first + 100)
            self.series_backfill_10000(workload.points(series, range(workload.minutes)))
        for n in range(BACKLOG):  # Every caller must find a job.
            self.enqueue(workload.note(n).encode(), "jobs")

    def reopen(self, id: str) -> Any:
        self.close()
        self.open()
        return self.get_by_id(id)

    def series_scrape_1000(self, points: list[Point]) -> None:
        self.series_backfill_10000(points)

    def enqueue_receive_ack(self, body: bytes) -> bytes:
        self.enqueue(body, "jobs")
        return self.receive_ack()
