"""The JSON calls of a node. libraries/conformance/double.json tests them."""

import base64
import math
from datetime import datetime, timezone
from typing import Any

from .._renewal import derived_session
from . import _claims
from ._claims import Claims, Match, NotImitated, Refusal
from ._table import DAY, SLACK, Cutoff, Table

Body = dict[str, Any]

_MEMBERS = {
    "sync": {"run", "position", "wait_ms", "after", "tokens"},
    "Check": {"token", "verified", "payload", "keyId", "freshness"},
    "Rotate": {"token", "verified", "payload", "keyId", "grace"},
    "Logout": {
        "token",
        "verified",
        "who",
        "scope",
        "refreshToken",
        "refreshTokenVerified",
        "userClaim",
        "noWait",
        "reason",
        "comment",
    },
    "Revoke": {"token", "verified", "who", "match", "scope", "keeps", "reason", "comment"},
    "Block": {"who", "match", "expiresAt", "reason", "comment"},
    "Unblock": {"who", "match", "reason", "comment"},
}
_REASONS_TO_LOG_OUT = {
    "REASON_CREDENTIAL_STOLEN",
    "REASON_TOKEN_REUSED",
    "REASON_PASSWORD_CHANGED",
    "REASON_USER_DELETED",
}
_LIFETIME = "the token has no iat, and may live longer than the token lifetime"
_LOCKOUT = "the tokens have no iat, so the next login would be rejected too: add iat, or set the token lifetime"
_NO_KEY = (
    "there is no key to verify the token: only if your own verifier has accepted it, mark it as verified. "
    "Or name its ids instead, or replace --no-issuer by --jwt-secret-file, --issuer, --jwks-url or --issuers"
)


class Node:
    def __init__(
        self,
        user_claim: str = "",
        session_claim: str = "",
        token_lifetime: float | None = None,
        no_issuer: bool = False,
    ) -> None:
        self._table = Table(user_claim or "sub", session_claim or "sid", token_lifetime and token_lifetime * 1000)
        # The newest generation of each session, the second in which it began, and when it may be evicted.
        self._generations: dict[tuple[str, str], tuple[int, int, float]] = {}
        self._dated: set[bool] = set()  # whether the tokens so far have had a known age
        self._no_issuer = no_issuer
        self._now = 0
        self._if_keyless: list[str] = []

    def call(self, method: str, request: Body, now: int, if_keyless: str = "") -> tuple[int, Body]:
        """Returns the HTTP status and the answer. now is in Unix milliseconds, if_keyless the adapter's header."""
        if method not in _MEMBERS:
            raise NotImitated(f"the method {method}")
        _only(request, _MEMBERS[method], method)
        if len(request.keys() & {"token", "payload", "who", "match"}) > 1:
            raise NotImitated(f"a call of {method} with several targets")
        self._now, self._if_keyless = now, if_keyless.split(",")
        self._table.evict(now)
        try:
            return 200, getattr(self, "_" + method.lower())(request)
        except Refusal as refusal:
            return 400, {"code": refusal.code, "message": str(refusal), "details": [{"debug": refusal.detail}]}

    def _sync(self, request: Body) -> Body:
        answers = [self._answer(token) for token in request.get("tokens", ())]
        return {"run": "fake", "position": 0, "changed": [], "fresh_ms": 2**50, "holds": True, "answers": answers}

    def _answer(self, token: Body) -> Body:
        """It has no keep_ms, so the client caches nothing."""
        try:
            signed = token.get("signed")
            claims = _claims.of_token("token", signed, 2) if signed else _claims.of_payload(token["payload"])
        except (Refusal, ValueError):
            return {"verdict": "unknown", "cause": "malformed"}
        verdict = self._table.verdict(self._saw(claims), self._now)
        if verdict == "expired" and self._table.retains(claims, self._now):
            return {"verdict": verdict, "retained": True}
        return {"verdict": verdict, **({"cause": "lifetime", "hint": _LIFETIME} if verdict == "unknown" else {})}

    def _check(self, request: Body) -> Body:
        verdict = self._table.verdict(self._subject(request), self._now)
        return _unknown("verdict", "VERDICT", verdict) or {"verdict": "VERDICT_" + verdict.upper()}

    def _subject(self, request: Body) -> Claims:
        if "payload" in request:
            return self._saw(_claims.of_payload(base64.b64decode(request["payload"])))
        claims = self._read(request)
        if self._has_expired(claims):
            raise Refusal("failed_precondition", "expired", "the token has expired")
        if claims.get("nbf", 0) * 1000 > self._now + 60_000:
            raise NotImitated("tokens that are not valid yet")
        return claims

    def _has_expired(self, claims: Claims) -> bool:
        return bool(claims.get("exp", math.inf) * 1000 <= self._now)

    def _read(self, body: Body, member: str = "token", mark: str = "verified", field: str = "") -> Claims:
        """field is the token's name in the adapter's header, if that is not its member."""
        claims = _claims.of_token(member.replace("Token", "_token"), body.get(member))
        if self._no_issuer and not body.get(mark) and (field or member) not in self._if_keyless:
            raise Refusal("invalid_argument", "unknown_issuer", _NO_KEY, valueKind="unverified")
        return self._saw(claims)

    def _saw(self, claims: Claims) -> Claims:
        self._dated.add(self._table.issued(claims) > -math.inf)
        return claims

    def _rotate(self, request: Body) -> Body:
        table, claims = self._table, self._subject(request)
        generation, sid = _whole(claims, "gen", 0), self._family(claims, request)
        family = {**claims, table.session_claim: sid, "sid": sid}
        verdict = table.verdict(claims, self._now)
        login = min(table.issued(claims), _whole(claims, "auth_time", 2**40) * 1000)
        if verdict == "active" and any(table.revokes(one, self._now, login) for one in (claims, family)):
            verdict = "revoked"
        if verdict != "active":
            return _unknown("outcome", "ROTATION", verdict) or {"outcome": "ROTATION_REVOKED"}

        key, second = (str(claims.get("iss", "")), sid), self._now // 1000
        newest, since, end = self._generations.get(key, (0, 0, 0))
        grace = math.ceil(float(request.get("grace", "30s").removesuffix("s")))
        if generation >= newest or end + SLACK < self._now:
            outcome, (newest, since) = "ROTATION_ROTATED", (generation + 1, second)
            self._generations[key] = (newest, since, max(end, self._end(claims) + grace * 1000))
        elif generation < newest - 1 or second - since > grace:
            self._deny({"sid": sid})
            self._deny({table.session_claim: sid})
            return {"outcome": "ROTATION_REUSED"}
        else:
            outcome = "ROTATION_REPEATED"
        issued = table.issued(claims)
        auth_time = _whole(claims, "auth_time", since if issued == -math.inf else int(issued // 1000))
        # A cutoff may have exempted this token by its jti, which the successor does not share.
        cutoff = table.cutoff({**family, "jti": None, "iat": None})
        if cutoff > auth_time * 1000:
            auth_time = math.ceil(cutoff / 1000)
        return {"outcome": outcome, "next": {"sid": sid, "gen": newest, "auth_time": auth_time}}

    def _family(self, claims: Claims, request: Body) -> str:
        """Returns the id of the token's session, or the one that a real node derives for a token without one."""
        if session := self._table.session(claims):
            return str(*session.values())
        jti = _claims.lookup(claims, "jti")
        encoded = request.get("payload") or request["token"].split(".")[1]
        source = base64.urlsafe_b64decode(encoded + "==")
        identity = b"payload:" + source if jti is None else f"jti:{jti}".encode()
        return derived_session(str(claims.get("iss", "")), identity)

    def _logout(self, request: Body) -> Body:
        scope = request.get("scope", "LOGOUT_SCOPE_SESSION").removeprefix("LOGOUT_SCOPE_")
        claim = request.get("userClaim", "")
        if scope not in ("SESSION", "EVERYWHERE", "OTHER_DEVICES"):
            raise NotImitated(f"the scope {request['scope']}")
        if "who" in request:
            who = request["who"]
            if scope != "EVERYWHERE" or "refreshToken" in request or "user" not in who or "session" in who:
                raise NotImitated("a logout by id with anything but a user and LOGOUT_SCOPE_EVERYWHERE")
            named = "" if self._table.user_claim.startswith(f"/{claim}/") else claim
            return self._cut_off(self._who(who, named), [])

        tokens, refresh, failure = [], None, None
        try:
            tokens.append(self._read(request))
        except Refusal as refusal:  # The refresh token's session still ends.
            if scope != "SESSION":
                raise
            failure = refusal
        try:
            if request.get("refreshToken"):
                refresh = self._read(request, "refreshToken", "refreshTokenVerified")
                tokens.append(refresh)
        except Refusal as refusal:  # The rest of the logout is stored.
            failure = failure or refusal
        if failure and not tokens:
            raise failure

        answer = self._end_sessions(tokens) if scope == "SESSION" else self._end_user(tokens, claim, scope)
        if scope == "SESSION" and refresh and not self._table.session(refresh):
            # A rotation may have given the successors of the refresh token a session.
            ended = self._deny({self._table.session_claim: self._family(refresh, {"token": request["refreshToken"]})})
            if answer["outcome"] != "OUTCOME_REVOKED":
                answer |= ended
        if failure:
            raise failure
        return answer

    def _end_sessions(self, tokens: list[Claims]) -> Body:
        answers = []
        for claims in tokens:
            session = self._table.session(claims)
            answers.append(self._deny(session) if session else self._deny_token(claims))
        answer = next((answer for answer in answers if answer["outcome"] == "OUTCOME_REVOKED"), answers[0])
        # A login in the same second would give the same token again.
        nameless = [one for one in tokens if not self._table.session(one) and "token.times" in self._table.token(one)]
        times = [min(self._now, claims.get("iat", math.inf) * 1000) + 1 for claims in nameless]
        return {**answer, "usableAfter": _whole_second(max(times))} if times else answer

    def _end_user(self, tokens: list[Claims], claim: str, scope: str) -> Body:
        table = self._table
        user = self._user(tokens[0], claim)
        own = [claims for claims in tokens if table.same(user, table.user(claims, claim) or {})]
        newest = max(map(table.issued, own))
        if min(map(table.issued, own)) == -math.inf:
            raise Refusal("failed_precondition", "lockout", _LOCKOUT)
        if newest > self._now + 1000:
            raise NotImitated("logging out everywhere by a token that is dated ahead of the clock")
        answer = self._cut_off(user, own if scope == "OTHER_DEVICES" else [], newest)
        if len(own) < len(tokens):
            if scope == "EVERYWHERE":
                self._end_sessions(tokens[1:])
            raise Refusal("failed_precondition", "incomplete", "the refresh token does not name the same user")
        return answer

    def _user(self, claims: Claims, claim: str = "") -> Match:
        user = self._table.user(claims, claim)
        if user is None:
            raise Refusal("invalid_argument", "missing", "the token names no user: set the node's user claim")
        return user

    def _revoke(self, request: Body) -> Body:
        scope, table = request.get("scope"), self._table
        if "token" not in request:
            if scope:
                raise Refusal("invalid_argument", "conflict", "scope: only with a token")
            match = self._target(request)
            denies = match.keys() & {"jti", "sid", table.session_claim, *_claims.FALLBACKS["sid"]}
            if denies and not request.get("keeps"):
                return self._deny(match)
            return self._cut_off(match, self._keeps(request))
        claims = self._read(request)
        if scope == "SCOPE_SUBJECT":
            if table.issued(claims) == -math.inf:
                raise Refusal("failed_precondition", "lockout", _LOCKOUT)
            return self._cut_off(self._user(claims), self._keeps(request))
        if scope not in (None, "SCOPE_TOKEN", "SCOPE_SESSION") or request.get("keeps"):
            raise NotImitated(f"Revoke with {'keeps and ' if request.get('keeps') else ''}the scope {scope}")
        if scope != "SCOPE_SESSION":
            return self._deny_token(claims)
        if (session := table.session(claims)) is None:
            raise Refusal("invalid_argument", "missing", "the token names no session")
        return self._deny(session)

    def _keeps(self, request: Body) -> list[Claims]:
        """An exemption that names no valid token is ignored."""
        kept = []
        for i, keep in enumerate(request.get("keeps", ())):
            _only(keep, {"token", "verified"}, "keeps")
            try:
                kept.append(self._read(keep, field=f"keeps.{i}"))
            except Refusal:
                continue
        if len(kept) > 8:
            raise Refusal("invalid_argument", "too_large", "keeps: at most 8")
        return [claims for claims in kept if not self._has_expired(claims)]

    def _deny_token(self, claims: Claims) -> Body:
        if claims.get("exp", math.inf) * 1000 + SLACK < self._now:
            return {"outcome": "OUTCOME_ALREADY_EXPIRED"}
        return self._deny(self._table.token(claims), self._end(claims))

    def _end(self, claims: Claims) -> float:
        """Returns when a token expires. Without exp, that is the whole second in which any token of today has."""
        return float(claims.get("exp", math.ceil((self._now + self._table.longest_life) / 1000)) * 1000)

    def _deny(self, match: Match, end: float | None = None) -> Body:
        covered = self._table.deny(match, self._end({}) if end is None else end)
        return _stored("OUTCOME_COVERED" if covered else "OUTCOME_REVOKED", match)

    def _cut_off(self, match: Match, kept: list[Claims], newest: float = 0) -> Body:
        if self._dated == {False}:
            raise Refusal("failed_precondition", "lockout", _LOCKOUT)
        table = self._table
        valid = [claims for claims in kept if not table.revokes(claims, self._now, table.issued(claims))]
        before = max(self._now, newest) + 1  # so that it includes the tokens of a frozen clock
        exempt = [table.session(one) or table.token(one) for one in valid]
        table.cutoffs.append(Cutoff(match, before, exempt, self._end({})))
        return {**_stored("OUTCOME_REVOKED", match), "usableAfter": _whole_second(before)}

    def _block(self, request: Body) -> Body:
        match, end = self._target(request), math.inf
        if "expiresAt" in request:
            asked = math.ceil(datetime.fromisoformat(request["expiresAt"].replace("Z", "+00:00")).timestamp()) * 1000
            if not self._now <= asked <= self._now + 400 * DAY:
                raise NotImitated("a block that ends in the past, or after more than 400 days")
            end = asked
        if request.get("reason") in _REASONS_TO_LOG_OUT:
            if self._dated == {False}:
                raise NotImitated("a block that logs out tokens without iat")
            self._cut_off(match, [])
        return _stored("OUTCOME_COVERED" if self._table.block(match, end) else "OUTCOME_REVOKED", match)

    def _unblock(self, request: Body) -> Body:
        match = self._target(request)
        self._table.unblock(match)
        return _stored("OUTCOME_UNBLOCKED", match)

    def _target(self, request: Body) -> Match:
        match = self._who(request["who"]) if "who" in request else _match(request.get("match", {}))
        if not match.keys() - {"iss"}:
            raise NotImitated("a write for all tokens, or for all of an issuer")
        return match

    def _who(self, who: Body, user_claim: str = "") -> Match:
        table = self._table
        names = {"user": user_claim or table.user_claim, "session": table.session_claim}
        names |= {"client": "client_id", "tenant": "tenant_id", "issuer": "iss"}
        _only(who, {*names, "match"}, "who")
        named = {claim: _claims.written(claim, who[role]) for role, claim in names.items() if role in who}
        more = _match(who.get("match", {}))
        if not named.keys() - {"iss"} or named.keys() & more.keys():
            raise NotImitated("a who that names nobody, or names a claim twice")
        return {**named, **more}


def _match(match: Body) -> Match:
    _only(match, {"claims"}, "match")
    claims = match.get("claims", {})
    for name in claims:
        if name.startswith(("token.", "header.")):
            raise NotImitated(f"a match on {name}")
    if len(claims) > 4:
        raise NotImitated("a match on more than four claims")
    return {name: _claims.written(name, value) for name, value in claims.items()}


def _only(body: Body, members: set[str], where: str) -> None:
    if others := sorted(body.keys() - members):
        raise NotImitated(f"the member {', '.join(others)} of {where}")


def _whole(claims: Claims, name: str, default: int) -> int:
    value = claims.get(name, default)
    if type(value) is not int or value < 0:
        raise Refusal("invalid_argument", "malformed", f"{name}: want a whole number")
    return value


def _stored(outcome: str, match: Match) -> Body:
    return {"outcome": outcome, "rule": {"claims": sorted(match)}, "receipt": {"after": "fake"}}


def _unknown(member: str, prefix: str, verdict: str) -> Body | None:
    causes = {"expired": {"unknownCause": "expired"}, "unknown": {"unknownCause": "lifetime", "hint": _LIFETIME}}
    return {member: prefix + "_UNKNOWN", **causes[verdict]} if verdict in causes else None


def _whole_second(milliseconds: float) -> str:
    return datetime.fromtimestamp(math.ceil(milliseconds / 1000), timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
