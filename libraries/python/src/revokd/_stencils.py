"""The stencils of one run of a node, and the choice of tokens for which it is asked for another."""

import re
from collections.abc import Sequence
from typing import Any

from ._memory import NEVER
from ._protocol import Key
from ._reading import Terms
from ._stencil import Stencil, split
from ._tally import UNMATCHED

RENEW = 60.0  # seconds after which a node gets to see another token of a stencil

_MAX = 32
_GAP = 0.25  # seconds between two requests for a stencil, because a pattern takes time to compile
_TRIAL_MISSES = 512  # A stencil on trial gets at most so many tokens, or so many seconds, to clear one.
_TRIAL = 60.0

_CROWDED = f"tokens have more than {_MAX} layouts: each issuer, header, and set or order of claim names makes one"
_MALFORMED = "a stencil of the node is malformed, or does not give the tags of its example"


class Stencils:
    """Checks take no lock, so writers replace what they change. changed is the table of the slots."""

    def __init__(self, changed: Sequence[int]) -> None:
        self.kept: tuple[Stencil, ...] = ()  # newest first
        self.remark: str | None = None  # about the latest token without a stencil
        self.renew_at = NEVER
        self._changed = changed
        self._learn_at = NEVER
        self._trial: Stencil | None = None  # the newest, if there are too many layouts
        self._misses = 0  # since then
        self._patience = 1  # the misses that a trial lasts

    def is_void(self, terms: Terms, now: float) -> bool:
        return self._changed[0] > terms.position or now >= terms.until

    def fit(self, key: Key, now: float) -> tuple[Stencil, re.Match[bytes]] | None:
        """Returns the newest stencil that fits, and its match. An older one may fit too, and be due."""
        context, payload = split(key)
        for stencil in self.kept:
            groups = stencil.context == context and payload and stencil.pattern.fullmatch(payload)
            if groups and not self.is_void(stencil.terms, now):
                return stencil, groups
        return None

    def miss(self) -> None:
        """Counts a token that has fitted none."""
        self._misses += 1
        self.remark = self.remark or UNMATCHED

    def choose_example(self, keys: list[Key], now: float) -> int | None:
        """Renewals have turns of their own, so that a flood of odd tokens cannot make a useful stencil end."""
        learns = now >= self._learn_at and not self._is_on_trial(now)
        renews = now >= self.renew_at and any(one.terms.sent + RENEW <= now < one.terms.until for one in self.kept)
        for index, key in enumerate(keys if learns or renews else ()):
            fit = self.fit(key, now)
            if fit and renews and now - fit[0].terms.sent >= RENEW:
                self.renew_at = now + _GAP
                return index
            if not fit and learns and split(key)[1]:
                self._learn_at = now + _GAP
                return index
        return None

    def _is_on_trial(self, now: float) -> bool:
        trial = self._trial
        if trial is None or trial.terms.used != NEVER:
            return False
        return self._misses < self._patience and now < trial.terms.sent + _TRIAL

    def take(self, said: dict[str, Any], example: Key, position: int, sent: float) -> None:
        """Takes the answer about a token for which a stencil was wanted."""
        if "no_stencil" in said:
            self.remark = str(said["no_stencil"])
        elif "stencil" in said:
            try:
                self._keep(Stencil(said["stencil"], example, position, sent))
            except ValueError:
                self.remark = _MALFORMED

    def _keep(self, new: Stencil) -> None:
        kept = [*reversed(self.kept)]
        same = next((old for old in kept if (old.context, old.pattern) == (new.context, new.pattern)), None)
        if same:
            new.terms.used = same.terms.used
            kept.remove(same)
        else:
            kept = self._make_room(kept, new)
        if not same or self.remark is UNMATCHED:
            self.remark = _CROWDED if self._trial else None
        self.kept = (new, *reversed(kept))

    def _make_room(self, kept: list[Stencil], new: Stencil) -> list[Stencil]:
        """Tokens with odd layouts replace each other's stencils, and not those that clear tokens."""
        valid = [old for old in kept if not self.is_void(old.terms, new.terms.sent)]
        useful = [old for old in kept if old.terms.used != NEVER]
        failed = self._trial in valid and self._trial not in useful
        crowded = failed or len(valid) >= _MAX or (len(kept) >= _MAX and len(useful) < _MAX / 2)
        self._patience = min(2 * self._patience, _TRIAL_MISSES) if failed else max(self._patience // 2, 1)
        self._trial, self._misses = new if crowded else None, 0
        if crowded:  # Each of the others would slow every search down.
            kept = useful

        if len(kept) >= _MAX:  # Among equals, the first is the oldest.
            kept.remove(min(kept, key=lambda old: (old in valid, old.terms.used)))
        return kept
