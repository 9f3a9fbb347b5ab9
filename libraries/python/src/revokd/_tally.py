"""What the filter has cleared, and why it has not cleared the rest."""

from collections import Counter, deque

from ._memory import NEVER
from ._results import log

# Why a new token needs a call. docs/contributing/sync.md has the rules.
UNMATCHED = "some tokens have fitted no stencil"
UNREADABLE = "tokens have more than 8 KiB, or padding in their base64url"
LIMITED = "tokens have expired, or seem to outlive the lowest lifetime that their issuer has or lately had"
LISTED = (
    "revocations may concern many tokens: they are revoked, or share a value that a minimum version or a block names, "
    "or lack iat"
)
AHEAD = "tokens are dated in the future: correct the clocks, or set skew in an issuers file"
BEHIND = "the filter is catching up with many revocations"

_RECENT = 100  # new tokens
_SOME = 10  # of them. Fewer may be revoked, or hit the filter by chance.
_MANY = 50
_TRY = 1 / 16  # While none of them is cleared, this share of the tokens tries the filter.
_GOLDEN = 0.618034  # Its multiples have no short period, which could always skip the second token of a request.
_SEARCH = 0.002  # seconds between two searches for an example at such a time


class Tally:
    """What outlasts the run of a node. Threads that race here lose a count at worst."""

    def __init__(self, logs: bool) -> None:
        self.logs = logs  # A filter that nobody has asked for is quiet.
        self.cleared = self.unmatched = self._reported = 0
        self.warned = False  # that the filter is unavailable
        self.streak = 0  # of new tokens that were not cleared
        self.cause = UNMATCHED  # for the latest of them
        self._recent: deque[str | None] = deque(maxlen=_RECENT)  # The cause is None for a cleared token.
        self._misses = 0
        self._search_at = NEVER
        self._logged: set[str] = set()

    def skips(self) -> bool:
        """Reports whether a new token is taken to miss like the latest. A try can cost as much as the call."""
        return self.streak >= _RECENT and self.streak * _GOLDEN % 1 >= _TRY

    def searches(self, now: float) -> bool:
        """Reports whether a call may look for a token that needs a stencil. Only a busy process omits any."""
        if self.streak >= _RECENT and now < self._search_at:
            return False
        self._search_at = now + _SEARCH
        return True

    def take_unreported(self) -> int:
        """Returns the number of cleared checks since the last call."""
        before, self._reported = self._reported, self.cleared
        return self._reported - before

    def hit(self) -> None:
        """Counts a new token that is cleared."""
        self._recent.append(None)
        self.streak = 0

    def miss(self, cause: str, remark: str | None) -> None:
        """Counts a new token that needs a call. remark is the reason for the latest token without a stencil."""
        self._recent.append(cause)
        self.cause = cause
        self.streak += 1
        self._misses += 1
        if not self.logs or self._misses % _MANY or len(self._recent) - self._recent.copy().count(None) < _MANY:
            return

        reason = self.reason(remark)
        if reason and reason is not UNMATCHED and reason not in self._logged:  # Stencils are still being learned.
            self._logged.add(reason)
            log.warning("the filter clears few new tokens: %s", reason)

    def reason(self, remark: str | None) -> str | None:
        """Returns the most frequent cause among the recent tokens."""
        causes = Counter(filter(None, self._recent.copy()))
        for cause, count in causes.most_common(1):
            if count >= _SOME:
                return remark if remark and cause is UNMATCHED else cause
        return remark if UNMATCHED in causes else None
