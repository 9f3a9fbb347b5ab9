"""Changes methods in place, because other packages import the classes directly and ignore SimpleJWT's settings."""

import functools
import inspect
from collections.abc import Callable
from types import FunctionType
from typing import Any

from asgiref.sync import iscoroutinefunction, markcoroutinefunction
from django.views.decorators.debug import sensitive_variables


@functools.cache  # Tests that change INSTALLED_APPS make the app ready again.
def wrap(owner: object, name: str, wrapper: Callable[..., Any], *, sensitive: bool = False) -> None:
    """Replaces a method, also an inherited one, by a function that gets the original as its first argument."""
    original = getattr(owner, name)  # Without the method the start fails, because tokens would go unchecked.
    function, kind = getattr(original, "__func__", original), type(inspect.getattr_static(owner, name))

    @functools.wraps(function)
    def method(*args: Any, **kwargs: Any) -> Any:
        return wrapper(function, *args, **kwargs)

    if sensitive and not iscoroutinefunction(function):
        method = sensitive_variables()(method)
    if iscoroutinefunction(function):
        markcoroutinefunction(method)
    method.revokd = True  # type: ignore[attr-defined]  # for the system checks
    setattr(owner, name, kind(method) if kind in (classmethod, staticmethod) else method)


def wrap_login(owner: type, name: str, wrapper: Callable[..., Any]) -> None:
    """Wraps a method that takes a password, which Django's error reports must not show.

    It wraps each definition in the class and its bases, so that a test can still patch any of them.
    """
    for base in getattr(owner, "__mro__", ()):
        if isinstance(vars(base).get(name), FunctionType | classmethod | staticmethod):
            wrap(base, name, wrapper, sensitive=True)
