"""Elapsed time that counts a sleeping machine and survives a wall clock that is put back."""

from time import monotonic, time

_STEP = 0.05  # Clocks that differ by more have jumped. Windows reads them in steps of 16 ms.
_offsets = (0.0, monotonic() - time())
_latest = float("-inf")


def now() -> float:
    """Returns seconds since some moment. They advance by the larger of what the two clocks say."""
    global _latest
    to_monotonic, to_wall = _offsets
    steady = monotonic() + to_monotonic
    wall = time() + to_wall
    if -_STEP < wall - steady < _STEP:
        latest = _latest = wall if wall > steady else steady
        return latest
    return _align()


def least() -> float:
    """Returns the seconds of the monotonic clock alone, which never runs ahead."""
    return monotonic()


def _align() -> float:
    # No lock is needed: threads that race here store equally good offsets.
    global _offsets, _latest
    to_monotonic, to_wall = _offsets
    while True:
        before, wall, steady = monotonic(), time(), monotonic()
        if steady - before < _STEP / 10:  # Otherwise a pause of this thread would look like a jump.
            break
    # Both clocks jump back when freezegun lets go of them.
    elapsed = _latest = max(steady + to_monotonic, wall + to_wall, _latest)
    _offsets = (elapsed - steady, elapsed - wall)
    return elapsed
