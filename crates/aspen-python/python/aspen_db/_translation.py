"""Translating queries and index definitions from a model's terms to what is stored."""

from __future__ import annotations

import copy
import dataclasses
import json
import re
from collections.abc import Callable, Iterable
from typing import Any

from aspen_db._defaults import Defaults
from aspen_db._filter_text import join_path, parse, replace_paths, split_path
from aspen_db._merging import same
from aspen_db._operands import JSON_SCALARS, plain, stored_form
from aspen_db._query import DEPTH_MAX, JUNCTIONS, Condition, Index, Where
from aspen_db._scope import warn
from aspen_db._shapes import Shape, shape_of
from aspen_db._types import as_list
from aspen_db.errors import InvalidError

# The native module refuses longer filters.
_FILTER_BYTES_MAX = 4096

_ORDER = re.compile(r"(-?)(.*?)(:asc|:desc|)", re.DOTALL)


class Translation:
    """Anything that it does not understand passes through, for the native module to refuse."""

    def __init__(self, model: Any, id_field: str | None) -> None:
        self.shape = shape_of([model or Any])
        self._model_name = getattr(model, "__name__", model)
        self._id_field = id_field
        self.indexes: list[Index] = []
        self.has_had_field: Callable[[str], bool] = lambda _: False
        self._is_strict = False
        self._has_model = model is not None
        self._declared: list[Index] = []
        self._outdated: set[str] = set()
        self._defaults = Defaults(self.shape, id_field)

    def query(
        self, where: Where, order_by: str | Iterable[str], limit: int | None, index: str | None
    ) -> tuple[Where, list[str], int | None]:
        """Return a query as the native module takes it."""
        order = as_list(order_by)
        if not self._has_model or index in self._outdated:
            return where, order, limit
        return self.where(where, index), [self._order(path) for path in order], limit

    def strictly(self, where: Where) -> Where:
        """Like `where`, for a deletion: what would be a warning is an error."""
        if where is None:
            raise InvalidError("`where` must not be None; to delete all, use `drop_collection`")
        strict = copy.copy(self)
        strict._is_strict = True
        return strict.where(where)

    def _doubt(self, problem: str) -> None:
        if self._is_strict:
            raise InvalidError(problem)
        warn(UserWarning(problem))

    def where(self, where: Where, index: str | None = None) -> Where:
        """Return a filter with stored names and values, which also matches by defaults."""
        if not self._has_model:
            return where
        is_text = isinstance(where, str) and len(where.encode()) <= _FILTER_BYTES_MAX
        condition = parse(str(where)) if is_text else where
        if not isinstance(condition, Condition):
            return where
        stored: Condition = self._stored(condition, 0)
        indexes = [known for known in self.indexes if index in (None, known.name)]
        # An index that is not declared may be partial, and would then refuse the wider filter.
        if indexes or index is None:
            return self._defaults.extend(stored, [path for it in indexes for path in it.fields])
        return stored

    def declare(self, indexes: Iterable[Index]) -> None:
        """Set `indexes` to these definitions, with stored names."""
        self._declared = list(indexes)
        self.indexes = [self._index(it) if self._has_model else it for it in self._declared]

    def keep_existing_index(self, error: InvalidError) -> None:
        """Go back to the definition as written, which 0.1.4 stored, or raise the error again."""
        for place, index in enumerate(self._declared):
            name = json.dumps(index.name, ensure_ascii=False)
            if index != self.indexes[place] and f"index {name} with a different" in str(error):
                self.indexes[place] = index
                self._outdated.add(index.name)
                return
        raise error

    def warn_of_outdated_indexes(self) -> None:
        for name in sorted(self._outdated):
            problem = f"it exists with attribute names, and {self._model_name} stores aliases"
            advice = "call `drop_index` and open the collection again"
            warn(UserWarning(f"index {name!r} has no effect: {problem}; {advice}"))

    def warn_of_unknown(self, path: str, subject: str) -> None:
        self._doubt(f"{subject}: {self._model_name} stores no field `{path}`")

    def _resolve(self, path: str, subject: str) -> tuple[str, Shape]:
        """Return the stored form of a path, and the shape of its values."""
        names = split_path(path) if isinstance(path, str) else None
        if not names:
            return path, Shape()
        members = self.shape.walk(names)
        is_known = len(members) == len(names)
        if not is_known and names != [self._id_field]:
            self.warn_of_unknown(join_path(names[: len(members) + 1]), subject)
        stored = [name and member.stored for name, member in zip(names, members, strict=False)]
        stored += names[len(members) :]
        shape = members[-1].shape if is_known else Shape()
        return path if stored == names else join_path(stored), shape

    def _order(self, order: str) -> str:
        found = _ORDER.fullmatch(order) if isinstance(order, str) else None
        if not found:
            return order
        stored = self._resolve(found[2], "order_by")[0]
        self._is_stored_as_written(found[2], stored)
        return found[1] + stored + found[3]

    def _index(self, index: Index) -> Index:
        def stored(path: str) -> str:
            return self._resolve(path, f"index {index.name!r}")[0]

        if not isinstance(index, Index):
            return index
        only = index.only and replace_paths(index.only, stored)
        if only and (condition := parse(only)) is not None:
            self._keep_usable(index.name, condition)
        fields, covering = [*map(stored, index.fields)], [*map(stored, index.covering)]
        return dataclasses.replace(index, fields=fields, covering=covering, only=only)

    def _keep_usable(self, index: str, only: Condition) -> None:
        """Leave defaults out of the filters that a partial index could otherwise not serve."""
        for path in self._defaults.ignore_those_of(only):
            problem = f"filters ignore the default of `{path}` in {self._model_name}"
            advice = "in `only`, list null with the default, as in `a in [0, null]`"
            warn(UserWarning(f"so that index {index!r} can serve them, {problem}; {advice}"))

    def _stored(self, condition: Any, depth: int) -> Any:
        if not isinstance(condition, Condition) or not condition.operands or depth > DEPTH_MAX:
            return condition
        if condition.operator in JUNCTIONS:
            parts = (self._stored(part, depth + 1) for part in condition.operands)
            return Condition(condition.operator, tuple(parts))
        return self._test(condition.operator, *condition.operands)

    def _test(self, operator: str, written: Any, *values: Any) -> Condition:
        path, shape = self._resolve(written, "filter")
        test = Condition(operator, (path, *self._operands(operator, written, shape, values)))
        if not self._is_stored_as_written(written, path):
            return test
        # A document has one of the two names, and so is null at the other.
        junction = "and" if operator == "in" and None in values else "or"
        return Condition(junction, (test, Condition(operator, (written, *test.operands[1:]))))

    def _is_stored_as_written(self, written: Any, stored: Any) -> bool:
        """Return whether documents have an attribute's name, under which 0.1.4 stored dicts."""
        if written == stored:
            return False
        name, alias = ((split_path(path) or [None])[0] for path in (written, stored))
        if not name or name == alias or not self.has_had_field(name):
            return False
        problem = f"some documents have `{name}`, which {self._model_name} stores under an alias"
        warn(UserWarning(f"{problem}; rename it with `rewrite`, then call `rebuild_columns`"))
        return True

    def _operands(self, operator: str, written: Any, shape: Shape, values: Any) -> list[Any]:
        if operator == "starts with":
            return list(values)
        operands = []
        for value in values:
            stored = self._operand(written, shape, value, operator != "in")
            operands.append(stored)
            # 0.1.4 stored the values of a dict as given.
            if operator == "in" and type(value) in JSON_SCALARS and not same(value, stored):
                operands.append(value)
        return operands

    def _operand(self, path: str, shape: Shape, value: Any, is_bound: bool) -> Any:
        try:
            given = plain(value)
        except (TypeError, InvalidError):
            return value
        try:
            return stored_form(shape, value, is_bound) if type(given) in JSON_SCALARS else value
        except ValueError as error:
            subject = f"field `{path}` of {self._model_name}"
            self._doubt(f"ambiguous comparison of {subject} with {value!r}: {error}")
            return given
