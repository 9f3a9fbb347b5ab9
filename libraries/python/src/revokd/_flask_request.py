"""The tokens of a Flask request, and the session that a new one joins."""

import uuid
from collections.abc import Callable
from datetime import timedelta
from typing import Any

import jwt
from flask import after_this_request, g, has_request_context, request

from ._results import Verdict

Claims = dict[str, Any]


class State:
    def __init__(self) -> None:
        self.sent: tuple[Claims | None, str] = (None, "")  # the latest token of jwt_required, which may yet reject it
        self.decoded: list[tuple[Claims, str]] = []  # the tokens that decode_token has accepted
        self.made: dict[str, tuple[str, int]] = {}  # the latest new token of each user, with the writes before it
        self.writes = 0  # the logouts, revocations and blocks so far, also those that have failed
        self.answered = False  # The view has returned.
        self._verified: dict[str, Claims] = {}

    def verified(self) -> dict[str, Claims]:
        """Returns the tokens that jwt_required has accepted. The framework itself keeps only the latest."""
        claims, text = self.sent
        if claims is not None and claims is g.get("_jwt_extended_jwt"):
            self._verified[text] = claims
        return self._verified

    def session(
        self, user: str, claim: str, lifetime: timedelta | bool | None, check: Callable[[str], Verdict]
    ) -> Claims:
        """Returns the claims that put a new token into its session. Only an access token has a lifetime here."""
        text, writes = self.made.get(user) or (self._renewed(user, claim, lifetime), 0)
        old = jwt.decode(text, options={"verify_signature": False}) if text else {}
        names = ["sid", "gen"]
        if text and writes != self.writes and check(text).kind != "active":
            # After a logout, a view logs in anew. A hook that prolongs cookies must not undo the logout.
            names = [*names, "iat"] if self.answered else []
        return {"sid": uuid.uuid4().hex, **{name: old[name] for name in names if old.get(name)}}

    def _renewed(self, user: str, claim: str, lifetime: timedelta | bool | None) -> str:
        """An access token with another lifetime than the caller's is no renewal, but for an API or a link."""
        known = [*((claims, text) for text, claims in self.verified().items()), *self.decoded]
        for claims, text in sorted(known, key=lambda one: one[0]["type"] != "refresh"):
            lived = "exp" in claims and timedelta(seconds=claims["exp"] - claims.get("iat", 0))
            renews = claims["type"] == "refresh" or (lifetime is not None and (self.answered or lived == lifetime))
            if renews and str(claims.get(claim)) == user:
                return text
        return ""

    def _note_answer(self, response: Any) -> Any:
        self.answered = True
        return response


def current() -> State:
    """g would not do, because requests share it inside an application context, as in tests."""
    if not has_request_context():
        return State()
    if (state := getattr(request, "_revokd", None)) is None:
        state = request._revokd = State()  # type: ignore[attr-defined]
        after_this_request(state._note_answer)  # It runs before the application's after_request.
    return state


def note_write() -> None:
    current().writes += 1
