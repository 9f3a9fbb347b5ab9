"""A password change logs the user out, except on the device that makes it.

The first logout comes before the commit, so that no password changes while old tokens stay valid. The second comes
after it and the margin for logins with the old password. All changes of a transaction wait together.
"""

import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any
from weakref import WeakValueDictionary

from django.apps import apps
from django.conf import settings
from django.db import transaction
from rest_framework_simplejwt import tokens

from .. import _writes, simplejwt
from .._client import Token
from .._logins import tokens_in
from .._results import Receipt
from .._threads import run
from .._writes import Id
from . import _request, _stated

created: WeakValueDictionary[str, Any] = WeakValueDictionary()  # the instance that has made a user without tokens
_pending: dict[Id, Receipt] = {}  # each user's latest logout, until new logins work


@dataclass
class _Change:
    """Django may drop the callback of any change in a rollback, so the first that runs logs out all later ones too."""

    users: list[Id]
    logins: int  # the tokens that the request had made before
    next: "_Change | None" = None


def before_token(user: Any) -> None:
    """Before the commit or after a rollback, only the first logout has run. It would end a token of its second."""
    created.pop(str(getattr(user, "pk", None)), None)
    receipt = _pending.get(str(getattr(user, simplejwt._token_setting("USER_ID_FIELD"), "")))
    if receipt and _is_recent(receipt):
        run(_writes.wait_until_usable(simplejwt.client()._follower().process.threads, receipt))


def before_commit(users: list[Id]) -> None:
    _log_out(dict.fromkeys(users, ()), wait=False)


def after_commit(users: list[Id], database: str) -> None:
    if not users:
        return
    change, connection = _Change(users, len(_request.current().logins)), transaction.get_connection(database)
    if not connection.in_atomic_block:  # on_commit would raise with AUTOCOMMIT off.
        _committed(change)
        return
    if earlier := getattr(connection, "_revokd_change", None):
        earlier.next = change
    connection._revokd_change = change
    transaction.on_commit(lambda: _committed(change), database)


def _committed(change: _Change | None) -> None:
    # With ATOMIC_REQUESTS, a view that answers the change with new tokens makes them before the commit.
    users: dict[Id, Sequence[tokens.Token]] = {}
    while change:
        users |= dict.fromkeys(change.users, _request.current().logins[change.logins :])
        change.users, change.next, change = [], None, change.next
    if users:
        process = simplejwt.client()._follower().process
        run(process.threads.sleep(process.login_margin))
        _log_out(users, wait=True)


def unless_logged_in(user: Id) -> None:
    """Logs a user out after the view, unless that has made tokens for the user."""
    request = _request.current()

    def log_out() -> None:
        if not any(_is_of(user, token) for token in request.logins):
            _log_out({user: ()}, wait=True)

    request.afterwards[f"password {user}"] = log_out


def _is_recent(receipt: Receipt) -> bool:
    """A time far ahead is that of an earlier test, which had its own clock."""
    return receipt.usable_after is not None and 0 <= receipt.usable_after.timestamp() - time.time() < 10


def setting(*, default: bool) -> bool:
    own = simplejwt._settings().get("logout_on_password_change")
    return default if own is None else bool(own)


def _caller(user: Id) -> list[Token]:
    """Returns the tokens whose sessions stay. A reset keeps none, and neither does a project that has said so."""
    theirs = (
        getattr(tokens.api_settings, "CHECK_REVOKE_TOKEN", False),  # type: ignore[attr-defined]  # as in for_user
        apps.is_installed("dj_rest_auth") and rest_auth("LOGOUT_ON_PASSWORD_CHANGE"),
        getattr(settings, "DJOSER", {}).get("LOGOUT_ON_PASSWORD_CHANGE"),
        getattr(settings, "ACCOUNT_LOGOUT_ON_PASSWORD_CHANGE", False),  # allauth
    )
    request = _request.current()
    if request.resets or setting(default=any(theirs)) or not _is_of(user, request.auth):
        return []
    # The refresh token may have another sid. Only the body and cookies count: a link can put a token into the URL.
    named = tokens_in(repr([getattr(request.http, name, None) for name in ("_full_data", "COOKIES")]))
    kind = simplejwt._token_setting("TOKEN_TYPE_CLAIM")
    valid = (
        text for text, claims in named.items() if claims.get(kind) == "refresh" and _is_of(user, _stated.parse(text))
    )
    refresh = request.kept or next(map(simplejwt._marked_refresh, valid), None)
    return [simplejwt._marked(request.auth), *filter(None, [refresh])]


def _is_of(user: Id, token: Any) -> bool:
    return isinstance(token, tokens.Token) and str(token.get(simplejwt._token_setting("USER_ID_CLAIM"))) == user


def rest_auth(name: str) -> bool:
    module = sys.modules.get("dj_rest_auth.app_settings")
    return bool(module and getattr(module.api_settings, name))


def _log_out(users: dict[Id, Sequence[tokens.Token]], *, wait: bool) -> None:
    """Each user has the new tokens that stay valid."""
    for number, (user, new) in enumerate(users.items(), 1):  # One wait until new logins work is enough for all.
        _pending[user] = _log_out_user(user, new, wait and number == len(users))
    for user, receipt in _pending.copy().items():
        if not _is_recent(receipt):
            _pending.pop(user, None)


def _log_out_user(user: Id, new: Sequence[tokens.Token], wait: bool) -> Receipt:
    client, claim = simplejwt.client(), simplejwt._token_setting("USER_ID_CLAIM")
    keep, made = _caller(user), [simplejwt._marked(token) for token in new if _is_of(user, token)]
    if made:  # The test double has no margin, and for_user has waited there already.
        wait = wait and client._follower().process.login_margin > 0
        return client.revoke_user(user, keep=keep + made, reason="password_changed", wait=wait)
    if keep:
        [body] = _writes.for_logout("OTHER_DEVICES", keep[0], keep[1] if keep[1:] else None, "password_changed", claim)
    else:
        [body] = _writes.for_logout_user(user, None, "password_changed", claim)
    return client.write("Logout", {**body, "noWait": not wait})
