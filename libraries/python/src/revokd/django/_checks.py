"""System checks: the ways to authenticate that revokd does not cover."""

import functools
import inspect
import sys
from collections.abc import Iterable, Iterator
from types import FunctionType, MethodType, ModuleType
from typing import Any

from django.apps import apps
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.handlers.asgi import ASGIHandler
from django.core.handlers.wsgi import WSGIHandler
from django.urls import get_resolver
from django.utils.module_loading import import_string
from rest_framework.authentication import BasicAuthentication, RemoteUserAuthentication, SessionAuthentication
from rest_framework.settings import api_settings as rest_settings
from rest_framework_simplejwt import settings as jwt_settings
from rest_framework_simplejwt import tokens

from .. import _url, simplejwt
from ._passwords import rest_auth

_JWT_LIBRARIES = {"jwt", "jose", "joserfc", "authlib", "jwcrypto"}
_IMPORTED = (ModuleType, FunctionType, MethodType)
_JWT_APPS = ("ninja_jwt", "graphql_jwt", "rest_framework_jwt")
# The modules whose authenticators parse tokens with SimpleJWT's classes, or take no token.
_COVERED = {"rest_framework_simplejwt.authentication", "dj_rest_auth.jwt_auth", "django.contrib.auth.backends"}
_TOKENLESS = (BasicAuthentication, RemoteUserAuthentication, SessionAuthentication)


def coverage(**_: object) -> list[Any]:
    routed = set(_views(get_resolver().url_patterns)) if getattr(settings, "ROOT_URLCONF", None) else set()
    classes = {view for view, _ in routed}
    authenticators = {*rest_settings.DEFAULT_AUTHENTICATION_CLASSES, *(one for _, its in routed for one in its)}
    return sorted([*_uncovered(authenticators), *_logouts(classes), *_sessions(authenticators)], key=str)


def before_request(sender: object, **_: object) -> None:
    """Servers such as gunicorn run no system checks."""
    if inspect.isclass(sender) and issubclass(sender, WSGIHandler | ASGIHandler):
        _raise_errors()


@functools.cache  # It remembers only a success.
def _raise_errors() -> None:
    if errors := [str(one) for one in coverage() if one.is_serious() and not one.is_silenced()]:
        raise ImproperlyConfigured("\n".join(errors))


def url(**_: object) -> list[Any]:
    arguments = simplejwt._settings()
    try:
        _url.find(arguments.get("url"), arguments.get("url_file"))
    except ValueError as error:
        return [checks.Warning(f"revokd has no usable URL, so every token is rejected: {error}", id="revokd.W005")]
    return []


def _views(patterns: Iterable[Any]) -> Iterator[tuple[type, tuple[Any, ...]]]:
    """Yields the views of REST framework, with their authentication classes."""
    for pattern in patterns:
        if hasattr(pattern, "url_patterns"):
            yield from _views(pattern.url_patterns)
        elif inspect.isclass(view := getattr(getattr(pattern, "callback", None), "cls", None)):
            default = getattr(view, "authentication_classes", ())
            named = getattr(pattern.callback, "initkwargs", {}).get("authentication_classes", default)
            yield view, tuple(named) if isinstance(named, list | tuple) else ()


def _uncovered(authenticators: set[Any]) -> Iterator[Any]:
    backends = map(import_string, settings.AUTHENTICATION_BACKENDS)
    token_classes: Any = jwt_settings.api_settings.AUTH_TOKEN_CLASSES
    names = {_name(one) for one in (*authenticators, *backends) if not _is_covered(one)}
    names |= {_name(one) for one in token_classes if not (inspect.isclass(one) and issubclass(one, tokens.Token))}
    names |= {_name(one) for one in map(import_string, settings.MIDDLEWARE) if _imports_jwt_library(one)}
    names |= set(filter(apps.is_installed, _JWT_APPS))
    for name in names:
        text = "This is not known to verify tokens with SimpleJWT's token classes, so it may accept revoked ones."
        hint = "Parse with them, or call revokd.simplejwt.client().allow(token). If it does, silence this check."
        yield checks.Warning(text, hint, name, "revokd.W001")


def _is_covered(authenticator: Any) -> bool:
    """A subclass is covered unless it replaces a method that verifies."""
    authenticate = getattr(authenticator, "authenticate", None)
    if any(authenticate is one.authenticate for one in _TOKENLESS):
        return True
    methods = authenticate, getattr(authenticator, "get_validated_token", authenticate)
    return all(getattr(method, "__module__", None) in _COVERED for method in methods)


def _imports_jwt_library(middleware: Any) -> bool:
    """Nothing says which middleware authenticates. isinstance would evaluate Django's lazy objects."""
    modules = filter(None, map(inspect.getmodule, getattr(middleware, "__mro__", [middleware])))
    values = [one for module in modules for one in vars(module).values() if type(one) in _IMPORTED]
    return any(getattr(inspect.getmodule(one), "__name__", "").partition(".")[0] in _JWT_LIBRARIES for one in values)


def _logouts(classes: set[type]) -> Iterator[Any]:
    logout_view = getattr(sys.modules.get("dj_rest_auth.views"), "LogoutView", None)
    for view in classes:
        if logout_view is None or not issubclass(view, logout_view) or not rest_auth("USE_JWT"):
            continue
        if not hasattr(logout_view.logout, "revokd"):
            hint = 'Add "dj_rest_auth" to INSTALLED_APPS.'
        elif not all(_reaches_logout(getattr(view, name)) for name in ("post", "logout")):
            hint = "Call super().logout(request), or revokd.simplejwt.end_session(request, refresh). "
            hint += "If a function of yours does, silence this check."
        else:
            continue
        yield checks.Error("This logout does not revoke the access token.", hint, _name(view), "revokd.E001")


def _reaches_logout(method: Any) -> bool:
    names = getattr(getattr(inspect.unwrap(method), "__code__", None), "co_names", ())
    return hasattr(method, "revokd") or any(
        name.startswith("logout") or name in ("post", "end_session", "blacklist") for name in names
    )


def _sessions(authenticators: set[Any]) -> Iterator[Any]:
    accepted = any(inspect.isclass(one) and issubclass(one, SessionAuthentication) for one in authenticators)
    if accepted and rest_auth("USE_JWT") and rest_auth("SESSION_LOGIN"):
        text = "The login of dj-rest-auth also starts a Django session, which the API accepts and revokd cannot end."
        yield checks.Error(text, hint='Set REST_AUTH["SESSION_LOGIN"] = False.', id="revokd.E002")


def _name(thing: Any) -> str:
    return f"{getattr(thing, '__module__', '')}.{getattr(thing, '__qualname__', thing)}"
