"""A password change logs the user out, except on the device that makes it.

The first logout comes before the commit, so that no password changes while old tokens stay valid. The second comes
after it, for logins with the old password in between. The user waits for the next second only once.
"""

import functools
import inspect
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from typing import Any

from django.apps import apps
from django.conf import settings
from django.contrib.auth import get_user_model
from django.contrib.auth.base_user import AbstractBaseUser
from django.contrib.auth.hashers import check_password
from django.contrib.auth.tokens import PasswordResetTokenGenerator
from django.db import router, transaction
from django.db.models import QuerySet, signals
from rest_framework_simplejwt import tokens

from .. import _writes, simplejwt
from .._client import Token
from .._logins import tokens_in
from .._results import Receipt
from .._threads import run
from .._writes import Id
from . import _request, _stated
from ._wrap import wrap

_pending: dict[Id, Receipt] = {}  # each user's latest logout, until new logins work


def install() -> None:
    signals.pre_save.connect(_before_save)  # without a sender, which would miss proxy and child models
    signals.post_save.connect(_after_save)
    wrap(QuerySet, "update", _update)  # It sends no signal, and serves bulk_update too.
    wrap(QuerySet, "bulk_create", _bulk_create)
    wrap(PasswordResetTokenGenerator, "check_token", _check_token)


def wait_for_new_logins(user: Any) -> None:
    """Before the commit or after a rollback, only the first logout has run. It would end a token of its second."""
    receipt = _pending.get(str(getattr(user, simplejwt._token_setting("USER_ID_FIELD"), "")))
    if receipt and _is_recent(receipt):
        run(_writes.wait_until_usable(simplejwt.client()._follower().process.threads, receipt))


def _is_recent(receipt: Receipt) -> bool:
    """A time far ahead is that of an earlier test, which had its own clock."""
    return receipt.usable_after is not None and 0 <= receipt.usable_after.timestamp() - time.time() < 10


def _setting(*, default: bool) -> bool:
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
    if request.resets or _setting(default=any(theirs)) or not _is_of(user, request.auth):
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


def _watched(model: type) -> bool:
    return issubclass(model, AbstractBaseUser) and issubclass(model, get_user_model()) and _setting(default=True)


def _check_token(original: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    _request.current().resets = True
    return original(*args, **kwargs)


def _before_save(sender: type, instance: Any, raw: bool, using: str, update_fields: Any, **_: object) -> None:
    if raw or not _watched(sender):
        return
    # Django marks the upgrade of a hash by clearing _password before the save. Any save clears it afterwards.
    cleared = vars(instance).get("_password", "") is None and not vars(instance).get("_revokd_saved")
    instance._revokd_saved = "_password" in vars(instance)
    upgrade = cleared and update_fields == {"password"} and instance.has_usable_password()
    instance._revokd_changed = []
    if upgrade or (update_fields and "password" not in update_fields):
        return

    stored = _stored([instance.pk], using).values()
    changed = [user for user in stored if _differs(user, instance) and not _is_login(user, instance)]
    instance._revokd_changed = [*map(simplejwt._id_of, changed)]
    _log_out(instance._revokd_changed, wait=False)


def _is_login(old: Any, new: Any) -> bool:
    """A login may store the same password again, as with LDAP. A change or reset to the same one still logs out."""
    request, password = _request.current(), getattr(new, "_password", None)
    in_backend = any(
        frame.f_code.co_name == "authenticate" for frame, _ in traceback.walk_stack(inspect.currentframe())
    )
    anonymous = request.running and request.auth is None and not request.resets
    possible = in_backend or (anonymous and not _setting(default=False))
    if not (possible and password and check_password(password, old.password)):  # last, because a hash is slow
        return False
    if not in_backend:  # It may be the project's own reset.
        user = simplejwt._id_of(old)
        request.afterwards[f"password {user}"] = functools.partial(_log_out_unless_logged_in, user, request)
    return True


def _log_out_unless_logged_in(user: Id, request: _request.State) -> None:
    if not any(_is_of(user, token) for token in request.logins):
        _log_out([user], wait=True)


def _after_save(sender: type, instance: Any, created: bool, using: str, **_: object) -> None:
    if not _watched(sender):
        return
    if created and instance._meta.concrete_model is get_user_model():  # A child row may be new for an old user.
        _request.current().new_users.add(instance.pk)
        instance._revokd_unset = None if instance.has_usable_password() else instance.password
    _log_out_on_commit(vars(instance).pop("_revokd_changed", []), using)


def _update(original: Callable[..., Any], users: Any, /, **values: Any) -> Any:
    if "password" not in values or not _watched(users.model):
        return original(users, **values)
    return _comparing(users, lambda: original(users, **values))


def _bulk_create(original: Callable[..., Any], users: Any, *args: Any, **kwargs: Any) -> Any:
    if _watched(users.model):
        fields = inspect.signature(original).bind(users, *args, **kwargs).arguments.get("update_fields")
        if "password" in (fields or ()):  # An upsert can hit any user.
            return _comparing(users.model._base_manager.using(users._db), lambda: original(users, *args, **kwargs))
    return original(users, *args, **kwargs)


def _comparing(users: Any, write: Callable[[], Any]) -> Any:
    """The new value may be an expression, so only the result tells whose password has changed."""
    database = users._db or router.db_for_write(users.model)
    with transaction.atomic(database):
        keys = list(users.using(database).values_list("pk", flat=True))
        before = _stored(keys, database)
        result = write()
        after = _stored(keys, database)
        changed = [simplejwt._id_of(user) for key, user in before.items() if _differs(user, after.get(key, user))]
        _log_out(changed, wait=False)
        _log_out_on_commit(changed, database)
    return result


def _stored(keys: list[Any], database: str) -> dict[Any, Any]:
    """Leaves out the users whom this request has created: a registration often sets the password in a second step."""
    older = set(keys) - _request.current().new_users - {None}
    return dict(get_user_model()._base_manager.using(database).in_bulk(older))


def _differs(old: Any, new: Any) -> bool:
    """A new user's first password is no change. Single sign-on may set another unusable password at each login."""
    if (not old.password and not old.last_login) or old.password == getattr(new, "_revokd_unset", None):
        return False
    return bool(old.password != new.password and (old.has_usable_password() or new.has_usable_password()))


def _log_out_on_commit(users: list[Id], database: str) -> None:
    if not users:
        return
    if not transaction.get_connection(database).in_atomic_block:  # on_commit would raise with AUTOCOMMIT off.
        _log_out(users, wait=True)
        return
    # With ATOMIC_REQUESTS, a view that answers the change with new tokens makes them before the commit.
    made = _request.current().logins
    earlier = len(made)
    transaction.on_commit(lambda: _log_out(users, made[earlier:], wait=True), database)


def _log_out(users: list[Id], new: Sequence[tokens.Token] = (), *, wait: bool) -> None:
    for user in users:  # One wait until new logins work is enough for all.
        _pending[user] = _log_out_user(user, new, wait and user == users[-1])
    for user, receipt in _pending.copy().items():
        if not _is_recent(receipt):
            _pending.pop(user, None)


def _log_out_user(user: Id, new: Sequence[tokens.Token], wait: bool) -> Receipt:
    claim = simplejwt._token_setting("USER_ID_CLAIM")
    keep, made = _caller(user), [simplejwt._marked(token) for token in new if _is_of(user, token)]
    if made:  # for_user has waited, and nobody needs to log in.
        return simplejwt.client().revoke_user(user, keep=keep + made, reason="password_changed")
    if keep:
        [body] = _writes.for_logout("OTHER_DEVICES", keep[0], keep[1] if keep[1:] else None, "password_changed", claim)
    else:
        [body] = _writes.for_logout_user(user, None, "password_changed", claim)
    return simplejwt.client().write("Logout", {**body, "noWait": not wait})
