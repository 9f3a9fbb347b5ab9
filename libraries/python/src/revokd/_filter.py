"""Clears tokens that the process has never seen, by the rules of "The filter" in docs/contributing/sync.md."""

from threading import Lock
from typing import NamedTuple

from ._failures import Outage
from ._loader import Loader
from ._memory import NEVER, Memory
from ._protocol import Answer, Key
from ._reading import Reading
from ._results import ACTIVE, REVOKED, FilterStatus, log
from ._stencil import split
from ._stencils import RENEW, Stencils
from ._tags import MAX_BYTES, Tags
from ._tally import AHEAD, BEHIND, LIMITED, LISTED, UNMATCHED, UNREADABLE, Tally

_IN_USE = 300.0  # seconds for which a cleared token would have had a verdict instead

_NO_FOLLOWER = "the filter needs the follower, which does not run with follow=False, max_lag=0 or a test double"
_LOADING = "the follower, which starts with the first check, has not loaded the filter yet"


class Wish(NamedTuple):
    """What a call asks of the filter."""

    header: bytes
    example: int | None  # the index of the token for which a stencil is wanted


class FilteredMemory(Memory):
    """Has the filter and the stencils of its run too. Checks read without a lock, so writers replace what they change.

    lock is the one that the writers of a memory hold.
    """

    def __init__(self, limit: int, run: str, tally: Tally, outage: Outage, lock: Lock, automatic: bool) -> None:
        super().__init__(limit, run)
        self._tally, self._outage, self._lock, self._automatic = tally, outage, lock, automatic
        self._loader = Loader(int(min(2 * limit, MAX_BYTES)) if automatic else None)
        self._stencils = Stencils(self._changed)

    def clears(self, key: Key, known: Reading | None, now: float, grace: float) -> bool:
        leased, position, tags = now < self.lease.until, self.position, self._loader.tags
        if tags is None:
            return False
        if not leased and self._automatic and not (known and now - grace < known.leased + _IN_USE):
            return False
        if tags.position < position:
            return self._miss(BEHIND)

        if (
            known is None
            or now >= known.until
            or known.download != tags.number
            or self._changed[0] > known.terms.position
            or not tags.listed.isdisjoint(known.tags)
        ):
            known = self._examine(key, known, tags, now, grace)
            if known is None:
                return False
        if leased:
            known.leased = now
        known.terms.used = now
        self._tally.cleared += 1
        return True

    def _examine(self, key: Key, known: Reading | None, tags: Tags, now: float, grace: float) -> Reading | None:
        """Applies all rules about a token. Returns its reading, which is now remembered, unless it needs a call."""
        reading = self._read(key, known, now, grace)
        if reading is None:
            return None
        terms = reading.terms
        ends = terms.sent + (reading.end - terms.earliest)
        if cause := self._objection(reading, tags, ends, now):
            self._miss(cause)
            return None
        if now - terms.sent >= RENEW and now >= self._stencils.renew_at and self._can_ask() and not self.outdated:
            return None

        reading.download, reading.until = tags.number, min(ends, terms.until, terms.sent + RENEW)
        if known:
            reading.leased = known.leased
        else:
            self._loader.calls += 1
            self._tally.hit()
        if reading is not known:
            with self._lock:
                older = self.entries.get(key)
                if older is None or older[0] is ACTIVE:  # Another thread may have heard that it is revoked.
                    self._store(key, (ACTIVE, -1, NEVER, (), reading))
        return reading

    def _read(self, key: Key, known: Reading | None, now: float, grace: float) -> Reading | None:
        """Returns the reading by the newest stencil. One by an evicted stencil serves as long as that would have."""
        stencils = self._stencils
        if known and stencils.is_void(known.terms, now - grace):
            known = None
        if known and now - known.terms.sent < RENEW:
            return known
        if not known and self._tally.skips() and self._can_ask():
            self._miss(self._tally.cause)
            return None

        if fit := stencils.fit(key, now - grace):
            stencil, groups = fit
            if not known or known.terms is not stencil.terms:
                known = stencil.read(key, groups)
        if known is None:
            self._miss(UNMATCHED if split(key)[1] else UNREADABLE)
        return known

    def _objection(self, reading: Reading, tags: Tags, ends: float, now: float) -> str | None:
        """Returns why a token that fits a stencil needs a call."""
        terms, issued, end = reading.terms, reading.issued, reading.end
        if reading.download != tags.number and not tags.loaded_pass(reading.tags, issued):
            return LISTED
        if not 0 <= end - issued <= terms.life or now > ends or end > terms.latest:
            return LIMITED
        added = tags.added
        for tag in reading.tags:
            if tag in added and added[tag] > issued:
                return LISTED
        return AHEAD if (issued or end) > terms.newest + (now - terms.sent) and self._can_ask() else None

    def _can_ask(self) -> bool:
        """A call that the filter could spare a token must not lock its user out."""
        return self._outage.began is None

    def _miss(self, cause: str) -> bool:
        self._tally.unmatched += cause in (UNMATCHED, UNREADABLE)
        if cause is UNMATCHED:
            self._stencils.miss()
        self._tally.miss(cause, self._stencils.remark)
        return False

    def suspect(self, key: Key) -> None:
        """Makes the next check of a revoked token ask. The verdict may be another run's, which the filter lacks."""
        if key not in self.entries:
            self.remember(key, (REVOKED, -1, NEVER, (), None))

    def wish(self, keys: list[Key], following: bool, now: float) -> Wish | None:
        """Returns what the next call asks for. Only the follower's long poll loads pages."""
        loader = self._loader
        if loader.rests(now) or (loader.waits() and not following):
            return None
        # On a slow link, a page that times out would prolong the outage.
        loads = following and self._outage.began is None
        parameters = loader.parameters(loads, now < self.lease.until, now, self._tally)
        example = self._stencils.choose_example(keys, now) if keys and self._tally.searches(now) else None
        if example is not None:
            parameters.append(f"stencil={example}")
        return Wish(b"Revokd-Filter: " + "&".join(parameters).encode(), example) if parameters else None

    def take(self, wish: Wish | None, answer: Answer, sent: float) -> None:
        """Takes an answer of this run, before its changes. The caller holds the lock."""
        loader = self._loader
        if loader.tags is None:
            loader.calls += len(answer.verdicts)
        if wish:
            loader.take(answer, sent)
            if loader.tags:
                self._tally.warned = False
            elif loader.refusal:
                self._stencils.kept = ()

    def finish(self, wish: Wish, answer: Answer, keys: list[Key], sent: float) -> None:
        """Does what needs no lock after an answer of this run: a pattern takes time to compile, and so may a log."""
        if refusal := self._loader.refusal:
            warned, self._tally.warned = self._tally.warned, True
            if not warned and self._tally.logs:
                log.warning("every new token needs a call, because the filter is unavailable: %s", refusal.reason)
        elif wish.example is not None and answer.verdicts[wish.example] is ACTIVE:
            self._stencils.take(answer.body["answers"][wish.example], keys[wish.example], answer.position, sent)
            self._tally.streak = 0

    def is_used(self) -> bool:
        return self._loader.tags is not None or super().is_used()

    def status(self) -> FilterStatus | None:
        loader, tally = self._loader, self._tally
        counts = (tally.cleared, tally.unmatched, len(self._stencils.kept), loader.size())
        if refusal := loader.refusal:
            return FilterStatus(refusal.state, refusal.reason, *counts)
        if loader.waits():
            return None
        if loader.tags is None:
            return FilterStatus("loading", _LOADING, *counts)
        return FilterStatus("on", tally.reason(self._stencils.remark), *counts)


WITHOUT_FOLLOWER = FilterStatus("loading", _NO_FOLLOWER, 0, 0, 0, 0)
