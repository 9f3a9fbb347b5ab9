"""Tells the log why the lease of this process is short or withheld."""

import logging

from . import _clock
from ._memory import NEVER
from ._protocol import Answer
from ._results import log

_QUIET = 60.0  # seconds before the same state is logged again

_STATES = {
    "full": (logging.INFO, "is full again"),
    "short": (logging.INFO, "is short, because {}: checks still need no call, and it is renewed more often"),
    "withheld": (logging.WARNING, "is withheld, because {}: each check asks a node until that ends"),
}
_REASONS = {
    "expired": "a process with the same credential has recently let its lease run out",
    "late": "this process keeps polling late, as when it is paused or short of CPU time",
    "crowded": "the node has too many holders",
    "sidecar": "the sidecar has a short lease or none",
}


class LimitLog:
    def __init__(self, name: str) -> None:
        self._name = name
        self._state = "full"  # the one that was logged last
        self._logged: dict[str, float] = {}

    def note(self, answer: Answer) -> None:
        """Takes the answer to a poll. A change that comes too soon is logged later, if it lasts."""
        if answer.limit == "new":  # as each forked job is
            return
        if not answer.full_lease and answer.limit != "sidecar":  # The node has no lease to give, whatever the limit.
            return
        state = "withheld" if not answer.lease else "short" if answer.limit else "full"
        now = _clock.now()
        if state != self._state and now > self._logged.get(state, NEVER) + _QUIET:
            self._state, self._logged[state] = state, now
            level, text = _STATES[state]
            reason = _REASONS.get(answer.limit, f"the node says {answer.limit!r}")
            log.log(level, "the lease of %s %s", self._name, text.format(reason))
