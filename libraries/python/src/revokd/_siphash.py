"""Finishes several SipHash-2-4 of 128 bits at once. The standard library has no SipHash.

An operation on a big integer costs about as much as one on a small one. So each hash is a lane of 136 bits in the same
four integers, and has its 64 bits at the lower end.
"""

from struct import unpack

_LANE = 136
_WORD = (1 << 64) - 1
_GAP = bytes(_LANE // 8 - 8)
_ENDS = [bytes(7 - size % 8) + bytes([size]) for size in range(256)]  # what follows a message of each size


class Hashes:
    """Begun hashes: for each, the 32 bytes of v0 to v3, and the number of bytes that they have absorbed."""

    def __init__(self, begun: list[tuple[bytes, int]]) -> None:
        if any(len(state) != 32 or size % 8 for state, size in begun):
            raise ValueError
        self._shifts = range(0, _LANE * len(begun), _LANE)
        self._sizes = [size for _, size in begun]
        states = [unpack("<4Q", state) for state, _ in begun]
        self._start = [sum(state[word] << _LANE * lane for lane, state in enumerate(states)) for word in range(4)]

        ones = sum(1 << shift for shift in self._shifts)
        self._mask = (ones << 64) - ones
        self._marks = (0xEE * ones, 0xDD * ones)

    def tags(self, messages: list[bytes]) -> list[int]:
        """Returns the first four bytes of the second half of each hash, given the rest of each message."""
        if not messages:
            return []

        # All messages end together. Until a shorter one begins, its lane is zero, which a round leaves as it is.
        turns = max(map(len, messages)) // 8 + 1
        text, mask = b"", self._mask
        late: dict[int, int] = {}  # the mask of the lanes that begin in a later turn
        for lane, message in enumerate(messages):
            if first := turns - 1 - len(message) // 8:
                late[first] = late.get(first, 0) | _WORD << _LANE * lane
                text += bytes(8 * first)
            text += message + _ENDS[self._sizes[lane] + len(message) & 255]
        pieces, from_bytes = unpack("8s" * (len(text) // 8), text), int.from_bytes

        v0, v1, v2, v3 = a, b, c, d = self._start
        if late:
            early = mask - sum(late.values())
            a, b, c, d = a & early, b & early, c & early, d & early
        for turn in range(turns):
            if turn in late:
                lanes = late[turn]
                a, b, c, d = a | v0 & lanes, b | v1 & lanes, c | v2 & lanes, d | v3 & lanes
            word = from_bytes(_GAP.join(pieces[turn::turns]), "little")
            a, b, c, d = _rounds(2, a, b, c, d ^ word, mask)
            a ^= word

        a, b, c, d = _rounds(4, a, b, c ^ self._marks[0], d, mask)
        a, b, c, d = _rounds(4, a, b ^ self._marks[1], c, d, mask)
        halves = a ^ b ^ c ^ d
        return [halves >> shift & 0xFFFFFFFF for shift in self._shifts]


def _rounds(count: int, a: int, b: int, c: int, d: int, mask: int) -> tuple[int, int, int, int]:
    """a and c are masked only before their rotations. The carries of their stray bits end in the 8 spare bits."""
    while count:
        a = a + b & mask
        c += d
        b = (b << 13 | b >> 51) & mask ^ a
        d = ((d << 16 | d >> 48) ^ c) & mask
        c = c + b & mask
        a = (a << 32 | a >> 32) + d
        b = (b << 17 | b >> 47) & mask ^ c
        d = ((d << 21 | d >> 43) ^ a) & mask
        c = c << 32 | c >> 32
        count -= 1
    return a, b, c, d
