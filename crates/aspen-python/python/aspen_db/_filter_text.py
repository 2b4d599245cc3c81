"""Reading field paths and filter strings. The native module reports their syntax errors."""

import json
import re
from collections.abc import Callable, Iterable
from typing import Any

from aspen_db._query import Condition

_SEGMENT = re.compile(r"\[\*\]|\['(.*?)'\]|\.?([\w-]+)")
_PATH = r"(?:[\w-]+|\$|(?=\[))(?:\[\*\]|\['(?:(?!'\]).)*'\]|\.[\w-]+)*"
_STRING = r'"(?:[^"\\]|\\.)*"'
_KEYWORD = r"(?:not|and|or)(?![\w.-])"
_TOKEN = re.compile(
    rf"""[()] | {_KEYWORD} | (?P<path>@id|{_PATH}) \s*
    (?: is \s+ (?P<negated>not\s+)? null
      | (?P<operator>[!<>]?=|[<>]|in|starts\s+with) \s*
        (?P<value>{_STRING} | \[(?:{_STRING}|[^]["{{])*\] | [\w.+-]+)
    ) | (?P<invalid>\S+)""",
    re.IGNORECASE | re.VERBOSE,
)


def split_path(path: str) -> list[str | None] | None:
    """Return the names in a path, with None for `[*]`. Return None for `@id` or an invalid path."""
    if not re.fullmatch(_PATH, path):
        return None
    return [found[2] or found[1] for found in _SEGMENT.finditer(path)]


def join_path(names: Iterable[str | None]) -> str:
    def segment(name: str | None) -> str:
        if name is None:
            return "[*]"
        return f".{name}" if re.fullmatch(r"[\w-]+", name) else f"['{name}']"

    return "".join(map(segment, names)).removeprefix(".")


def replace_paths(text: str, replace: Callable[[str], str]) -> str:
    """Replace the paths in a filter, and keep the rest of its text."""
    return _TOKEN.sub(
        lambda it: replace(it["path"]) + it[0][len(it["path"]) :] if it["path"] else it[0], text
    )


def parse(text: str) -> Condition | None:
    """Return the condition that a filter stands for, or None if it is invalid."""
    tokens = [*_TOKEN.finditer(text)][::-1]
    try:
        condition = _junction(tokens, "or")
    except (ValueError, IndexError, RecursionError):
        return None
    return None if tokens else condition


def _take(tokens: list[re.Match[str]], word: str) -> bool:
    return bool(tokens and tokens[-1][0].lower() == word and tokens.pop())


def _junction(tokens: list[re.Match[str]], operator: str) -> Condition:
    parts: list[Condition] = []
    while not parts or _take(tokens, operator):
        parts.append(_junction(tokens, "and") if operator == "or" else _factor(tokens))
    return parts[0] if len(parts) == 1 else Condition(operator, tuple(parts))


def _factor(tokens: list[re.Match[str]]) -> Condition:
    if _take(tokens, "not"):
        return ~_factor(tokens)
    if _take(tokens, "("):
        inner = _junction(tokens, "or")
        if not _take(tokens, ")"):
            raise ValueError("expected `)`")
        return inner
    token = tokens.pop()
    operator = " ".join((token["operator"] or "=").lower().split())
    value: Any = json.loads(token["value"] or "null")
    expected = {"in": list, "starts with": str}.get(operator, str | float | int | None)
    if not token["path"] or not isinstance(value, expected):
        raise ValueError("expected a test")
    values = value if operator == "in" else [value]
    test = Condition("in" if operator in ("=", "!=") else operator, (token["path"], *values))
    return ~test if operator == "!=" or token["negated"] else test
