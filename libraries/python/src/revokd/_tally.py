"""What the filter has cleared, and why it has not cleared the rest."""

from collections import Counter, deque

from ._results import log

# Why a new token needs a call. docs/contributing/sync.md has the rules.
UNMATCHED = "some tokens have fitted no stencil"
LIMITED = "tokens have expired, or live longer than the lowest lifetime that their issuer has or lately had"
LISTED = (
    "revocations may concern many tokens: a minimum version or a block for a value that they share, "
    "or a cutoff if they lack iat"
)
AHEAD = "tokens are dated in the future: correct the clocks, or set skew for their issuer"
BEHIND = "the filter is catching up with many revocations"

_RECENT = 100  # new tokens
_SOME = 10  # of them. Fewer may be revoked, or hit the filter by chance.
_MANY = 50


class Tally:
    """What outlasts the run of a node. Threads that race here lose a count at worst."""

    def __init__(self) -> None:
        self.cleared = self.unmatched = 0
        self.warned = False  # that the filter is unavailable
        self.recent: deque[str | None] = deque(maxlen=_RECENT)  # The cause is None for a cleared token.
        self._misses = 0
        self._logged: set[str] = set()

    def miss(self, cause: str, unmatched: str | None) -> None:
        """Counts a new token that needs a call. unmatched is the latest reason for a token without a stencil."""
        self.recent.append(cause)
        self._misses += 1
        if self._misses % _SOME or len(self.recent) - self.recent.copy().count(None) < _MANY:
            return

        reason = self.reason(unmatched)
        if reason and reason is not UNMATCHED and reason not in self._logged:  # Stencils are still being learned.
            self._logged.add(reason)
            log.warning("the filter clears few new tokens: %s", reason)

    def reason(self, unmatched: str | None) -> str | None:
        """Returns the most frequent cause among the recent tokens."""
        causes = Counter(filter(None, self.recent.copy()))
        for cause, count in causes.most_common(1):
            if cause is not UNMATCHED and count >= _SOME:
                return cause
        return unmatched if UNMATCHED in causes else None
