"""Clears tokens that the process has never seen, by the rules of "The filter" in docs/contributing/sync.md."""

from typing import NamedTuple

from ._failures import Outage
from ._loader import Loader
from ._memory import NEVER, Memory, length
from ._protocol import Answer, Key
from ._results import ACTIVE, REVOKED, FilterStatus, log
from ._stencil import Reading, Stencil, split
from ._stencils import RENEW, Stencils
from ._tags import Tags
from ._tally import AHEAD, BEHIND, LIMITED, LISTED, UNMATCHED, UNREADABLE, Tally

_NO_FOLLOWER = "the filter needs the follower, which does not run with follow=False, max_lag=0 or a test double"
_LOADING = "the follower, which starts with the first check, has not loaded the filter yet"


class Wish(NamedTuple):
    """What a call asks of the filter."""

    header: bytes
    example: int | None  # the index of the token for which a stencil is wanted


class _Known(NamedTuple):
    stencil: int  # its number. A reference would keep an evicted pattern in memory.
    reading: Reading


class _Passed(dict[Key, _Known]):
    """The tokens that one download has nothing against. It saves their hashes."""

    def __init__(self, tags: Tags) -> None:
        self.tags = tags
        self.size = 0


class FilteredMemory(Memory):
    """Has the filter and the stencils of its run too. Checks take no lock, so writers replace what they change."""

    def __init__(self, limit: int, run: str, tally: Tally, outage: Outage) -> None:
        super().__init__(limit, run)
        self._tally, self._outage = tally, outage
        self._loader = Loader()
        self._stencils = Stencils(self._changed)
        self._passed: _Passed | None = None

    def clears(self, key: Key, now: float, grace: float) -> bool:
        position, passed = self.position, self._passed
        if passed is None:
            return False
        if passed.tags.position < position:
            return self._miss(BEHIND)

        stencils = self._stencils
        known = passed.get(key)
        stencil = known and stencils.by_number.get(known.stencil)
        if known and stencil and not stencils.is_void(stencil, now - grace):
            reading = known.reading
        elif self._tally.skips() and self._can_ask():
            return self._miss(self._tally.cause)
        elif (fit := stencils.fit(key, now - grace)) and (read := fit.stencil.read(key, fit.groups)):
            stencil, reading = fit.stencil, read
            if not passed.tags.loaded_pass(reading.tags, reading.issued):
                return self._miss(LISTED)
            self._save(passed, key, _Known(stencil.number, reading))
        else:
            return self._miss(UNMATCHED if split(key)[1] else UNREADABLE)

        if cause := self._objection(stencil, reading, passed.tags, now):
            return self._miss(cause)
        if now - stencil.sent >= RENEW and now >= stencils.renew_at and self._can_ask() and not self.behind:
            return False

        stencil.used = now
        self._tally.cleared += 1
        if not known:
            self._tally.hit()
        return True

    def _objection(self, stencil: Stencil, reading: Reading, tags: Tags, now: float) -> str | None:
        """Returns why a token that the download has nothing against needs a call."""
        issued, end, own = reading
        age = now - stencil.sent
        if not 0 <= end - issued <= stencil.life or end < stencil.earliest + age or end > stencil.latest:
            return LIMITED
        added = tags.added
        for tag in own:
            if tag in added and added[tag] > issued:
                return LISTED
        return AHEAD if (issued or end) > stencil.newest + age and self._can_ask() else None

    def _can_ask(self) -> bool:
        """A call that the filter could spare a token must not lock its user out."""
        return self._outage.began is None

    def _miss(self, cause: str) -> bool:
        self._tally.unmatched += cause in (UNMATCHED, UNREADABLE)
        if cause is UNMATCHED:
            self._stencils.miss()
        self._tally.miss(cause, self._stencils.remark)
        return False

    def _save(self, passed: _Passed, key: Key, known: _Known) -> None:
        # A stencil is replaced after a minute, so an order among the tokens would gain little.
        size = length(key) + 500 + 40 * len(known.reading.tags)
        if self._make_room(passed, size):
            passed.size += size
            passed[key] = known

    def _make_room(self, passed: _Passed, size: int) -> bool:
        """The hashed tokens get the part of the limit that the verdicts leave."""
        room = self._limit - self.size - size
        if passed.size > room:
            passed.size = 0
            passed.clear()
        return room >= 0

    def suspect(self, key: Key) -> None:
        """Makes the next check of a revoked token ask. The verdict may be another run's, which the filter lacks."""
        if key not in self.entries:
            self.remember(key, (REVOKED, -1, NEVER, ()))

    def wish(self, keys: list[Key], following: bool, now: float) -> Wish | None:
        """Returns what the next call asks for. Only the follower's long poll loads pages."""
        if self._loader.rests(now):
            return None
        # On a slow link, a page that times out would prolong the outage.
        parameters = self._loader.parameters(following and self._outage.began is None, now)
        example = self._stencils.choose_example(keys, now) if keys and self._tally.searches(now) else None
        if example is not None:
            parameters.append(f"stencil={example}")
        return Wish(b"Revokd-Filter: " + "&".join(parameters).encode(), example) if parameters else None

    def take(self, answer: Answer, sent: float) -> None:
        """Takes the member filter of an answer of this run, before its changes. The caller holds the lock."""
        self._loader.take(answer, sent)
        tags = self._loader.tags
        if tags is None:
            self._passed = None
        elif self._passed is None or self._passed.tags is not tags:
            self._passed, self._tally.warned = _Passed(tags), False
        if self._loader.refusal:
            self._stencils.by_number = {}

    def finish(self, wish: Wish, answer: Answer, keys: list[Key], sent: float) -> None:
        """Does what needs no lock after an answer of this run: a pattern takes time to compile, and so may a log."""
        if (passed := self._passed) is not None:
            self._make_room(passed, 0)
        if refusal := self._loader.refusal:
            warned, self._tally.warned = self._tally.warned, True
            if not warned:
                log.warning("every new token needs a call, because the filter is unavailable: %s", refusal.reason)
        elif wish.example is not None and answer.verdicts[wish.example] is ACTIVE:
            self._stencils.take(answer.body["answers"][wish.example], keys[wish.example], answer.position, sent)
            self._tally.streak = 0

    def is_used(self) -> bool:
        return self._passed is not None or super().is_used()

    def used_bytes(self) -> int:
        passed = self._passed
        return self.size + (0 if passed is None else passed.size)

    def status(self) -> FilterStatus:
        loader, tally = self._loader, self._tally
        counts = (tally.cleared, tally.unmatched, len(self._stencils.by_number), loader.size())
        if refusal := loader.refusal:
            return FilterStatus(refusal.state, refusal.reason, *counts)
        if loader.tags is None:
            return FilterStatus("loading", _LOADING, *counts)
        return FilterStatus("on", tally.reason(self._stencils.remark), *counts)


WITHOUT_FOLLOWER = FilterStatus("loading", _NO_FOLLOWER, 0, 0, 0, 0)
