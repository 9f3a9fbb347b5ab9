"""The revocations of the in-memory node, and the verdicts that follow from them. Times are in milliseconds."""

import math
from dataclasses import dataclass

from . import _claims
from ._claims import Claims, Match, NotImitated, Refusal

DAY = 86_400_000
SLACK = 600_000  # for which a node still checks an expired token


@dataclass(frozen=True, slots=True)
class Cutoff:
    match: Match
    before: float
    exempt: list[Match]
    end: float


class Table:
    """A deny or a cutoff is evicted SLACK after its end."""

    def __init__(self, user_claim: str, session_claim: str, lifetime: float | None) -> None:
        self.user_claim, self.session_claim = user_claim, session_claim
        self._denied: list[tuple[Match, float]] = []
        self.cutoffs: list[Cutoff] = []
        self._blocks: list[tuple[Match, float]] = []
        self._lifetime = lifetime
        self.longest_life = lifetime or 90 * DAY

    def evict(self, now: int) -> None:
        self._denied = [(match, end) for match, end in self._denied if now <= end + SLACK]
        self.cutoffs = [cutoff for cutoff in self.cutoffs if now <= cutoff.end + SLACK]

    def deny(self, match: Match, end: float) -> bool:
        """Reports whether an earlier deny covers this one."""
        covered = any(match == held and end <= until for held, until in self._denied)
        self._denied.append((match, end))
        return covered

    def verdict(self, claims: Claims, now: int) -> str:
        """Returns "active", "revoked", "expired" or "unknown"."""
        life, expires = self.longest_life, claims.get("exp", math.inf) * 1000
        if expires + SLACK < now or now - claims.get("iat", math.inf) * 1000 > life:
            return "expired"
        if self.revokes(claims, now, self.issued(claims)):
            return "revoked"
        return "active" if "iat" in claims or expires - life <= now + 60_000 else "unknown"

    def retains(self, claims: Claims, now: int) -> bool:
        """Reports whether a logout of the token's session or user would still be held, and none is."""
        young = "iat" in claims and now - claims["iat"] * 1000 <= self.longest_life
        return young and self.session(claims) is not None and not self.revokes(claims, now, self.issued(claims))

    def revokes(self, claims: Claims, now: int, issued: float) -> bool:
        matches = [match for match, _ in self._denied] + [match for match, end in self._blocks if now <= end]
        return any(self.fits(match, claims) for match in matches) or issued < self.cutoff(claims)

    def cutoff(self, claims: Claims) -> float:
        """Returns the latest cutoff that applies to a token."""
        applying = [
            cutoff.before
            for cutoff in self.cutoffs
            if self.fits(cutoff.match, claims) and not any(self.fits(match, claims) for match in cutoff.exempt)
        ]
        return max(applying, default=-math.inf)

    def issued(self, claims: Claims) -> float:
        """A token of unknown age is older than every cutoff."""
        if "iat" in claims:
            return float(claims["iat"] * 1000)
        return float(claims["exp"] * 1000 - self._lifetime) if self._lifetime and "exp" in claims else -math.inf

    def block(self, match: Match, end: float) -> bool:
        """Returns whether an earlier block lasts longer."""
        self._blocks.append((match, end))
        return any(other > end and self.same(match, blocked) for blocked, other in self._blocks)

    def unblock(self, match: Match) -> None:
        self._blocks = [block for block in self._blocks if not self.same(match, block[0])]

    def fits(self, match: Match, claims: Claims) -> bool:
        return all(
            self._value(claims, name) in _claims.spellings(name, value, self.user_claim)
            for name, value in match.items()
            if name != _claims.TEXT or name in claims
        )

    def same(self, match: Match, other: Match) -> bool:
        return match.keys() == other.keys() and all(
            other[name] in _claims.spellings(name, value, self.user_claim) for name, value in match.items()
        )

    def _value(self, claims: Claims, name: str) -> str | int | None:
        if name == "token.times":
            return f"{claims.get('iat')} {claims.get('exp')}"
        found = _claims.find(claims, name)
        return "" if found is None and name == "iss" else found

    def user(self, claims: Claims, claim: str = "") -> Match | None:
        if claim and not self.user_claim.startswith(f"/{claim}/"):
            value = _claims.lookup(claims, claim)
            return None if value is None else {claim: value}
        return _first(claims, self.user_claim, "sub")

    def session(self, claims: Claims) -> Match | None:
        return _first(claims, self.session_claim, "sid")

    def token(self, claims: Claims) -> Match:
        """A token without jti is known by its text, and in a check of claims by its user or session and its times."""
        if by_id := _first(claims, "jti"):
            return by_id
        if "iat" not in claims and "exp" not in claims:
            raise Refusal("invalid_argument", "not_allowed", "the token has neither jti, iat nor exp")
        owner = _first(claims, "sub", "sid")
        if owner is None:
            raise NotImitated("revoking a token that has no jti, no user and no session")
        return {**owner, "token.times": str(self._value(claims, "token.times")), _claims.TEXT: claims[_claims.TEXT]}


def _first(claims: Claims, *names: str) -> Match | None:
    for name in names:
        if (value := _claims.find(claims, name)) is not None:
            return {name: value}
    return None
