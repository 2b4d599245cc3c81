"""CPython's own tests of the mapping protocol. The guide lists the differences."""

import itertools

import pytest
from test import mapping_tests


class TestTable(mapping_tests.TestMappingProtocol):
    # Tables have no `copy` or `fromkeys`. The longer test of `popitem` needs `copy`.
    test_copy = test_fromkeys = None
    test_popitem = mapping_tests.BasicTestMappingProtocol.test_popitem
    # Values are copies, and the longer test appends to the one that `setdefault` returns.
    test_setdefault = mapping_tests.BasicTestMappingProtocol.test_setdefault

    @pytest.fixture(autouse=True)
    def _tables(self, db):
        self.tables = (db.table(str(number)) for number in itertools.count())

    def type2test(self, **entries):
        table = next(self.tables)
        table.update(entries)
        return table

    def _reference(self):
        # The default has a tuple, which would come back as a list.
        return {"1": "2", "key1": "value1", "key2": 3}


@pytest.mark.parametrize(
    "name",
    [name for name in dir(TestTable) if name.startswith("test_") and getattr(TestTable, name)],
)
def test_within_a_transaction(db, name):
    def run(tx):
        case = TestTable(name)
        case.tables = (tx.table(db.table(str(number))) for number in itertools.count())
        getattr(case, name)()

    db.transact(run)
