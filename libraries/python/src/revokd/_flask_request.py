"""The tokens of a Flask request, and the session that a new one joins."""

import uuid
from collections.abc import Callable
from typing import NamedTuple

from flask import after_this_request, current_app, g, has_request_context, request
from flask.wrappers import Response
from flask_jwt_extended.config import config

from . import _logins
from ._logins import Claims


class Known(NamedTuple):
    claims: Claims
    text: str
    writes: int  # those before it was made or accepted, or -1 if revokd was not asked
    sign: Callable[[Claims], str] = str  # signs a token that the request has made again, with other claims


class State:
    def __init__(self) -> None:
        self.sent: tuple[Claims | None, str] = (None, "")  # the latest token of jwt_required, which may yet reject it
        self._accepted: dict[str, Known] = {}  # by revokd, also in decode_token
        self._made: dict[str, Known] = {}
        self.writes = 0  # the logouts, revocations and blocks so far, also those that have failed
        self._verified: dict[str, Claims] = {}
        self._lone: set[str] = set()  # each sid that an access token has begun, until a refresh token joins it
        self._prolonged: set[str] = set()  # the sid of each access token that the view has prolonged
        self._followed: list[tuple[list[Known], str]] = []  # those tokens, and the sid of the next refresh token
        self._moved: dict[str, str] = {}  # the text of each, and that of its copy with this sid
        self._replaced = False  # The response has one of those copies.
        self._cookies: str | None = None  # those that the view has set, once it has returned

    def verified(self) -> dict[str, Claims]:
        """Returns the tokens that jwt_required has accepted. The framework itself keeps only the latest."""
        claims, text = self.sent
        if claims is not None and claims is g.get("_jwt_extended_jwt"):
            self._verified[text] = claims
        return self._verified

    def unchecked_renewals(self, user: str) -> list[Known]:
        """Returns the refresh tokens that a view renews without asking revokd, unless it may have ended them."""
        unchecked = [one for one in self._sent_by(user) if one.writes < 0 and one.claims["type"] == "refresh"]
        return unchecked if self._cookies is None and not self.writes else []

    def session(self, user: str, kind: str, lifetime: float) -> Claims:
        """Returns the claims that put a new token into its session."""
        sent, made = self._sent_by(user), _of(user, self._made)
        logins, renewed = ([one for one in some if one.claims["type"] == "refresh"] for some in (made, sent))
        lone = [one for one in made if one.claims.get("sid") in self._lone]

        if self._cookies is not None:  # A hook prolongs the caller's cookie, unless the view has replaced it.
            choice = [*(one for one in made if one.text in self._cookies), *renewed, *sent]
            choice += logins if sent else logins + lone
        elif kind == "refresh":
            choice = renewed + lone
        else:
            alike = [one for one in sent if _logins.prolongs(_logins.lifetime(one.claims), lifetime)]
            choice = logins + renewed + alike + lone

        old = next((one for one in choice if one.claims.get("sid") and self._kind(one) == "active"), None)
        claims: Claims = {name: old.claims[name] for name in ("sid", "gen") if name in old.claims} if old else {}
        if not old and self._cookies is not None and sent and self._kind(sent[0]) != "active":
            claims = {name: sent[0].claims[name] for name in ("sid", "iat") if name in sent[0].claims}  # It stays dead.
        elif not old and self._cookies is not None and sent:
            _logins.note_lone()
        claims.setdefault("sid", uuid.uuid4().hex)

        if kind == "refresh":
            if not logins and (prolonged := [one for one in made if one.claims.get("sid") in self._prolonged]):
                self._followed.append((prolonged, claims["sid"]))
            self._lone.discard(claims["sid"])
        elif not old:
            self._lone.add(claims["sid"])
        elif old in sent and not renewed:
            self._prolonged.add(claims["sid"])
        return claims

    def accept(self, claims: Claims, text: str) -> None:
        self._accepted[text] = Known(claims, text, self.writes)

    def note(self, text: str, sign: Callable[[Claims], str]) -> None:
        for claims in _logins.tokens_in(text).values():
            self._made[text] = Known(claims, text, self.writes, sign)
            _logins.refresh_made |= claims["type"] == "refresh"

    def _sent_by(self, user: str) -> list[Known]:
        unchecked = {text: Known(claims, text, -1) for text, claims in self.verified().items()}
        return [one for one in _of(user, unchecked | self._accepted) if one.text not in self._made]

    def _kind(self, token: Known) -> str:
        """After a write, only a node knows what is left."""
        revokd = current_app.extensions["flask-jwt-extended"].revokd
        return "active" if token.writes == self.writes else str(revokd.check(token.text).kind)

    def _answer(self, response: Response) -> Response:
        for prolonged, sid in self._followed if response.status_code < 400 else ():
            if [token.claims.get("sid") for token in self._made.values()].count(sid) == 1:
                for token in prolonged:
                    self._moved[token.text] = token.sign(token.claims | {"sid": sid})
                    self.note(self._moved[token.text], token.sign)
        self._replace(response)
        self._cookies = str(response.headers.getlist("Set-Cookie"))
        if self._made and (self.writes or self._lone):
            answer = _text_of(response)
            for token in (one for text, one in self._made.items() if text in answer):
                if self._kind(token) == "revoked":
                    raise RuntimeError(f"{_logins.REVOKED}, or use jwt.rotate()")
                if token.claims.get("sid") in self._lone:
                    _logins.note_lone()
        return response

    def _replace(self, response: Response) -> None:
        for old, new in self._moved.items():
            if old in _text_of(response):
                self._replaced = True
                _logins.note_moved()
                response.headers[:] = [(name, value.replace(old, new)) for name, value in response.headers]
                if response.is_sequence:
                    response.set_data(response.get_data().replace(old.encode(), new.encode()))


def _text_of(response: Response) -> str:
    return f"{response.headers} {response.get_data() if response.is_sequence else b''!r}"


def _of(user: str, tokens: dict[str, Known]) -> list[Known]:
    """Returns the user's tokens, the latest first."""
    return [one for one in reversed(tokens.values()) if str(one.claims.get(config.identity_claim_key)) == user]


def current() -> State:
    """g would not do, because requests share it inside an application context, as in tests."""
    if not has_request_context():
        return State()
    if (state := getattr(request, "_revokd", None)) is None:
        state = request._revokd = State()  # type: ignore[attr-defined]
        after_this_request(state._answer)  # It runs before the application's after_request.
    return state


def finish(response: Response) -> Response:
    """Follows the application's hooks, which may put the view's tokens into cookies."""
    state = current()
    state._replace(response)
    if state._moved and not state._replaced and response.status_code < 400:
        raise RuntimeError(_logins.HIDDEN)
    return response


def note_write() -> None:
    current().writes += 1
