"""Finishes several SipHash-2-4 of 128 bits at once. The standard library has no SipHash.

An operation on a big integer costs about as much as one on a small one. So each hash is a lane of 128 bits in the same
four integers, and has its 64 bits in the lower half.
"""

from array import array
from struct import unpack

_ENDS = [bytes(7 - size % 8) + bytes([size]) for size in range(256)]  # what follows a message of each size


class Hashes:
    """Begun hashes: for each, the 32 bytes of v0 to v3, and the number of bytes that they have absorbed."""

    def __init__(self, begun: list[tuple[bytes, int]]) -> None:
        if any(len(state) != 32 or size % 8 for state, size in begun):
            raise ValueError
        self._shifts = range(0, 128 * len(begun), 128)
        self._sizes = [size for _, size in begun]
        states = [unpack("<4Q", state) for state, _ in begun]
        self._states = [[word << 128 * lane for word in state] for lane, state in enumerate(states)]

        ones = sum(1 << shift for shift in self._shifts)
        self._mask = (ones << 64) - ones
        self._marks = (0xEE * ones, 0xDD * ones)

    def tags(self, messages: list[bytes]) -> list[int]:
        """Returns the first four bytes of the second half of each hash, given the rest of each message."""
        if not messages:
            return []

        # All messages end together. Until a shorter one begins, its lane is zero, which a round leaves as it is.
        stride, turns = 2 * len(messages), max(map(len, messages)) // 8 + 1
        woven = array("Q", bytes(8 * stride * turns))
        starts: dict[int, list[list[int]]] = {}
        for lane, message in enumerate(messages):
            first = turns - 1 - len(message) // 8
            end = _ENDS[self._sizes[lane] + len(message) & 255]
            woven[first * stride + 2 * lane :: stride] = array("Q", message + end)
            starts.setdefault(first, []).append(self._states[lane])

        words, mask = int.from_bytes(woven, "little"), self._mask
        a = b = c = d = 0
        for turn in range(turns):
            for v0, v1, v2, v3 in starts.get(turn, ()):
                a, b, c, d = a | v0, b | v1, c | v2, d | v3
            word = words & mask
            words >>= 64 * stride
            a, b, c, d = _rounds(2, a, b, c, d ^ word, mask)
            a ^= word

        a, b, c, d = _rounds(4, a, b, c ^ self._marks[0], d, mask)
        a, b, c, d = _rounds(4, a, b ^ self._marks[1], c, d, mask)
        halves = a ^ b ^ c ^ d
        return [halves >> shift & 0xFFFFFFFF for shift in self._shifts]


def _rounds(count: int, a: int, b: int, c: int, d: int, mask: int) -> tuple[int, int, int, int]:
    """A sum is masked only before its rotation. Until then its carries stay in the upper halves."""
    for _ in range(count):
        a = a + b & mask
        c += d
        b = (b << 13 | b >> 51) & mask ^ a
        d = ((d << 16 | d >> 48) ^ c) & mask
        c = c + b & mask
        a = ((a << 32 | a >> 32) & mask) + d
        b = (b << 17 | b >> 47) & mask ^ c
        d = ((d << 21 | d >> 43) ^ a) & mask
        c = (c << 32 | c >> 32) & mask
    return a, b, c, d
