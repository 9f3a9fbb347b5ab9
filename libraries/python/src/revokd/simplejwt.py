"""The adapter for Django REST framework with SimpleJWT.

"revokd.django" in INSTALLED_APPS turns it on. The classes here are for views and serializers of your own.

The setting REVOKD may hold the arguments of Revokd, such as "outage_grace", and three more. "remember" is the seconds
for which a verified token is not verified again. "rotation_grace" is the rotation's grace, as in Revokd.rotate.
With "logout_on_password_change", True also logs out the device that changes the password, and False logs out none.
"""

import contextlib
import functools
import inspect
import uuid
from collections.abc import Callable, Iterator
from datetime import datetime
from typing import Any, cast

from asgiref.sync import iscoroutinefunction, markcoroutinefunction, sync_to_async
from django.apps import apps
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import setting_changed
from django.dispatch import receiver
from django.http import HttpRequest, JsonResponse
from django.utils.module_loading import import_string
from rest_framework.exceptions import APIException
from rest_framework_simplejwt import serializers, tokens
from rest_framework_simplejwt.exceptions import TokenError

from . import _blocks, _logins
from ._client import Revokd, Token
from ._renewal import Next
from ._results import Denied, Receipt, Refused, RevokdError, Unknown, log
from ._statement import verified_if_keyless
from ._verified import Verified
from ._writes import Body, Id, Reason, token_text, with_issuer
from .django import _outages, _request, _response, _rotations, _stated

__all__ = [
    "Middleware",
    "RenewedToken",
    "TokenRefreshSerializer",
    "block_user",
    "client",
    "end_session",
    "logout",
    "logout_everywhere",
    "logout_other_devices",
    "logout_user",
    "unblock_user",
]

_OWN_SETTINGS = ("remember", "rotation_grace", "logout_on_password_change")

if apps.apps_ready and not apps.is_installed("revokd.django"):
    raise ImproperlyConfigured(
        'SimpleJWT bypasses revokd: add "revokd.django" to INSTALLED_APPS, and name its own classes in SIMPLE_JWT'
    )


@functools.cache
def client() -> Revokd:
    """Returns the client of the project. It is made late, so that commands such as migrate need no REVOKD_URL."""
    _refuse_unknown_settings()
    made = _Client(**{name: value for name, value in _settings().items() if name not in _OWN_SETTINGS})
    made._user_claim = lambda: _token_setting("USER_ID_CLAIM")
    return made


def end_session(request: Any, refresh_token: Token | None, *, reason: Reason | None = None) -> Receipt | None:
    """Logs out the request's access token and this refresh token, with their sessions.

    Either may be missing, invalid, expired, spent or revoked, so the view needs no login. It returns None if there is
    no token to log out. In the rest of the request, blacklisting revokes nothing.

    Beside a node without a key, it raises Refused for a refresh token of another session that nobody can verify.
    """
    _request.current().stated = True
    found = _stated.access_token(request)
    access = None if found is None else _stated.marked(_text(found))
    refresh = refresh_token if isinstance(refresh_token, str | bytes) else str(refresh_token or "")

    if "." in token_text(refresh):  # A client without a token may send "undefined".
        valid, sent = _stated.parse(refresh), _marked_refresh(refresh)
        try:
            receipt = client().logout(access or sent, sent, reason=reason)
        except Refused as error:
            if valid or error.status != 400:  # The node may lack the key of a token that SimpleJWT accepts.
                raise
            if error._unverified and not (access and _stated.in_one_session(access, refresh)):
                raise
        else:
            if valid and _rotations.ENABLED:
                _rotations.blacklist(valid, token_text(refresh), 0)
            return receipt
    return client().logout(access, reason=reason) if access else None


def logout(request: Any, refresh_token: Token | None = None, *, reason: Reason | None = None) -> Receipt:
    """Is Revokd.logout with the token that has authenticated a request of REST framework."""
    return client().logout(*_tokens_of(request, refresh_token), reason=reason)


def logout_everywhere(request: Any, refresh_token: Token | None = None, *, reason: Reason | None = None) -> Receipt:
    """Is Revokd.logout_everywhere with the token that has authenticated a request of REST framework."""
    return client().logout_everywhere(*_tokens_of(request, refresh_token), reason=reason)


def logout_other_devices(request: Any, refresh_token: Token | None = None, *, reason: Reason | None = None) -> Receipt:
    """Is Revokd.logout_other_devices with the token that has authenticated a request of REST framework."""
    access, refresh = _tokens_of(request, refresh_token)
    receipt = client().logout_other_devices(access, refresh, reason=reason)
    _request.current().kept = refresh
    return receipt


def logout_user(user: Any, *, issuer: str | None = None, reason: Reason | None = None) -> Receipt:
    """Is Revokd.logout_user for an instance of the user model. Its id is that of USER_ID_FIELD."""
    return client().logout_user(_id_of(user), issuer=issuer, reason=reason)


def block_user(user: Any, *, until: datetime | None = None, reason: Reason | None = None) -> Receipt:
    """Refuses all tokens of an instance of the user model, also later ones."""
    return _blocks.write(client(), "Block", _id_of(user), _token_setting("USER_ID_CLAIM"), reason, until)


def unblock_user(user: Any, *, reason: Reason | None = None) -> Receipt:
    """Lifts the block of block_user."""
    return _blocks.write(client(), "Unblock", _id_of(user), _token_setting("USER_ID_CLAIM"), reason, None)


def _tokens_of(request: Any, refresh_token: Token | None) -> tuple[Token, Token | None]:
    token = getattr(request, "auth", None)
    if not isinstance(token, tokens.Token):
        raise TypeError("no JWT has authenticated the request: use JWTAuthentication, or logout_user")
    return _stated.marked(_text(token)), refresh_token and _marked_refresh(refresh_token)


def _text(token: tokens.Token) -> Token:
    # str signs anew, which suits only a token that was made in this request.
    return cast("Token | None", token.token) or str(token)


def _marked(token: tokens.Token) -> Token:
    """Is _text for a renewal or a revocation, in which the node would verify the token."""
    if token.token is None:  # The project has made it, and signs it now.
        return verified_if_keyless(str(token))
    return _marked_by(token.get_token_backend(), _text(token))


def _marked_by(backend: Any, text: Token) -> Token:
    return cast("Token", _stated.marked_by(_Backend(backend)._backend, text))


def _marked_refresh(text: Any) -> Any:
    """The class of the project's refresh tokens may have a backend of its own. Its constructor may wait for a key."""
    sent = _stated.marked(text)
    with contextlib.suppress(Exception):  # The project's get_token_backend may need more than an empty instance.
        kind = import_string(_token_setting("TOKEN_REFRESH_SERIALIZER")).token_class
        if sent is text:
            sent = _marked_by(kind._token_backend, text)
        if sent is text:
            sent = _marked_by(kind.__new__(kind).get_token_backend(), text)
    return sent


def _id_of(user: Any) -> Id:
    """Returns what Token.for_user puts into the claim."""
    from rest_framework_simplejwt.models import TokenUser  # late, because it needs the loaded apps

    field = "id" if isinstance(user, TokenUser) else _token_setting("USER_ID_FIELD")
    value = getattr(user, field, None)
    if value is None:
        raise TypeError(f"want an instance of the user model with a value in {field}, not {type(user).__name__}")
    return str(value)


def _token_setting(name: str) -> str:
    return cast("str", getattr(tokens.api_settings, name))  # type: ignore[attr-defined]  # as in for_user


def _settings() -> dict[str, Any]:
    return getattr(settings, "REVOKD", {})


def _refuse_unknown_settings() -> None:
    known = (*inspect.signature(Revokd).parameters, *_OWN_SETTINGS)
    for name in _settings():
        if name not in known:
            raise ImproperlyConfigured(f'REVOKD["{name}"]: unknown setting: want one of {", ".join(known)}')


def _rotates() -> bool:
    return bool(serializers.api_settings.ROTATE_REFRESH_TOKENS)  # type: ignore[attr-defined]  # as in the serializer


@functools.cache
def _verified() -> Verified:
    return Verified(_settings().get("remember", 0))


@receiver(setting_changed)  # type: ignore[untyped-decorator]  # Django has no types
def _forget_settings(setting: str, **_: object) -> None:
    """Follows override_settings in tests."""
    if setting == "REVOKD":
        client.cache_clear()
        _verified.cache_clear()


@contextlib.contextmanager
def _api_errors(denied: type[Exception] = TokenError) -> Iterator[None]:
    """SimpleJWT answers a TokenError with 401, which would end the login of a user whose token is only unknown."""
    try:
        yield
    except Denied as error:
        raise denied(error.public) from error
    except RevokdError as error:
        _outages.note(error)
        raise _outages.api_error(error) from error


class _Client(Revokd):
    _advice = (
        "In your own view, pass revokd.verified(refresh) once your token class has accepted the refresh token. If "
        "request.auth is the user's token and not a gateway's: simplejwt.client().logout(verified(request.auth.token))"
    )
    _names_issuer = False

    def allow(self, token: Token, *, after: str | None = None) -> None:
        try:
            super().allow(token, after=after)
        except Unknown as error:  # An authentication class with its own parser calls this method itself.
            _outages.note(error)
            raise

    def _write(self, method: str, bodies: list[Body], wait: bool = False, after_save: bool = False) -> Receipt:
        """Names the project's issuer in writes by id, once a node has demanded one.

        Any other node takes all issuers for one. There the name would miss the user's API keys and other tokens, and
        `revokd unblock --user` would leave a block in force.
        """
        issuer: object = _token_setting("ISSUER")
        if isinstance(issuer, str) and not self._names_issuer:
            try:
                return super()._write(method, bodies, wait, after_save)
            except Refused as error:
                if not error._lacks_issuer:
                    raise
                self._names_issuer = True
        if isinstance(issuer, str):
            bodies = [with_issuer(body, issuer) for body in bodies]
        return super()._write(method, bodies, wait, after_save)

    def _note_write(self) -> None:
        _request.current().writes += 1


class _Backend:
    """SimpleJWT's backend, with a decode that remembers."""

    def __init__(self, backend: Any) -> None:
        self._backend: Any = backend._backend if isinstance(backend, _Backend) else backend

    def __getattr__(self, name: str) -> Any:
        if name == "_backend":  # A copy asks for attributes before it has any.
            raise AttributeError(name)
        return getattr(self._backend, name)

    def decode(self, token: str | bytes, verify: bool = True) -> Any:
        if not verify or not isinstance(token, str | bytes):
            return self._backend.decode(token, verify=verify)
        text, context = token_text(token), id(self._backend)
        claims = _verified().get(text, context)
        if claims is None:
            claims = self._backend.decode(token, verify=True)
            _verified().put(text, claims, context)
        _stated.note(text, self._backend)
        return claims


def _check(text: Token, *, renewal: bool = False) -> None:
    after = _request.current().after
    if after or not renewal:
        client().allow(text, after=after)
    if renewal:
        client().allow_now(text)


def _check_token(token: tokens.Token, *, renewal: bool) -> None:
    _check(_marked(token) if renewal else _text(token), renewal=renewal)


def _renews(token: tokens.Token) -> bool:
    return getattr(token, "_renewal", isinstance(token, tokens.RefreshToken))


def _checking(verifier: Callable[..., Any], token: tokens.Token, *args: Any, **kwargs: Any) -> None:
    """Runs a verifier of SimpleJWT, and then asks revokd unless an outer verifier will."""
    if _request.deferred.get() is (token.token or token):
        verifier(token, *args, **kwargs)
        return

    _request.current().parsed.append(token)
    _request.deferring(token.token or token, verifier, token, *args, **kwargs)
    with _api_errors():
        if isinstance(token, RenewedToken) and _rotates():
            _request.current().repeated.discard(_jti(token))
            token.payload.update(_rotate(token))
            _request.current().spent.add(_jti(token))
        else:
            _check_token(token, renewal=_renews(token))
    _request.current().verified.append(token)


def _grace() -> float:
    return cast("float", _settings().get("rotation_grace", 30)) if _rotates() else 0


def _rotate(token: tokens.Token) -> Next:
    return client().rotate(_marked(token), grace=_grace())


def _jti(token: tokens.Token | dict[str, Any]) -> Any:
    return token.get(_token_setting("JTI_CLAIM"))


def _is_blank(token: tokens.Token) -> bool:
    """For a logout without a refresh token, dj-rest-auth blacklists a blank one. Anybody can cause that."""
    return _token_setting("USER_ID_CLAIM") not in token.payload


def _has_session(token: tokens.Token) -> bool:
    """Only a token that can be renewed begins a session."""
    return isinstance(token, tokens.RefreshToken | tokens.SlidingToken)


def _begin_session(token: tokens.Token) -> None:
    """One write can then end all tokens of the login."""
    token.payload.setdefault("sid", uuid.uuid4().hex)


def _end_session(token: tokens.Token) -> None:
    """The whole session ends, because rotation may have given a refresh token a twin or a successor."""
    if _request.current().stated:
        return
    _request.current().repeated.discard(_jti(token))
    if "sid" in token.payload:
        client().revoke_session(_marked(token))
        _request.current().ended.add(token["sid"])
        vars(token)["_revokd_ended"] = True  # for set_jti outside a request
        return
    try:
        if _rotates():
            _end_successors(token)
    finally:
        client().revoke(_marked(token))


def _end_unless_revoked(token: tokens.Token) -> None:
    """A blacklisted token may only be spent, and a thief may have its successor."""
    with _api_errors():
        _check(_text(token))  # A repeated logout writes nothing.
        _end_session(token)


def _rotation_error() -> Any:
    """Logs the advice too, because many views turn every exception into 401."""
    advice = (
        "blacklisting has ended the session, so the next tokens would be revoked too: "
        "to rotate a refresh token in your own code, parse it with revokd.simplejwt.RenewedToken"
    )
    log.error("a renewal has logged its user out: %s", advice)
    return ImproperlyConfigured(advice)


def _end_successors(token: tokens.Token) -> None:
    """Only a rotation tells the sid that the successors of a token without one have."""
    try:
        sid = _rotate(token)["sid"]
    except RevokdError as error:  # A reuse has ended the session. Without a majority the token is still revoked.
        if isinstance(error, Unknown) and error.cause == "unknown_issuer":  # The node needs a key for this rotation.
            raise
        return
    client().revoke_session(id=sid, issuer=token.payload.get("iss"))


class RenewedToken(tokens.RefreshToken):
    """A refresh token that is being exchanged. With ROTATE_REFRESH_TOKENS it is spent, and gets the next claims."""

    def blacklist(self) -> Any:
        """Records the spent token for BLACKLIST_AFTER_ROTATION. The session goes on."""
        if _rotations.ENABLED:
            _rotations.blacklist(self, token_text(_text(self)), _grace())

    def check_blacklist(self) -> None:
        try:
            super().check_blacklist()
        except TokenError:
            if _rotations.in_grace(self, _grace()):  # A second tab may still show it.
                return
            if _rotates():
                with contextlib.suppress(RevokdError):
                    _rotate(self)  # A reuse ends the session.
            raise


class _LogoutToken(tokens.RefreshToken):
    _renewal = False  # A logout also works at a node that has no majority.

    def check_blacklist(self) -> None:
        try:
            super().check_blacklist()
        except TokenError:
            _end_unless_revoked(self)
            raise


class TokenRefreshSerializer(serializers.TokenRefreshSerializer):
    """A base for your own TOKEN_REFRESH_SERIALIZER."""

    token_class = RenewedToken


class Middleware:
    """Passes the header Revokd-After to the checks, and answers for the errors of writes."""

    sync_capable = async_capable = True

    def __init__(self, get_response: Callable[[HttpRequest], Any]) -> None:
        self._next = get_response
        self._async = iscoroutinefunction(get_response)
        if self._async:
            markcoroutinefunction(self)

    def __call__(self, request: HttpRequest) -> Any:
        if self._async:
            return self._call_async(request)
        with _request.scope(request) as state:
            response = self._next(request)
        return _finish(state, response)

    async def _call_async(self, request: HttpRequest) -> Any:
        with _request.scope(request) as state:
            response = await self._next(request)
        return await sync_to_async(_finish)(state, response) if state.issued or state.afterwards else response

    def process_exception(self, _: HttpRequest, error: Exception) -> JsonResponse | None:
        # A view outside REST framework does not handle the APIException of a token that it has parsed.
        cause = error.__cause__ if isinstance(error, APIException) else error
        return _error_response(cause) if isinstance(cause, RevokdError) else None


def _error_response(error: RevokdError) -> JsonResponse:
    return JsonResponse({"detail": error.public}, status=error.status)


def _finish(state: _request.State, response: Any) -> Any:
    """Runs after the view, which alone decides what becomes of the tokens that it has made."""
    if state.logins or (state.issued and state.writes):
        with contextlib.suppress(Exception):  # A response that cannot be read must not fail the login.
            state.answered = _logins.tokens_in(_response.text(response))
    for prolonged, refresh in state.followed if getattr(response, "status_code", 200) < 400 else ():
        if (sid := refresh.get("sid")) and [token.get("sid") for token in state.issued].count(sid) == 1:
            _response.move(response, state.answered, prolonged, sid)
    new = [*map(_jti, state.issued)]
    for text, claims in state.answered.items():
        if state.writes and _jti(claims) in new:
            if claims.get("sid") in state.ended:
                raise _rotation_error()
            if client().check(text).kind == "revoked":
                raise ImproperlyConfigured(_logins.REVOKED)

    for token in state.issued:
        if _rotations.ENABLED and isinstance(token, RenewedToken) and token.token:
            _rotations.outstand(token, str(token))  # A logout that blacklists the user's rows must find a new one.

    try:
        for step in state.afterwards.values():
            step()
    except RevokdError as error:
        return _error_response(error)
    return response
