"""Combining what a model has changed with the JSON that it does not know."""

from typing import Any

ABSENT: Any = object()


def same(one: Any, other: Any) -> bool:
    """Compare JSON values. In Python, True equals 1."""
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(same(one[name], other[name]) for name in one)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(same, one, other))
    return isinstance(one, bool) == isinstance(other, bool) and bool(one == other)


def merged(stored: Any, before: Any, after: Any) -> Any:
    """Apply a model's change from `before` to `after`, keeping the rest of what is stored."""
    if all(isinstance(value, dict) for value in (stored, before, after)):
        unknown = {name: stored[name] for name in stored if name not in before}
        changed = {
            name: merged(stored.get(name, ABSENT), before.get(name, ABSENT), value)
            for name, value in after.items()
        }
        return changed | {name: value for name, value in unknown.items() if name not in changed}
    if all(isinstance(it, list) for it in (stored, before, after)) and len(stored) == len(before):
        return _merged_items(stored, before, after)
    # The model may lose something when it reads a value, such as an unknown member of an enum.
    return stored if stored is not ABSENT and same(before, after) else after


def _merged_items(stored: list[Any], before: list[Any], after: list[Any]) -> list[Any]:
    # An unchanged item may have moved. A changed one is recognized only by its place.
    places: dict[str, list[int]] = {}
    for place in reversed(range(len(before))):
        places.setdefault(repr(before[place]), []).append(place)
    sources = [found.pop() if (found := places.get(repr(item))) else None for item in after]
    if all(source in (place, None) for place, source in enumerate(sources)):
        sources = list(range(len(after))) if len(after) == len(before) else sources
    return [
        item if source is None else merged(stored[source], before[source], item)
        for source, item in zip(sources, after, strict=True)
    ]


def converted(given: Any, stored: Any, meant: Any) -> Any:
    """Replace the parts of `given` that are not stored yet by the model's form of them."""
    if meant is ABSENT or same(given, stored):
        return given
    if isinstance(given, dict) and isinstance(meant, dict):
        earlier = stored if isinstance(stored, dict) else {}
        return {
            name: converted(value, earlier.get(name, ABSENT), meant.get(name, ABSENT))
            for name, value in given.items()
        }
    if isinstance(given, list) and isinstance(meant, list) and len(given) == len(meant):
        items = stored if isinstance(stored, list) else []
        known = set(map(repr, items))
        in_place = items if len(items) == len(given) else [ABSENT] * len(given)
        return [
            item if repr(item) in known else converted(item, earlier, other)
            for item, earlier, other in zip(given, in_place, meant, strict=True)
        ]
    return meant
