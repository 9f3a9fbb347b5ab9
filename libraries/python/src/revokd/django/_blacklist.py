"""A row in BlacklistedToken ends the session of its token, as blacklist() does.

The revocation comes first. A row that an outage had left without one would make get_or_create skip the retry.
"""

import contextlib
import functools
import math
import time
from collections.abc import Callable, Iterable
from typing import Any

from django.db import router
from django.db.models import QuerySet, signals
from rest_framework_simplejwt import tokens
from rest_framework_simplejwt.exceptions import TokenError
from rest_framework_simplejwt.token_blacklist.models import BlacklistedToken, OutstandingToken

from .. import simplejwt
from .._renewal import derived_session
from .._results import Refused
from . import _request
from ._wrap import wrap


def install() -> None:
    signals.pre_save.connect(_before_save)  # without a sender, which would miss proxy models
    wrap(QuerySet, "bulk_create", _bulk_create)  # It sends no signal.
    wrap(QuerySet, "get_or_create", _get_or_create)


def _before_save(instance: Any, raw: bool, using: str, **_: object) -> None:
    if isinstance(instance, BlacklistedToken) and not raw:  # loaddata restores rows, and logs nobody out.
        _revoke_rows([instance], using)


def _bulk_create(original: Callable[..., Any], rows: Any, objs: Iterable[Any], *args: Any, **kwargs: Any) -> Any:
    if issubclass(rows.model, BlacklistedToken):
        objs = list(objs)
        _revoke_rows(objs, rows._db or router.db_for_write(rows.model))
    return original(rows, objs, *args, **kwargs)


def _get_or_create(original: Callable[..., Any], rows: Any, /, *args: Any, **kwargs: Any) -> Any:
    """A spent token has its row already, so a logout with that token saves none."""
    row, created = original(rows, *args, **kwargs)
    if isinstance(row, BlacklistedToken) and not created:
        token = kwargs["token"] if isinstance(kwargs.get("token"), OutstandingToken) else row.token
        if token.jti in _request.current().sent:
            _revoke_rows([row], row._state.db)
    return row, created


def _revoke_rows(rows: list[Any], database: str) -> None:
    request = _request.current()
    if request.stated:
        return

    # On SQLite, a read inside the transaction of get_or_create makes concurrent logouts fail with "database is locked".
    loaded = [row.token for row in rows if BlacklistedToken.token.is_cached(row) and row.token.jti]
    keys = {row.token_id or row.token.pk for row in rows} - {token.pk for token in loaded}
    for row in [*loaded, *OutstandingToken.objects.using(database).in_bulk(keys).values()]:
        if row.jti not in request.spent:  # Such a row records a rotation, and the session goes on.
            _revoke(row, request)


def _revoke(row: Any, request: _request.State) -> None:
    try:
        token = tokens.UntypedToken(row.token, verify=False)
        if own := _replacement(token, request):
            request.afterwards[own["sid"]] = functools.partial(_end_unless_a_row_stays, own, row, request)
            if own.get("gen") == token.get("gen"):  # No rotation has spent it.
                simplejwt.client().revoke(simplejwt._marked(token))
            return
        if "sid" not in token and token.get("exp", math.inf) > time.time() and not simplejwt._is_blank(token):
            token.token = simplejwt._marked_refresh(row.token)  # UntypedToken has only the keys of SIMPLE_JWT.
            simplejwt._end_session(token)
    except (TokenError, Refused) as error:  # Some projects do not store the token, and its signing key may be gone.
        simplejwt.client().write("Revoke", {"match": {"claims": {simplejwt._token_setting("JTI_CLAIM"): row.jti}}})
        if isinstance(error, Refused) and error._unverified and not own and simplejwt._rotates():
            simplejwt.client().revoke_session(id=_session_of(token), issuer=token.get("iss"))  # of its successors
        return
    if "sid" in token:
        _revoke_session(token, request)


def _session_of(token: tokens.Token) -> Any:
    return token.get("sid") or derived_session(str(token.get("iss", "")), f"jti:{simplejwt._jti(token)}".encode())


def _replacement(token: tokens.Token, request: _request.State) -> Any:
    """Returns the caller's token that has replaced this one. A logout of the other devices blacklists such rows too."""
    if simplejwt._jti(token) in [*map(simplejwt._jti, request.verified), *request.sent]:
        return None
    sid = _session_of(token)
    for own in request.verified:
        ahead = own.get("gen", 0) - token.get("gen", 0) if own.get("sid") == sid else -1
        # Two tabs can get tokens of one generation. An access token does not tell which of them is the caller's.
        if ahead > 0 or (ahead == 0 and isinstance(own, tokens.RefreshToken)):
            return own
    return None


def _end_unless_a_row_stays(own: tokens.Token, spared: Any, request: _request.State) -> None:
    """A renewal may have left no row for the caller's token. A view that blacklists all rows then never reaches it."""
    for row in OutstandingToken.objects.using(spared._state.db).filter(user=spared.user_id, blacklistedtoken=None):
        with contextlib.suppress(TokenError):
            token = tokens.UntypedToken(row.token, verify=False)
            if token.get("sid") == own["sid"] and token.get("gen", 0) >= own.get("gen", 0):
                return
    _revoke_session(own, request)


def _revoke_session(token: tokens.Token, request: _request.State) -> None:
    if token["sid"] not in request.ended:  # Each rotation has left a row.
        # By its id, because a session can outlive this token and its signing key.
        simplejwt.client().revoke_session(id=token["sid"], issuer=token.get("iss"))
        request.ended.add(token["sid"])
