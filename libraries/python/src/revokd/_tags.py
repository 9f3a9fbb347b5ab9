"""The tags of a node's records: those of a download, and those that have been added since."""

import itertools
import sys
from array import array
from base64 import b64decode
from bisect import bisect_left
from collections.abc import Sequence
from typing import Any

from ._protocol import number

MAX_BYTES = 64 << 20
MANY_ADDED = 1 << 16  # With so many, a new download is due. With twice as many, this one is dropped.

_ADDED_BYTES = 120  # that CPython needs for an added tag
_PROBES = range(8)
_PART = 22  # The cutoffs are searched in parts whose tags differ only in so many bits, which saves cache misses.

_numbers = itertools.count()


class Tags:
    """A malformed page or addition raises ValueError, KeyError or TypeError.

    Readers take no lock. So a writer stores added tags before the position, and a reader loads the position first.
    """

    def __init__(self, page: dict[str, Any], sent: float) -> None:
        size, bloom = number(page["size"]), number(page["bloom"])
        if not 0 < bloom <= size <= MAX_BYTES or (size - bloom) % 8:
            raise ValueError
        self.id = page["id"]
        self.number = next(_numbers)  # Readings name it by this. A reference would keep an old one in memory.
        self.position = number(page["position"])
        self.filled = 0
        self.added: dict[int, int] = {}  # the highest floor of each tag
        self.listed = self.added.keys()
        self._reload_at = sent + number(page["reload_ms"]) / 1000
        self._data, self._bloom = bytearray(size), bloom
        self._cutoffs: Sequence[int] = ()  # their tags, and then their floors
        self._starts = array("I")  # the index at which each part begins, and their end

    def size(self) -> int:
        return len(self._data) + _ADDED_BYTES * len(self.added)

    def is_due(self, now: float) -> bool:
        """Reports whether to load the tags anew. Only that gets rid of those of evicted records."""
        return now >= self._reload_at or len(self.added) >= MANY_ADDED

    def is_continued_by(self, page: dict[str, Any]) -> bool:
        own = (self.id, self.position, len(self._data), self._bloom, self.filled)
        return own == tuple(page[name] for name in ("id", "position", "size", "bloom", "offset"))

    def fill(self, text: str) -> bool:
        """Takes the data of the next page. Reports whether the download is whole."""
        data = b64decode(text, validate=True)
        end = self.filled + len(data)
        if not data or end > len(self._data):
            raise ValueError
        self._data[self.filled : end] = data
        self.filled = end
        if end < len(self._data):
            return False

        self._cutoffs = memoryview(self._data)[self._bloom :].cast("I")
        if sys.byteorder == "big":
            self._cutoffs = swapped = array("I", self._cutoffs)
            swapped.byteswap()
        count = len(self._cutoffs) // 2
        self._starts.extend(bisect_left(self._cutoffs, tag, 0, count) for tag in range(0, (1 << 32) + 1, 1 << _PART))
        return True

    def add(self, pairs: list[int], position: int) -> None:
        if type(pairs) is not list:
            raise ValueError
        for tag, floor in zip(pairs[::2], pairs[1::2], strict=True):
            self.added[tag] = max(self.added.get(number(tag, 32), 0), number(floor, 32))
        self.position = max(self.position, position)

    def loaded_pass(self, tags: tuple[int, ...], issued: int) -> bool:
        """Reports whether the download has nothing against a token. That never changes."""
        data, bits, cutoffs, starts = self._data, 8 * self._bloom, self._cutoffs, self._starts
        count = starts[-1]
        for tag in tags:
            probe, step = tag, 0
            for _ in _PROBES:
                bit = probe % bits
                if not data[bit >> 3] >> (bit & 7) & 1:
                    break
                if not step:  # Half of the tags need none.
                    mixed = tag * 0x9E3779B1 & 0xFFFFFFFF
                    step = mixed << 16 | mixed >> 16 | 1
                probe = probe + step & 0xFFFFFFFF
            else:
                return False

            part = tag >> _PART
            at = bisect_left(cutoffs, tag, starts[part], starts[part + 1])
            if at < count and cutoffs[at] == tag and cutoffs[count + at] > issued:
                return False
        return True
