"""Which writes of the ORM change a password. A login, an upgraded hash and the creation of a user do not."""

import contextlib
import inspect
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any

from django.contrib import auth
from django.contrib.auth.backends import BaseBackend
from django.contrib.auth.base_user import AbstractBaseUser
from django.contrib.auth.hashers import check_password, get_hasher, identify_hasher
from django.contrib.auth.tokens import PasswordResetTokenGenerator
from django.core.exceptions import PermissionDenied
from django.db import router, transaction
from django.db.models import QuerySet, signals
from django.utils.module_loading import import_string
from django.views.decorators.debug import sensitive_variables
from rest_framework.request import Request

from .. import simplejwt
from . import _passwords, _request
from ._wrap import wrap, wrap_login

_Method = Callable[..., Any]

# While check_password runs: its user, the password, and the hash that it verifies.
_checked: ContextVar[Any] = ContextVar("revokd_checked", default=(None, None, None))
_authenticating = ContextVar("revokd_authenticating", default=False)  # in a backend or an authentication class


def install() -> None:
    signals.pre_save.connect(_before_save)  # without a sender, which would miss proxy and child models
    signals.post_save.connect(_after_save)
    wrap(QuerySet, "update", _update)  # It sends no signal, and serves bulk_update too.
    wrap(QuerySet, "bulk_create", _bulk_create)
    wrap(PasswordResetTokenGenerator, "check_token", _check_token)
    wrap(auth, "load_backend", _load_backend)  # The project's classes must not be imported at the start.
    BaseBackend.__new__ = _new_backend  # A view may call a backend that no setting names.
    wrap(Request, "_authenticate", _authenticate)
    if issubclass(model := auth.get_user_model(), AbstractBaseUser):
        wrap(model, "from_db", _from_db)
        wrap(model, "refresh_from_db", _refresh_from_db)
        wrap_login(model, "check_password", _check)
        wrap_login(model, "acheck_password", _check_async)


@contextlib.contextmanager
def _having(variable: ContextVar[Any], value: object) -> Iterator[None]:
    earlier = variable.set(value)
    try:
        yield
    finally:
        variable.reset(earlier)


def _check_token(original: _Method, /, *args: Any, **kwargs: Any) -> Any:
    _request.current().resets = True
    return original(*args, **kwargs)


def _load_backend(original: _Method, path: str) -> Any:
    wrap_login(import_string(path), "authenticate", _authenticate)
    return original(path)


def _new_backend(kind: Any, /, *args: Any, **kwargs: Any) -> object:
    wrap_login(kind, "authenticate", _authenticate)
    new = super(BaseBackend, kind).__new__
    return new(kind) if new is object.__new__ else new(kind, *args, **kwargs)


@_having(_authenticating, True)
def _authenticate(original: _Method, /, *args: Any, **kwargs: Any) -> Any:
    return original(*args, **kwargs)


def _checking(user: Any, password: Any, *_: object) -> contextlib.AbstractContextManager[None]:
    _request.current().logging_in.setdefault(user.pk, True)
    return _having(_checked, (user, password, user.password))


def _check(original: _Method, user: Any, /, *args: Any, **kwargs: Any) -> Any:
    with _checking(user, *args, *kwargs.values()):
        return original(user, *args, **kwargs)


@sensitive_variables()  # type: ignore[untyped-decorator]  # Django has no types
async def _check_async(original: _Method, user: Any, /, *args: Any, **kwargs: Any) -> Any:
    with _checking(user, *args, *kwargs.values()):
        return await original(user, *args, **kwargs)


def _from_db(original: _Method, /, *args: Any, **kwargs: Any) -> Any:
    user = original(*args, **kwargs)
    user._state.revokd_loaded = vars(user).get("password")  # A project that shows vars(user) leaves out _state.
    return user


def _refresh_from_db(original: _Method, user: Any, /, *args: Any, **kwargs: Any) -> None:
    earlier = vars(user).get("password")
    original(user, *args, **kwargs)
    if vars(user).get("password") != earlier:
        user._state.revokd_loaded = user.password


def _watched(model: type) -> bool:
    is_user = issubclass(model, AbstractBaseUser) and issubclass(model, auth.get_user_model())
    return is_user and _passwords.setting(default=True)


def _before_save(sender: type, instance: Any, raw: bool, using: str, update_fields: Any, **_: object) -> None:
    if raw or not _watched(sender):
        return
    state = instance._state
    _note_if_inserted(instance)  # A receiver of the project's may save again before _after_save has run.
    if update_fields and "password" not in update_fields:
        return

    key = instance.pk or getattr(instance, auth.get_user_model()._meta.pk.attname)  # A child of an old user may be new.
    stored = _stored([key], using).values()
    state.revokd_inserts = not stored and key not in _request.current().new_users
    for old in stored:
        if not update_fields and state.db in (using, router.db_for_read(sender)) and _is_stale(old, instance):
            instance.password = old.password
    state.revokd_changed = [simplejwt._id_of(old) for old in stored if _is_change(old, instance)]
    _passwords.before_commit(state.revokd_changed)


def _after_save(sender: type, instance: Any, created: bool, using: str, **_: object) -> None:
    if not _watched(sender):
        return
    _note_if_inserted(instance)
    changed, password = vars(instance._state).pop("revokd_changed", []), vars(instance).get("password")
    if password != _loaded(instance):  # A password that the project has set may be saved again, as after a rollback.
        by_login = not changed and (_checked.get()[0] is instance or _authenticating.get())
        instance._state.revokd_loaded = password if created or by_login else None
    _passwords.after_commit(changed, using)


def _note_if_inserted(user: Any) -> None:
    if vars(user._state).pop("revokd_inserts", False) and not user._state.adding:
        _request.current().new_users.add(user.pk)
        _passwords.created[str(user.pk)] = user


def _update(original: _Method, users: Any, /, **values: Any) -> Any:
    if "password" not in values or not _watched(users.model):
        return original(users, **values)
    return _comparing(users, lambda: original(users, **values))


def _bulk_create(original: _Method, users: Any, *args: Any, **kwargs: Any) -> Any:
    if not _watched(users.model):
        return original(users, *args, **kwargs)
    given = inspect.signature(original).bind(users, *args, **kwargs).arguments
    if "password" in (given.get("update_fields") or ()):  # An upsert can hit any user.
        return _comparing(users.model._base_manager.using(users._db), lambda: original(users, *args, **kwargs))
    rows = original(users, *args, **kwargs)
    if not (given.get("ignore_conflicts") or given.get("update_conflicts")):
        _passwords.created.update({str(user.pk): user for user in rows})
    return rows


def _comparing(users: Any, write: Callable[[], Any]) -> Any:
    """The new value may be an expression, so only the result tells whose password has changed."""
    database = users._db or router.db_for_write(users.model)
    with transaction.atomic(database):
        keys = list(users.using(database).values_list("pk", flat=True))
        before = _stored(keys, database)
        result = write()
        after = _stored(keys, database)
        changed = [simplejwt._id_of(old) for key, old in before.items() if _is_change(old, after.get(key, old))]
        _passwords.before_commit(changed)
        _passwords.after_commit(changed, database)
    return result


def _stored(keys: list[Any], database: str) -> dict[Any, Any]:
    """Leaves out the users whom this request has created: a registration often sets the password in a second step."""
    older = set(keys) - _request.current().new_users - {None}
    return dict(auth.get_user_model()._base_manager.using(database).in_bulk(older))


def _is_stale(old: Any, new: Any) -> bool:
    """Reports whether an instance would only write back the hash that it has loaded, in or beside a login.

    The stored hash may be the login's upgrade, or a change that the save would undo. Keeping it is right for both.
    """
    if not (new.password and new.has_usable_password()) or not _loaded(new) == new.password != old.password:
        return False
    return _request.current().logging_in.get(old.pk, _is_outdated(new.password))


def _loaded(user: Any) -> Any:
    return getattr(user._state, "revokd_loaded", None)


def _is_outdated(encoded: str) -> bool:
    try:
        preferred = get_hasher()
        return bool(identify_hasher(encoded or "").algorithm != preferred.algorithm or preferred.must_update(encoded))
    except ValueError:
        return True


def _is_hash(encoded: str) -> bool:
    try:
        return bool(identify_hasher(encoded or ""))
    except ValueError:
        return False


def _is_change(old: Any, new: Any) -> bool:
    """Single sign-on may set another unusable password at each login."""
    if old.password == new.password or not (old.has_usable_password() or new.has_usable_password()):
        return False
    if _is_upgrade(old, new) or _is_login(old, new):
        _request.current().logging_in.setdefault(old.pk, True)
        return False
    _request.current().logging_in[old.pk] = False  # This request may undo its own change.
    return not _is_first(old, new)


def _is_same(old: Any, new: Any) -> bool:
    """It takes as long as a login."""
    return bool(getattr(new, "_password", None) and check_password(new._password, old.password))


def _is_first(old: Any, new: Any) -> bool:
    """If a new user has a hash already, another process may have logged that user in."""
    creator = _passwords.created.get(str(old.pk))
    if creator is new:
        return not _is_hash(old.password) or _is_same(old, new)
    return creator is not None and not old.password


def _is_marked(old: Any, new: Any) -> bool:
    """Django marks the upgrade of a hash by clearing _password before the save."""
    return vars(new).get("_password", "") is None and new.has_usable_password() and _is_outdated(old.password)


def _is_upgrade(old: Any, new: Any) -> bool:
    """The model's own check_password may convert a hash that Django does not know, or let another password in."""
    user, password, verified = _checked.get()
    if not (_watched(type(user)) and user.pk == old.pk and user._password in (None, password)):
        return False
    if _loaded(user) == verified != old.password and not check_password(password, old.password):
        raise PermissionDenied("the password has just changed")  # The upgrade would bring the former one back.
    legacy = old.password and old.has_usable_password() and not _is_hash(old.password)
    return bool(
        new.has_usable_password() and (legacy or _is_marked(old, user) or check_password(password, old.password))
    )


def _is_login(old: Any, new: Any) -> bool:
    """A login may store the same password again, as with LDAP. A change or reset to the same one still logs out."""
    if _authenticating.get():
        return _is_marked(old, new) or _is_same(old, new)
    request = _request.current()
    anonymous = request.running and request.auth is None and not request.resets
    if not anonymous or _passwords.setting(default=False) or not _is_same(old, new):
        return False
    _passwords.unless_logged_in(simplejwt._id_of(old))  # It may be the project's own reset.
    return True
