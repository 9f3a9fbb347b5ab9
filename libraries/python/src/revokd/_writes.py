"""Logout, Revoke, Block and Unblock of the node's API."""

import contextlib
import json
import math
import random
import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import datetime, timezone
from functools import partial
from typing import Any, Literal, TypedDict, get_args

from . import _unchecked
from ._driver import Driver
from ._failures import is_permanent
from ._http import Response, refusal, with_header
from ._outage import Retries
from ._process import Process
from ._results import PERMANENT, Note, Receipt, Refused, Unavailable, log
from ._statement import keyless_header, stated
from ._threads import run

Id = str | int | uuid.UUID
Body = dict[str, Any]
Reason = Literal[
    "logout",
    "password_changed",
    "user_deleted",
    "user_suspended",
    "token_reused",
    "credential_stolen",
    "client_disabled",
    "tenant_disabled",
    "key_compromised",
    "issuer_compromised",
    "privileges_changed",
    "administrative",
    "reinstated",
]

_SERVICE = b"/revokd.v1.RevocationService/"
_ATTEMPTS = 5  # unless there are more nodes
_START_ATTEMPTS = 20  # once a node has said that it is not ready, because that passes
TIMEOUTS = 10  # A write waits for disks and for other nodes, so it has this many times the timeout of a check.
_LOGOUT_WAIT = 2.0  # seconds more for each node, which answers a logout only when a new login works
SILENT = 4.0  # seconds that a node has at least, because it can wait 2.6 s for the lease of a process that has died
_RETRY = {"unavailable", "resource_exhausted", "aborted", "internal", "unknown", "canceled", "deadline_exceeded"}


class Who(TypedDict, total=False):
    """Whose tokens a write means. A token must fit all that is given."""

    user: Id
    session: Id
    client: Id
    tenant: Id
    issuer: str | None


class Attempts(Retries):
    """The attempts of a write or a renewal. In an old outage, and on an event loop, it gets one short attempt."""

    def __init__(self, process: Process, driver: Driver, deadline: float) -> None:
        super().__init__(process, driver, deadline)
        self.old = process.outage.is_old()
        self.short = self.old or driver.blocks_loop()
        self._seconds = process.settings.timeout + _LOGOUT_WAIT if self.short else math.inf
        self.end = driver.clock.now() + self._seconds

    def timeouts(self, usual: float, last: bool) -> tuple[float, float]:
        """Returns the seconds for a node, and for its first answer. A slow node keeps its time on an event loop."""
        first = min(usual, self.end - self._driver.clock.now(), self._seconds if last else self._seconds / 2)
        return first if self.old else usual, first

    def fail(self, permanent: bool) -> None:
        """A short attempt does not prolong an outage, or a slow cluster would never get a longer one."""
        if not self.old:
            self._process.outage.fail(permanent)


def token_text(token: str | bytes) -> str:
    if isinstance(token, bytes):
        return token.decode("latin-1")
    if not isinstance(token, str):
        raise TypeError(f"want the text of a token, not {type(token).__name__}")
    return token


def _sent_token(token: str | bytes, member: str = "token", stating: str = "verified") -> Body:
    """A token often comes straight from the body of a request, so anything else is the fault of its sender."""
    if not token or not isinstance(token, str | bytes):
        raise Refused("token: missing: want the text of a token", "invalid_argument", "missing")
    return stated(token, token_text(token), member, stating)


def id_text(name: str, value: object) -> str:
    """An id that is left out would widen a write, and the text of another object would match nobody."""
    if isinstance(value, bool) or not isinstance(value, str | int | uuid.UUID):
        raise TypeError(f"{name}: want a text, an integer or a UUID, not {type(value).__name__}")
    if value == "" and name != "issuer":
        raise ValueError(f"{name}: missing: the id is empty")
    if isinstance(value, str):
        return str.__str__(value)  # str gives the name of a member of an Enum
    return str(int(value) if isinstance(value, int) else value)


def _who(who: Mapping[str, Any]) -> Body:
    named = {}
    for name, value in who.items():
        if name not in Who.__annotations__:
            raise TypeError(f"unexpected argument {name}: want user, session, client, tenant or issuer")
        if name == "issuer" and value is None:
            continue
        named[name] = id_text(name, value)
    if not named.keys() - {"issuer"}:
        raise TypeError("name a user, a session, a client or a tenant")
    return {"who": named}


def with_reason(body: Body, reason: Reason | None, until: datetime | None = None) -> Body:
    name = reason.lower().removeprefix("reason_") if isinstance(reason, str) else None
    if name in get_args(Reason):
        body["reason"] = f"reason_{name}".upper()
    elif reason:  # The node would refuse it, and the tokens would live on.
        log.warning("the reason %r is left out: want one of %s", reason, ", ".join(get_args(Reason)))
    if until:
        if until.tzinfo is None:
            raise ValueError("until: want a time with a time zone")
        body["expiresAt"] = until.astimezone(timezone.utc).isoformat().replace("+00:00", "Z")
    return body


def with_issuer(body: Body, issuer: str) -> Body:
    """Adds the issuer to a write by id that names none."""
    if body.get("who"):
        return {**body, "who": {"issuer": issuer, **body["who"]}}
    if match := body.get("match"):
        return {**body, "match": {**match, "claims": {"iss": issuer, **match.get("claims", {})}}}
    return body


def for_tokens(tokens: Iterable[str | bytes], reason: Reason | None) -> list[Body]:
    return [with_reason(_sent_token(token), reason) for token in tokens]


def for_session(token: str | bytes | None, session: Id | None, issuer: str | None, reason: Reason | None) -> list[Body]:
    if session is not None and token is None:
        return for_who({"session": session, "issuer": issuer}, reason)
    if session is not None or issuer is not None:
        raise TypeError("name the session by a token, or by its id and its issuer")
    return [with_reason({**_sent_token(token or ""), "scope": "SCOPE_SESSION"}, reason)]


def for_user(
    user: Id, issuer: str | None, keep: Iterable[str | bytes], reason: Reason | None, claim: str | None
) -> list[Body]:
    """Names the user by the framework's claim, if there is one, and by the node's rule, which API keys follow."""
    who, body = _who({"user": user, "issuer": issuer})["who"], with_reason({}, reason)
    if keeps := [_sent_token(token) for token in ([keep] if isinstance(keep, str | bytes) else keep)]:
        body["keeps"] = keeps
    if not claim:
        return [{"who": who, **body}]
    claims = {claim: who["user"], **({"iss": who["issuer"]} if "issuer" in who else {})}
    return [{"match": {"claims": claims}, **body}, {"who": who, **body}]


def for_who(who: Mapping[str, Any], reason: Reason | None, until: datetime | None = None) -> list[Body]:
    return [with_reason(_who(who), reason, until)]


def for_logout(
    scope: str, token: str | bytes, refresh_token: str | bytes | None, reason: Reason | None, claim: str | None
) -> list[Body]:
    body = _sent_token(token)
    if refresh_token:
        body |= _sent_token(refresh_token, "refreshToken", "refreshTokenVerified")
    return _logout(body, scope, reason, claim)


def for_logout_user(user: Id, issuer: str | None, reason: Reason | None, claim: str | None) -> list[Body]:
    return _logout(_who({"user": user, "issuer": issuer}), "EVERYWHERE", reason, claim)


def _logout(body: Body, scope: str, reason: Reason | None, claim: str | None) -> list[Body]:
    body["scope"] = "LOGOUT_SCOPE_" + scope
    if claim:
        body["userClaim"] = claim
    return [with_reason(body, reason)]


async def write(
    process: Process, driver: Driver, method: str, bodies: list[Body], wait: bool, after_save: bool, advice: str
) -> Receipt:
    """Carries out the writes. One that is refused does not stop the others, and is raised at the end."""
    if method not in ("Logout", "Revoke", "Block", "Unblock"):
        raise ValueError("method: must be one of Logout, Revoke, Block and Unblock")
    if any("token" in body for body in bodies):
        _unchecked.note_logout()
    receipts: list[Receipt] = []
    refused: Refused | None = None
    with under_way(driver):
        if after_save:  # The wait is part of the write, so that neither close nor a cancelled caller drops it.
            await driver.sleep(process.login_margin)
        earlier = set(driver.blocks) if method == "Unblock" else set()
        while earlier & driver.blocks:  # A block whose caller has left must not overtake its unblock.
            await driver.sleep(0.01)
        for body in bodies:
            try:
                receipts.append(await _send(process, driver, method, body))
            except Refused as error:
                if error._unverified:
                    error.args = (f"{error}. {advice}",)
                process.warn(f"refused {error.kind}", f"a write is refused: {error}")  # Adapters hide this text.
                refused = refused or error
    await process.confirm(driver)
    if refused:
        raise refused
    receipt = replace(
        receipts[-1],
        after=",".join(filter(None, (receipt.after for receipt in receipts))),
        notes=tuple(dict.fromkeys(note for receipt in receipts for note in receipt.notes)),
    )
    for note in receipt.notes:
        process.warn(note.kind, f"{note.kind}: {note.message}")
    if wait:
        await wait_until_usable(driver, receipt)
    return receipt


async def wait_until_usable(driver: Driver, receipt: Receipt) -> None:
    if receipt.usable_after:
        await driver.sleep(min(max(receipt.usable_after.timestamp() - time.time() + 0.001, 0), 10))


@contextlib.contextmanager
def under_way(driver: Driver) -> Iterator[None]:
    """Makes close wait for a write."""
    handle = object()
    driver.writing.add(handle)
    try:
        yield
    finally:
        driver.writing.discard(handle)


def repeater(process: Process, method: str, body: Body) -> Callable[[], None]:
    """Returns what repeats a write if the cluster loses it."""

    def repeat() -> None:
        with under_way(process.threads):
            run(_send(process, process.threads, method, body))

    return repeat


async def _send(process: Process, driver: Driver, method: str, body: Body) -> Receipt:
    """Sends a write, and notes it as pending at the last node that has stored it."""
    stored: list[tuple[int, str]] = []
    try:
        return await _try_nodes(process, driver, method, body, stored)
    finally:
        # No other node may ever get what a partitioned one has stored, so an earlier attempt does not count.
        for node, after in stored[-1:]:
            whom = (body.get("who"), body.get("match"))
            if method == "Unblock":  # A repeat could undo a later block.
                process.writes.lift(whom)
                process.wrote(node, after, None)
            else:
                process.wrote(node, after, repeater(process, method, body), whom if method == "Block" else None)


async def _try_nodes(
    process: Process, driver: Driver, method: str, body: Body, stored: list[tuple[int, str]]
) -> Receipt:
    """Retries a write unchanged, so that the later cutoff counts. Each node has its turn before any has a second.

    It appends to stored each node that has the write, with the consistency token.
    """
    nodes = process.nodes
    tour = nodes.tour()
    deadline = driver.clock.now() + TIMEOUTS * process.settings.timeout
    wait = _LOGOUT_WAIT if method == "Logout" else 0
    errors: dict[int, str] = {}
    retries, permanent = Attempts(process, driver, deadline), True
    attempt, attempts = 0, max(len(tour), _ATTEMPTS)
    while attempt < attempts and (left := deadline - driver.clock.now()) > 0:
        node = tour[attempt % len(tour)]
        attempt += 1
        last, busy = attempt >= len(tour), False
        share, began = left if last else left * 0.3, driver.clock.now()
        waits = last or body.get("scope") != "LOGOUT_SCOPE_SESSION"  # That logout stores no cutoff to wait for.
        timeout, first = retries.timeouts(max(share + wait if waits else share, SILENT), last)
        try:
            moved = partial(process.has_left, node) if attempt == 1 and not last else None
            response = await call(driver, node, method, body, timeout, first, moved)
        except OSError as error:
            errors[node] = str(error) or "timed out"
            permanent &= is_permanent(error)
            nodes.leave(node)
            deadline += max(wait, driver.clock.now() - began - share)  # A silent node leaves the next one its time.
        else:
            answer = response.json()
            if response.status == 200 and isinstance(answer.get("outcome"), str):
                receipt = _receipt(answer, response)
                stored.append((node, receipt.after))
                process.reached_quorum()
                return receipt
            errors[node], permanent, busy = refusal(response), False, response.status == 429
            refused = refusal_of(response, f"{nodes.addresses[node]}: ")
            if (after := after_of(response)) or refused.kind == "ack":  # The write is in force on this node.
                stored.append((node, after))
            if refused.code not in _RETRY and 400 <= response.status < 500 and response.status not in (408, 429):
                raise refused
            if refused.kind == "not_ready":
                attempts = max(attempts, _START_ATTEMPTS)
            elif refused.kind == "ack":  # Only another node can do better.
                attempts = len(tour)
        late = driver.clock.now() >= retries.end
        if (last or late) and not stored:
            retries.fail(permanent)
        if late or (last and retries.short and (retries.old or not busy)):  # A busy node is no outage.
            break
        again = attempt == attempts and not stored and await retries.wait()
        if again:
            attempts += len(tour)
        elif len(tour) <= attempt < attempts:
            await driver.sleep(random.uniform(0.5, 1) * 0.1 * 2 ** min(attempt - len(tour), 3))
    process.last_error = "; ".join(f"{nodes.addresses[node]}: {text}" for node, text in errors.items())
    log.warning("a write has failed: %s", process.last_error)
    failed = Unavailable(f"no node has confirmed the write, which may have been carried out: {process.last_error}")
    if permanent:
        failed.public = PERMANENT
    raise failed


async def call(
    driver: Driver,
    node: int,
    method: str,
    body: Body,
    timeout: float,
    first: float,
    moved: Callable[[], bool] | None = None,
) -> Response:
    """Is one attempt at one node, with the times of Driver.write. A check has only the time for the first answer."""
    # A node that would have to wait longer says so at once, and the logout is not repeated.
    patience = timeout if method == "Logout" else 0
    request = driver.nodes.request(node, _SERVICE + method.encode(), json.dumps(body).encode(), patience)
    if header := keyless_header(body):
        request = with_header(request, header)
    if method == "Check":
        return await driver.post(node, request, first)
    return await driver.write(node, request, timeout, first, moved)


def after_of(response: Response) -> str:
    return response.header(b"revokd-after").decode("ascii", "ignore")


def _receipt(answer: Body, response: Response) -> Receipt:
    usable = answer.get("usableAfter")
    return Receipt(
        outcome=answer["outcome"].removeprefix("OUTCOME_").lower(),
        after=answer.get("receipt", {}).get("after") or after_of(response),
        usable_after=datetime.fromisoformat(usable.replace("Z", "+00:00")) if usable else None,
        notes=tuple(Note(note.get("kind", ""), note.get("message", "")) for note in answer.get("notes", ())),
        answer=answer,
    )


def refusal_of(response: Response, prefix: str = "") -> Refused:
    answer = response.json()
    details = answer.get("details")
    found = tuple(item.get("debug") for item in details if isinstance(item, dict)) if isinstance(details, list) else ()
    detail = found[0] if found and isinstance(found[0], dict) else {}
    text, limit = prefix + refusal(response), str(detail.get("limit", ""))
    if limit not in text:  # It says what would be accepted, such as the action that a credential lacks.
        text += ": " + limit
    return Refused(text, str(answer.get("code", "")), detail.get("kind", ""), found)
