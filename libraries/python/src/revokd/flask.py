"""The adapter for Flask-JWT-Extended."""

import contextlib
import copy
import inspect
import math
import os
import uuid
from collections.abc import Callable
from datetime import datetime
from typing import Any

import flask_jwt_extended
from flask import Flask, current_app, g, has_app_context, has_request_context, jsonify, request
from flask.wrappers import Response
from flask_jwt_extended.config import config as jwt_config
from flask_jwt_extended.default_callbacks import default_decode_key_callback
from flask_jwt_extended.exceptions import RevokedTokenError
from flask_jwt_extended.view_decorators import _decode_jwt_from_request

from . import _blocks, _flask_request
from ._client import Revokd, Token
from ._logins import Claims as _Claims
from ._passwords import Save
from ._renewal import SESSION_FALLBACKS
from ._results import Denied, Expired, Receipt, RevokdError
from ._statement import verified_if_keyless
from ._verified import Verified
from ._writes import Reason, token_text

__all__ = ["JWTManager"]

_ARGUMENTS = tuple(inspect.signature(Revokd).parameters)

# Each of these fails the import if the framework no longer has it.
_OVERRIDDEN = flask_jwt_extended.JWTManager._decode_jwt_from_config
_ENCODER = flask_jwt_extended.JWTManager._encode_jwt_from_config
_DECODE_TOKEN = inspect.unwrap(flask_jwt_extended.decode_token).__code__
_OWN_CALLERS = [
    inspect.unwrap(function).__code__
    # The first calls _is_revoked next, unless the route has skip_revocation_check. The others only read a claim, mostly
    # of a new token, and a login must work in an outage.
    for function in (_decode_jwt_from_request, flask_jwt_extended.get_jti, flask_jwt_extended.get_csrf_token)
]
_ADVICE = (
    f"{Revokd._advice}. With a decode_key_loader, put this line before the logout: "
    "with contextlib.suppress(Exception): decode_token(refresh, allow_expired=True)"
)
_SEVERAL = (
    "the request has verified tokens of several users, or more than two: name those of the logout, "
    "as in jwt.revokd.logout(verified(access), verified(refresh))"
)


class JWTManager(flask_jwt_extended.JWTManager):
    """Takes the place of the framework's JWTManager, so that jwt_required and decode_token ask revokd.

    The tokens that one request makes for one user share a sid, and a renewal keeps it.

    Args:
        revokd: the client. The default takes each argument of Revokd from app.config, as in REVOKD_URL and
            REVOKD_OUTAGE_GRACE. Without a URL there, it reads the environment. It refuses unknown REVOKD_ names.
        remember: seconds for which a verified token is not verified again. REVOKD_REMEMBER in app.config overrides it.
    """

    def __init__(
        self,
        app: Flask | None = None,
        add_context_processor: bool = False,
        *,
        revokd: Revokd | None = None,
        remember: float = 0,
    ) -> None:
        self.revokd = revokd or Revokd()
        self._configurable = revokd is None
        self._arguments: dict[str, Any] | None = None
        self._verified = Verified(remember)
        self._own_blocklist: Callable[[_Claims, _Claims], bool] | None = None
        super().__init__(app, add_context_processor)
        super().token_in_blocklist_loader(self._is_revoked)

    @property
    def token(self) -> str:
        """The text of the token that jwt_required has accepted for this request."""
        text: str | None = g.get("_revokd_token")
        if text is None:  # The route has skip_revocation_check.
            text = next(reversed(_flask_request.current().verified()), None)
        if text is None:
            raise RuntimeError("the request has no accepted token: use jwt_required")
        return text

    def create_tokens(self, identity: Any, additional_claims: _Claims | None = None) -> tuple[str, str]:
        """Returns an access token and a refresh token for a login. Both have the sid of a new session."""
        claims = {"sid": uuid.uuid4().hex, **(additional_claims or {})}
        return (
            flask_jwt_extended.create_access_token(identity, additional_claims=claims),
            flask_jwt_extended.create_refresh_token(identity, additional_claims=claims),
        )

    def rotate(
        self, identity: Any = None, additional_claims: _Claims | None = None, *, grace: float = 30
    ) -> tuple[str, str]:
        """Spends the refresh token of this request, and returns the next access token and refresh token.

        identity is what your loaders get. The default is that of the token. grace is the rotation's grace,
        in seconds, as in Revokd.rotate.
        """
        if flask_jwt_extended.get_jwt().get("type") != "refresh":
            raise RuntimeError("the request has no refresh token: use jwt_required(refresh=True)")
        following = self.revokd.rotate(self._mark_verified(self.token), grace=grace)
        identity = flask_jwt_extended.get_jwt_identity() if identity is None else identity
        return self.create_tokens(identity, {**(additional_claims or {}), **following})

    def logout(self, refresh_token: Token | None = None, *, reason: Reason | None = None) -> Receipt:
        """Is Revokd.logout with the token of this request."""
        return self.revokd.logout(*self._logout_tokens(refresh_token), reason=reason)

    def logout_everywhere(self, refresh_token: Token | None = None, *, reason: Reason | None = None) -> Receipt:
        """Is Revokd.logout_everywhere with the token of this request."""
        return self.revokd.logout_everywhere(*self._logout_tokens(refresh_token), reason=reason)

    def logout_other_devices(self, refresh_token: Token | None = None, *, reason: Reason | None = None) -> Receipt:
        """Is Revokd.logout_other_devices with the token of this request."""
        return self.revokd.logout_other_devices(*self._logout_tokens(refresh_token), reason=reason)

    def logout_user(self, identity: Any, *, issuer: str | None = None, reason: Reason | None = None) -> Receipt:
        """Is Revokd.logout_user for what create_access_token takes. It passes the user_identity_loader."""
        return self.revokd.logout_user(self._user_identity_callback(identity), issuer=issuer, reason=reason)

    def change_password(
        self, refresh_token: Token | None = None, *, save: Save, reason: Reason = "password_changed"
    ) -> Receipt:
        """Is Revokd.change_password with the token of this request."""
        return self.revokd.change_password(*self._logout_tokens(refresh_token), save=save, reason=reason)

    def reset_password(
        self, identity: Any, *, save: Save, issuer: str | None = None, reason: Reason = "password_changed"
    ) -> Receipt:
        """Is Revokd.reset_password. identity is that of logout_user."""
        user = self._user_identity_callback(identity)
        return self.revokd.reset_password(user, save=save, issuer=issuer, reason=reason)

    def block_user(self, identity: Any, *, until: datetime | None = None, reason: Reason | None = None) -> Receipt:
        """Refuses all tokens of a user, also later ones. identity is that of logout_user."""
        return self._block("Block", identity, reason, until)

    def unblock_user(self, identity: Any, *, reason: Reason | None = None) -> Receipt:
        """Lifts the block of block_user."""
        return self._block("Unblock", identity, reason)

    def _block(self, method: str, identity: Any, reason: Reason | None, until: datetime | None = None) -> Receipt:
        user, claim = self._user_identity_callback(identity), self.revokd._user_claim()
        return _blocks.write(self.revokd, method, user, claim or "sub", reason, until)

    def _logout_tokens(self, refresh_token: Token | None) -> tuple[Token, Token | None]:
        """A route may have verified both tokens. The node wants the access token first."""
        verified = _flask_request.current().verified()
        texts = sorted(verified, key=lambda text: verified[text]["type"] == "refresh") or [self.token]
        if len(texts) > 1:
            owners = {(claims.get("iss"), str(claims[jwt_config.identity_claim_key])) for claims in verified.values()}
            if len(owners) > 1 or len({*texts, token_text(refresh_token or texts[0])}) > 2:
                raise RuntimeError(_SEVERAL)
            refresh_token = texts[1]
        return self._mark_verified(texts[0]), refresh_token and self._mark_verified(refresh_token)

    def _mark_verified(self, text: Any) -> Any:
        """Marks a token if the framework's own verifier accepts it, expired or not. It never waits for a key loader."""
        # Another base class may have replaced that verifier by one that only decodes.
        genuine = getattr(super()._decode_jwt_from_config, "__func__", None) is _OVERRIDDEN
        if genuine and text in (*_flask_request.current().verified(), *g.get("_revokd_accepted", ())):
            return verified_if_keyless(text)
        if self._decode_key_callback is default_decode_key_callback:
            with contextlib.suppress(Exception):  # The text may be anything. The node then judges it.
                _OVERRIDDEN(self, text, allow_expired=True)
                return verified_if_keyless(text)
        return text

    def init_app(self, app: Flask, add_context_processor: bool = False) -> None:
        self._configure(app)
        super().init_app(app, add_context_processor)
        app.register_error_handler(RevokdError, _answer)
        app.before_request(_before_request)
        app.after_request_funcs.setdefault(None, []).insert(0, _flask_request.finish)  # The first runs last.
        # A background job may have no context.
        self.revokd._user_claim = lambda: (current_app if has_app_context() else app).config.get("JWT_IDENTITY_CLAIM")
        self.revokd._advice = _ADVICE
        self.revokd._note_write = _flask_request.note_write  # type: ignore[method-assign]

    def _configure(self, app: Flask) -> None:
        config = {name: value for name, value in app.config.get_namespace("REVOKD_").items() if value is not None}
        if "remember" in config:
            self._verified = Verified(config["remember"])
        if not self._configurable:
            return
        _refuse_unknown(config)
        arguments = {name: config[name] for name in _ARGUMENTS if name in config}
        if self._arguments is None:
            if arguments:
                self.revokd._configure(**arguments)
            self._arguments = arguments
        elif arguments != self._arguments:  # One of the applications would ask the other's cluster.
            raise ValueError("conflict: applications with different REVOKD_ settings each need their own JWTManager")

    def token_in_blocklist_loader(self, callback: Callable[..., Any]) -> Callable[..., Any]:
        """Adds the application's own blocklist. It does not replace revokd."""
        self._own_blocklist = callback
        return callback

    # The public hook does not get the claims of the call, among which the application may have its own session.
    def _encode_jwt_from_config(
        self, identity: Any, token_type: str, claims: Any = None, *args: Any, **kwargs: Any
    ) -> str:
        state, user = _flask_request.current(), self._user_identity_callback(identity)
        for renewed in state.unchecked_renewals(str(user)):  # or skip_revocation_check would undo a logout
            self._allow_decoded(renewed.claims, renewed.text, False)
            state.accept(renewed.claims, renewed.text)
        own = {**self._user_claims_callback(identity), **(claims or {})}
        if has_request_context() and not any(own.get(name) for name in ("sid", *SESSION_FALLBACKS)):
            lifetime = jwt_config.access_expires if kwargs.get("expires_delta") is None else kwargs["expires_delta"]
            now = datetime.now()  # The lifetime may be a relativedelta.
            session = state.session(
                str(user), token_type, (now + lifetime - now).total_seconds() if lifetime else math.inf
            )
            own = {**session, **own, "sid": session["sid"]}

        loaded: Any = copy.copy(self)  # so that each loader of the application runs only once
        loaded._user_identity_callback, loaded._user_claims_callback = lambda _: user, lambda _: own

        def sign(changes: _Claims) -> str:
            return str(
                super(JWTManager, loaded)._encode_jwt_from_config(identity, token_type, changes, *args, **kwargs)
            )

        state.note(text := sign({}), sign)
        return text

    # The public hook gets only the claims. The text is exact, and finds revocations of tokens without a jti.
    def _decode_jwt_from_config(
        self, encoded_token: str, csrf_value: str | None = None, allow_expired: bool = False
    ) -> _Claims:
        once = isinstance(encoded_token, str) and not allow_expired
        context = (id(current_app.config), csrf_value)
        claims: _Claims | None = self._verified.get(encoded_token, context) if once else None
        if claims is None:
            claims = super()._decode_jwt_from_config(encoded_token, csrf_value, allow_expired)
            if once:
                self._verified.put(encoded_token, claims, context)
        g._revokd_decoded = (claims, encoded_token)
        g._revokd_accepted = (encoded_token, *g.get("_revokd_accepted", ())[:7])  # A worker's context never ends.
        caller, state = _caller(), _flask_request.current()
        if caller is _OWN_CALLERS[0]:
            state.verified()  # It takes the former one, which the framework is about to forget.
            state.sent = g._revokd_decoded
        elif caller not in _OWN_CALLERS:
            self._allow_decoded(claims, encoded_token, allow_expired)
            state.accept(claims, encoded_token)
        return claims

    def _allow_decoded(self, claims: _Claims, text: str, allow_expired: bool) -> None:
        header = flask_jwt_extended.get_unverified_jwt_headers(text)
        try:
            try:
                self._allow(header, claims, text)
            except Expired:
                if not allow_expired:
                    raise
                self.revokd._allow_expired(text)
        except Denied as error:
            raise RevokedTokenError(header, claims) from error

    def _is_revoked(self, header: _Claims, claims: _Claims) -> bool:
        decoded, text = g.get("_revokd_decoded", (None, None))
        text = text if decoded is claims else None
        try:
            self._allow(header, claims, text)
        except Denied:
            return True
        g._revokd_token = text
        if text:
            _flask_request.current().accept(claims, text)
        return bool(self._own_blocklist and self._own_blocklist(header, claims))

    def _allow(self, header: _Claims, claims: _Claims, text: str | None) -> None:
        after = request.environ.get("HTTP_REVOKD_AFTER") if has_request_context() else None
        renewal = claims.get("type") == "refresh"
        if renewal:  # A token from a node that has missed a logout would be younger than the cutoff, and live on.
            self.revokd.allow_now(self._mark_verified(text) if text else claims, key_id=header.get("kid"))
        if after or not renewal:
            if text:
                self.revokd.allow(text, after=after)
            else:
                self.revokd.allow_claims(claims, key_id=header.get("kid"), after=after)


def _caller() -> object:
    """Returns the code that has called decode_token. _OWN_CALLERS pass the same arguments as an application."""
    frame = inspect.currentframe()
    while frame and frame.f_code is not _DECODE_TOKEN:
        frame = frame.f_back
    return frame and frame.f_back and frame.f_back.f_code


def _before_request() -> None:
    _flask_request.current()  # so that it sees the view return
    if not isinstance(current_app.extensions["flask-jwt-extended"], JWTManager):
        raise RuntimeError(
            "no token is checked, because a later JWTManager has replaced revokd's: "
            "make that one a revokd.flask.JWTManager, or call init_app of revokd's after it"
        )


def _answer(error: RevokdError) -> tuple[Response, int]:
    return jsonify({current_app.config["JWT_ERROR_MESSAGE_KEY"]: error.public}), error.status


def _refuse_unknown(config: dict[str, Any]) -> None:
    known = [f"REVOKD_{name.upper()}" for name in (*_ARGUMENTS, "remember")]
    # app.config may be a copy of the environment, where the command, a sidecar and Kubernetes have the same prefix.
    for name in (f"REVOKD_{name.upper()}" for name in config):
        if name not in known and name not in os.environ:
            raise ValueError(f"{name}: unknown setting: want one of {', '.join(known)}")
