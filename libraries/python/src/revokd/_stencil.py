"""A node's description of all tokens that differ from one example only in their values."""

import re
from binascii import a2b_base64, b2a_base64
from hashlib import sha256
from typing import Any

from ._memory import MAX_KEY, length
from ._protocol import Key, integer, number
from ._reading import Reading, Terms
from ._siphash import Hashes

_MAX_PATTERN = 64 << 10  # characters
_MAX_TAGS = 64
_TO_STANDARD = bytes.maketrans(b"-_+/=", b"+/!!!")  # What base64url lacks must not survive the decoding.

# The header's text, or the key id in a tuple.
Context = str | tuple[str | None]


class Stencil:
    """One that is malformed, or does not give the tags of its example, raises ValueError."""

    def __init__(self, said: Any, example: Key, position: int, sent: float) -> None:
        self.context, payload = split(example)
        try:
            self.terms = Terms(said, position, sent)
            self._parse(said)
            tags = [recipe["tag"] for recipe in said["hashes"]]
        except (KeyError, TypeError, OverflowError, RecursionError, re.error):
            raise ValueError from None

        groups = self.pattern.fullmatch(payload)
        reading = groups and self.read(example, groups)
        if not reading or list(reading.tags[: len(tags)]) != tags:
            raise ValueError

    def _parse(self, said: Any) -> None:
        pattern, hashes = said["pattern"], said["hashes"]
        if type(pattern) is not str or len(pattern) > _MAX_PATTERN or len(hashes) + len(said["tags"]) > _MAX_TAGS:
            raise ValueError
        self.pattern = re.compile(pattern.encode("latin-1"))
        self._issued, self._end = self._group(said["issued"], 0), self._group(said["end"], 1)
        self._tags = [number(tag, 32) for tag in said["tags"]]
        self._hashes = Hashes([(bytes.fromhex(recipe["state"]), number(recipe["size"])) for recipe in hashes])
        self._parts = [[self._part(part) for part in recipe["parts"]] for recipe in hashes]

    def _part(self, part: object) -> bytes | int:
        return bytes.fromhex(part) if type(part) is str else self._group(part, -self.pattern.groups)

    def _group(self, value: object, least: int) -> int:
        if not least <= (group := integer(value)) <= self.pattern.groups:
            raise ValueError
        return group

    def read(self, key: Key, groups: re.Match[bytes]) -> Reading | None:
        """Returns what the filter needs of a token that matches, unless the stencil is wrong about a group."""
        try:
            messages = [_message(parts, key, groups) for parts in self._parts]
            issued, end = self._issued and int(groups[self._issued]), int(groups[self._end])
        except (ValueError, TypeError, OverflowError):
            return None
        return Reading(self.terms, issued, end, tuple(self._hashes.tags(messages) + self._tags))


def split(key: Key) -> tuple[Context, bytes]:
    """Returns the context and the payload of a token. The payload is empty if no stencil may be used for it."""
    if length(key) > MAX_KEY:
        return "", b""
    if not isinstance(key, str):
        return (key[1],), key[0].encode()

    header, _, text = key.partition(".")
    try:
        encoded = text.encode().translate(_TO_STANDARD) + b"=" * (-len(text) % 4)
        payload = a2b_base64(encoded)
    except ValueError:
        return header, b""
    return header, payload if b2a_base64(payload, newline=False) == encoded else b""


def _message(parts: list[bytes | int], key: Key, groups: re.Match[bytes]) -> bytes:
    message = b""
    for part in parts:
        if isinstance(part, bytes):
            message += part
        elif part < 0:
            message += b"\2\0\10" + int(groups[-part]).to_bytes(8, "big", signed=True)
        else:
            value = groups[part] if part else _digest(key)
            message += (0x10000 + len(value)).to_bytes(3, "big") + value
    return message


def _digest(key: Key) -> bytes:
    if not isinstance(key, str):
        raise ValueError
    return sha256(key.encode()).hexdigest().encode()
