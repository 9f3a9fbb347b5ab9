"""Clears tokens that the process has never seen, by the rules of "The filter" in docs/contributing/sync.md."""

import itertools
import re
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from ._failures import Outage
from ._memory import NEVER, Memory, length
from ._protocol import Answer, Key, number
from ._results import ACTIVE, REVOKED, FilterState, FilterStatus, log
from ._stencil import Reading, Stencil, split
from ._tags import MANY_ADDED, MAX_BYTES, Tags

_MAX_STENCILS = 32
_LEARN = 0.25  # seconds between two requests for a stencil
_SAMPLE = 60.0  # seconds after which a node gets to see another token of a stencil
_RETRY = 60.0  # seconds without the header after a node has not understood it

_NO_FOLLOWER = "the filter needs the follower, which does not run with follow=False, max_lag=0 or a test double"
_LOADING = "the follower, which starts with the first check, has not loaded the filter yet"
_UNSUPPORTED = "the node has no filter: update it, or let the proxy before it pass the header Revokd-Filter on"
_UNMATCHED = "some tokens have fitted no stencil"
_BAD_STENCIL = "a stencil of the node is malformed, or does not give the tags of its example"

_STATES: dict[str, FilterState] = {"role": "role", "too_large": "too_large"}
_numbers = itertools.count()


@dataclass(slots=True)
class Tally:
    """What outlasts the run of a node."""

    cleared: int = 0
    unmatched: int = 0
    warned: bool = False


@dataclass(frozen=True, slots=True)
class Wish:
    """What a call asks of the filter."""

    header: bytes
    example: int | None  # the index of the token for which a stencil is wanted


class _Passed(dict[Key, tuple[int, Reading]]):
    """The tokens that a download has nothing against, each with the number of its stencil. It saves their hashes."""

    size = 0


class FilteredMemory(Memory):
    """Has the filter and the stencils of its run too. Checks take no lock, so writers replace what they change."""

    def __init__(self, limit: int, run: str, tally: Tally, outage: Outage) -> None:
        super().__init__(limit, run)
        self._tally, self._outage = tally, outage
        self._loaded: tuple[Tags, _Passed] | None = None
        self._download: Tags | None = None
        self._stencils: dict[int, Stencil] = {}
        self._refusal: tuple[FilterState, str] | None = None
        self._remark: str | None = None  # about the latest token without a stencil
        self._learn_at = self._renew_at = self._retry_at = NEVER

    def clears(self, key: Key, now: float, grace: float) -> bool:
        position, loaded = self.position, self._loaded
        if loaded is None:
            return False
        tags, passed = loaded
        if tags.position < position:
            return False

        known = passed.get(key)
        stencil = known and self._stencils.get(known[0])
        if not known or not stencil or self._is_void(stencil, now - grace):
            if not (found := self._read(key, now - grace, tags, passed)):
                return False
            stencil, known = found

        issued, end, own = known[1]
        age = now - stencil.sent
        if not 0 <= end - issued <= stencil.life or end < stencil.earliest + age or end > stencil.latest:
            return False
        added = tags.added
        for tag in own:
            if tag in added and added[tag] > issued:
                return False
        if age >= _SAMPLE and now >= self._renew_at and self._outage.began is None and not self.behind:
            return False

        stencil.used = now
        self._tally.cleared += 1
        return True

    def _read(self, key: Key, now: float, tags: Tags, passed: _Passed) -> tuple[Stencil, tuple[int, Reading]] | None:
        """Hashes a token. Returns nothing if it fits no stencil, or if the download lists it."""
        fit = self._fit(key, now)
        if fit is None:
            self._tally.unmatched += 1
            self._remark = self._remark or _UNMATCHED
            return None
        name, stencil, groups = fit
        reading = stencil.read(key, groups)
        if reading is None or not tags.loaded_pass(reading[2], reading[0]):
            return None

        # A stencil is replaced after a minute, so an order among the tokens would gain little.
        known, size = (name, reading), length(key) + 500 + 40 * len(reading[2])
        if self._make_room(passed, size):
            passed.size += size
            passed[key] = known
        return stencil, known

    def _make_room(self, passed: _Passed, size: int) -> bool:
        """The hashed tokens get the part of the limit that the verdicts leave."""
        room = self._limit - self.size - size
        if passed.size > room:
            passed.size = 0
            passed.clear()
        return room >= 0

    def _fit(self, key: Key, now: float) -> tuple[int, Stencil, re.Match[bytes]] | None:
        context, payload = split(key)
        for name, stencil in reversed(self._stencils.items()):  # An older one may fit too, and be due.
            usable = stencil.context == context and payload and not self._is_void(stencil, now)
            if usable and (groups := stencil.pattern.fullmatch(payload)):
                return name, stencil, groups
        return None

    def _is_void(self, stencil: Stencil, now: float) -> bool:
        return self._changed[0] > stencil.position or now >= stencil.until

    def suspect(self, key: Key) -> None:
        """Makes the next check of a revoked token ask. The verdict may be another run's, which the filter lacks."""
        if key not in self.entries:
            self.remember(key, (REVOKED, -1, NEVER, ()))

    def wish(self, keys: list[Key], following: bool, now: float) -> Wish | None:
        """Returns what the next call asks for. Only the follower's long poll loads pages."""
        if now < self._retry_at:
            return None
        loaded, download = self._loaded, self._download
        parameters = [f"position={loaded[0].position}"] if loaded else []

        # On a slow link, a page that times out would prolong the outage.
        due = download is not None or loaded is None or loaded[0].is_due(now)
        if following and due and self._outage.began is None:
            parameters.append(f"offset={download.filled}&id={quote(str(download.id))}" if download else "offset=0")

        example = self._choose_example(keys, now)
        if example is not None:
            parameters.append(f"stencil={example}")
        return Wish(b"Revokd-Filter: " + "&".join(parameters).encode(), example) if parameters else None

    def _choose_example(self, keys: list[Key], now: float) -> int | None:
        """Renewals have turns of their own, so that a flood of odd tokens cannot make a useful stencil end."""
        for index, key in enumerate(keys):
            fit = self._fit(key, now)
            if fit and now - fit[1].sent >= _SAMPLE and now >= self._renew_at:
                self._renew_at = now + _LEARN
                return index
            if not fit and now >= self._learn_at and split(key)[1]:
                self._learn_at = now + _LEARN
                return index
        return None

    def take(self, answer: Answer, sent: float) -> None:
        """Takes the member filter of an answer of this run, before its changes. The caller holds the lock."""
        said = answer.body.get("filter")
        try:
            if said is None:
                self._refuse("unsupported", _UNSUPPORTED, sent + _RETRY)
            elif "unavailable" in said:
                state = _STATES.get(said["unavailable"], "unsupported")
                self._refuse(state, str(said["message"]), sent + number(said["retry_ms"]) / 1000)
            elif sent >= self._retry_at:
                self._refusal = None
                self._take_added(said)
                if said.get("page") is not None:
                    self._take_page(said["page"], sent)
                answer.more = said.get("more") is True
        except (ValueError, KeyError, TypeError, AttributeError):
            self._refuse("unsupported", "the node's filter is malformed", sent + _RETRY)

    def _take_added(self, said: dict[str, Any]) -> None:
        if self._loaded is None or "from" not in said:
            return
        tags, start = self._loaded[0], number(said["from"])
        if "to" in said and start <= tags.position:
            tags.add(said["added"], number(said["to"]))
        if ("to" not in said and start == tags.position) or len(tags.added) >= 2 * MANY_ADDED:
            self._loaded = None

    def _take_page(self, page: dict[str, Any], sent: float) -> None:
        if number(page["size"]) > MAX_BYTES:
            self._refuse("too_large", f"the filter has more than {MAX_BYTES >> 20} MiB", sent + _RETRY)
            return
        download, self._download = self._download, None
        if number(page["offset"]) == 0:
            download = Tags(page, sent)
        if download is None or not download.is_continued_by(page):
            return
        if download.fill(page["data"]):
            self._loaded, self._tally.warned = (download, _Passed()), False
        else:
            self._download = download

    def _refuse(self, state: FilterState, reason: str, retry_at: float) -> None:
        self._loaded, self._download, self._stencils = None, None, {}
        self._refusal, self._retry_at = (state, reason), retry_at

    def finish(self, wish: Wish, answer: Answer, keys: list[Key], sent: float) -> None:
        """Does what needs no lock after an answer of this run: a pattern takes time to compile, and so may a log."""
        if loaded := self._loaded:
            self._make_room(loaded[1], 0)
        if refusal := self._refusal:
            warned, self._tally.warned = self._tally.warned, True
            if not warned:
                log.warning("every new token needs a call, because the filter is unavailable: %s", refusal[1])
            return
        if wish.example is None or answer.verdicts[wish.example] is not ACTIVE:
            return

        said = answer.body["answers"][wish.example]
        if "no_stencil" in said:
            self._remark = str(said["no_stencil"])
        elif "stencil" in said:
            try:
                self._keep(Stencil(said["stencil"], keys[wish.example], answer.position, sent))
            except ValueError:
                self._remark = _BAD_STENCIL

    def _keep(self, new: Stencil) -> None:
        """Tokens with odd layouts replace each other's stencils, and not those that clear tokens."""
        stencils = {}
        for name, old in self._stencils.items():
            if (old.context, old.pattern) == (new.context, new.pattern):
                new.used = old.used
            else:
                stencils[name] = old

        if len(stencils) >= _MAX_STENCILS:
            worth = {name: (not self._is_void(old, new.sent), old.used) for name, old in stencils.items()}
            del stencils[min(worth, key=worth.__getitem__)]  # Among equals, the first is the oldest.
        self._stencils = stencils | {next(_numbers): new}
        if self._remark is _UNMATCHED:
            self._remark = None

    def is_used(self) -> bool:
        return self._loaded is not None or super().is_used()

    def used_bytes(self) -> int:
        loaded = self._loaded
        return self.size + (loaded[1].size if loaded else 0)

    def status(self) -> FilterStatus:
        loaded, download, tally = self._loaded, self._download, self._tally
        state, reason = self._refusal or (("on", self._remark) if loaded else ("loading", _LOADING))
        size = (loaded[0].size() if loaded else 0) + (download.size() if download else 0)
        return FilterStatus(state, reason, tally.cleared, tally.unmatched, len(self._stencils), size)


WITHOUT_FOLLOWER = FilterStatus("loading", _NO_FOLLOWER, 0, 0, 0, 0)
