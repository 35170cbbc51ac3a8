"""SQL values to and from the text of the wire."""

import base64
import json
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

_PARSERS: dict[str, Callable[[Any], object]] = {
    "bigint": int,
    "bytea": base64.b64decode,
    "date": date.fromisoformat,
    "decimal": Decimal,
    "double": float,
    "integer": int,
    "time": time.fromisoformat,
    "timestamp": lambda text: datetime.fromisoformat(text).replace(tzinfo=None),
    "timestamptz": datetime.fromisoformat,
}

# With "auto", the worker takes the type from the value's JSON.
_TYPES: dict[type, str] = {
    int: "auto",
    dict: "auto",
    float: "float8",
    Decimal: "numeric",
    UUID: "uuid",
    bytes: "bytea",
    bytearray: "bytea",
    memoryview: "bytea",
    date: "date",
    timedelta: "interval",
}


def type_of(value: object) -> str:
    """The type of a parameter. It is empty for a string and for None, whose types the statement decides."""
    match value:
        case datetime():
            return "timestamp" if value.utcoffset() is None else "timestamptz"
        case time():
            return "time" if value.utcoffset() is None else ""
        case list() | tuple():
            kinds = {type_of(item) for item in value if item is not None}
            element = kinds.pop() if len(kinds) == 1 else ""
            return "auto" if element in ("", "auto") or element.endswith("]") else f"{element}[]"
    return next((name for kind, name in _TYPES.items() if isinstance(value, kind)), "")


def to_text(value: object) -> str:
    match value:
        case str():
            return value
        case bool() | dict() | list() | tuple():
            return json.dumps(value, default=to_text, ensure_ascii=False)
        case int() | float() | Decimal() | UUID():
            return str(value)
        case bytes() | bytearray() | memoryview():
            return "\\x" + value.hex()
        case date() | time():
            return value.isoformat()
        case timedelta():
            return f"{value.days} days +{value.seconds}.{value.microseconds:06} seconds"
    raise TypeError(f"a {type(value).__name__} cannot be a parameter: convert it to str")


def from_text(text: str | None, kind: str) -> object:
    if text is not None and (kind.endswith("[]") or kind.startswith(("boolean", "json", "struct"))):
        return _parse(json.loads(text), kind.rstrip("[]"))
    return _parse(text, kind)


def _parse(value: Any, kind: str) -> object:
    if value is None or kind not in _PARSERS:
        return value
    if isinstance(value, list):
        return [_parse(item, kind) for item in value]
    try:
        return _PARSERS[kind](value)
    except ValueError:
        # Python has no dates such as infinity or 3500 BC.
        return value
