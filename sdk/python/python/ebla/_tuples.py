"""Keys made of several values, which sort as the values do."""

from collections.abc import Sequence
from typing import TypeAlias

from . import _native
from ._types import Data, encode

Element: TypeAlias = bytes | int | str


def pack(elements: Sequence[Data | int]) -> bytes:
    """The key of a tuple. The key of its first elements is a prefix of it."""
    if not isinstance(elements, (tuple, list)):
        raise TypeError(f"expected a tuple, not {type(elements).__name__}: write pack((value,))")
    return _native.pack([*map(_element, elements)])


def unpack(key: Data) -> tuple[Element, ...]:
    """The tuple of a key. If `pack` has not made the key, the reason of the error is BAD_REQUEST."""
    return tuple(_native.unpack(encode(key)))


def _element(value: object) -> Element:
    match value:
        case bool():
            raise TypeError("a bool would come back as an int: convert it with int()")
        case int():
            if not -(2**63) <= value < 2**63:
                raise ValueError("an int of a tuple must be from -2**63 to 2**63 - 1: convert it to bytes")
            return value
        case str():
            # Refuses lone surrogates, as for any other key.
            value.encode()
            return value
        case bytes() | bytearray() | memoryview():
            return bytes(value)
    raise TypeError(f"a tuple holds bytes, int and str, not {type(value).__name__}: convert it")
