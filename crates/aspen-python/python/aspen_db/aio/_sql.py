"""The pages of a SQL query."""

from collections.abc import AsyncIterator

from aspen_db._sql import Page, PageReader
from aspen_db._types import Rows


class SqlPages(AsyncIterator[Rows]):
    """Unlike a generator, it continues after a cancelled step."""

    def __init__(self, pages: AsyncIterator[Page]) -> None:
        self._pages = pages
        self._reader = PageReader()

    async def __anext__(self) -> Rows:
        return self._reader.read(await anext(self._pages))
