"""The calls for a renewal: a check that asks the voters first, and Rotate. See docs/guide/refresh.md."""

import base64
import hashlib
import math
import time
from collections.abc import Mapping
from typing import Any, TypedDict

from . import _unchecked
from ._checks import tell, unfit
from ._driver import Driver
from ._failures import failure, is_permanent
from ._http import Response
from ._process import Process
from ._protocol import claims_key
from ._results import ACTIVE, EXPIRED, REVOKED, Reused, Unknown, Verdict
from ._statement import stated
from ._writes import SILENT, TIMEOUTS, Attempts, Body, after_of, call, refusal_of, repeater, token_text, under_way

Subject = str | bytes | Mapping[str, Any]

# A node takes the first of these for the session of a token without a sid. See docs/api/who.md.
SESSION_FALLBACKS = "session_id session_state origin_jti sessionId sessionID SessionId sessionid sessionHandle".split()  # noqa: SIM905

_VERDICTS = {
    "VERDICT_ACTIVE": ACTIVE,
    "VERDICT_REVOKED": REVOKED,
    "ROTATION_ROTATED": ACTIVE,
    "ROTATION_REPEATED": ACTIVE,
    "ROTATION_REVOKED": REVOKED,
    "ROTATION_REUSED": REVOKED,
}


class Next(TypedDict):
    """The claims for the new tokens."""

    sid: str
    gen: int
    auth_time: int


async def check(process: Process, driver: Driver, subject: Subject, key_id: str | None) -> Verdict:
    _unchecked.note_check()
    body = _request(subject, key_id)
    if isinstance(body, Verdict):
        return tell(process, body)
    verdict, _, _ = await _ask(process, driver, "Check", {**body, "freshness": "FRESHNESS_NOW"}, math.inf)
    return tell(process, verdict)


async def rotate(process: Process, driver: Driver, subject: Subject, key_id: str | None, grace: float) -> Next:
    if not 1 <= grace <= 400 * 86400:
        raise ValueError("grace: out of range: 1 second to 400 days")
    body = _request(subject, key_id)
    if isinstance(body, Verdict):
        raise tell(process, body).error()
    # A silent node may have spent the token. A call to the next one after the grace period would look like theft.
    with under_way(driver):
        verdict, node, response = await _ask(process, driver, "Rotate", {**body, "grace": f"{grace:.3f}s"}, grace / 2)
    answer = response.json()
    if answer.get("outcome") == "ROTATION_REUSED":
        again = {**body, "scope": "SCOPE_SESSION"}
        process.wrote(node, after_of(response), repeater(process, "Revoke", again) if "token" in body else None)
        await process.confirm(driver)
        raise Reused("the refresh token was used before, so its session has ended")
    if verdict is not ACTIVE:
        raise tell(process, verdict).error()
    match answer.get("next"):
        case {"sid": str(sid), "gen": int(gen), "auth_time": int(auth_time)}:
            return Next(sid=sid, gen=gen, auth_time=auth_time)
    raise Unknown("the answer lacks the next claims; is this a revokd node?", "verdict")


def derived_session(issuer: str, identity: bytes) -> str:
    """Returns the sid that every node gives to the successors of a token without one. identity is as b"jti:7"."""
    digest = hashlib.sha256(b"revokd family\0%d:%b%b" % (len(issuer.encode()), issuer.encode(), identity)).digest()
    return base64.urlsafe_b64encode(digest[:16]).rstrip(b"=").decode()


def _request(subject: Subject, key_id: str | None) -> Body | Verdict:
    """The whole token travels, because claims alone miss a revocation by the hash of its text."""
    if not isinstance(subject, Mapping):
        token = token_text(subject)
        verdict = unfit(token.rpartition(".")[0])
        return stated(subject, token) if verdict is None else verdict
    key = claims_key(subject, key_id)
    if isinstance(key, Verdict):
        return key
    return {"payload": base64.b64encode(key[0].encode()).decode(), **({} if key_id is None else {"keyId": key_id})}


async def _ask(process: Process, driver: Driver, method: str, body: Body, most: float) -> tuple[Verdict, int, Response]:
    """No node is asked after most seconds, stalls included."""
    latest = time.monotonic() + most
    deadline = driver.clock.now() + min(TIMEOUTS * process.settings.timeout, most)
    retries = Attempts(process, driver, deadline)
    while True:
        verdict, node, response = await _ask_each(process, driver, method, body, retries, latest)
        again = verdict.cause == "unanswered" and not retries.short and await retries.wait()
        if not again or time.monotonic() > latest:
            return verdict, node, response


async def _ask_each(
    process: Process, driver: Driver, method: str, body: Body, retries: Attempts, latest: float
) -> tuple[Verdict, int, Response]:
    """Asks each node at most once, until one has a majority."""
    nodes = process.nodes
    errors: list[str] = []
    permanent, rotates = True, method == "Rotate"
    tour = nodes.tour()
    for node in tour:
        if errors and (time.monotonic() > latest or driver.clock.now() >= retries.end):
            break
        left, last = retries.deadline - driver.clock.now(), node == tour[-1]
        least = min(SILENT, 0.6 * left) if rotates else 0  # A reuse waits for leases, but others need time too.
        timeout, first = retries.timeouts(left if last else max(left / 3, least), last)
        try:
            response = await call(driver, node, method, body, timeout, first)
            verdict = _verdict(response, "outcome" if rotates else "verdict")
        except OSError as error:
            errors.append(f"{nodes.addresses[node]}: {str(error) or 'timed out'}")
            permanent &= is_permanent(error)
            nodes.leave(node)
        else:
            process.outage.end()
            if verdict is ACTIVE:  # A node can refuse a token without a quorum.
                process.evidence.end()
            return verdict, node, response
    process.failed(errors)
    retries.fail(permanent)
    return Verdict("unknown", "unanswered", "; ".join(errors), permanent), tour[0], Response()


def _verdict(response: Response, member: str) -> Verdict:
    """Raises ConnectionError if another node may do better."""
    if response.status != 200:
        refused = refusal_of(response)
        if refused.code not in ("invalid_argument", "failed_precondition"):
            raise failure(response, str(refused))
        # The application has verified the token. If the node cannot, a setting is wrong, and that must log nobody out.
        return EXPIRED if refused.kind == "expired" else Verdict("unknown", refused.kind, str(refused))
    answer = response.json()
    if (verdict := _VERDICTS.get(str(answer.get(member)))) is not None:
        return verdict
    cause = str(answer.get("unknownCause", "verdict"))
    if cause in ("stale", "not_ready"):
        raise ConnectionError("the node reaches no majority")
    return EXPIRED if cause == "expired" else Verdict("unknown", cause, str(answer.get("hint", "")))
