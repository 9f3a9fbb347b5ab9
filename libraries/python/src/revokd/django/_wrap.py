"""Changes methods in place, because other packages import the classes directly and ignore SimpleJWT's settings."""

import functools
import inspect
from collections.abc import Callable
from typing import Any

from asgiref.sync import iscoroutinefunction, markcoroutinefunction


@functools.cache  # Tests that change INSTALLED_APPS make the app ready again.
def wrap(owner: object, name: str, wrapper: Callable[..., Any]) -> None:
    """Replaces a method, also an inherited one, by a function that gets the original as its first argument."""
    original = getattr(owner, name)  # Without the method the start fails, because tokens would go unchecked.
    bound = hasattr(original, "__self__")  # a class method
    function = original.__func__ if bound else original

    @functools.wraps(function)
    def method(*args: Any, **kwargs: Any) -> Any:
        return wrapper(function, *args, **kwargs)

    if iscoroutinefunction(function):
        markcoroutinefunction(method)
    method.revokd = True  # type: ignore[attr-defined]  # for the system checks
    setattr(owner, name, classmethod(method) if bound else method)


def wrap_all(owner: type, name: str, wrapper: Callable[..., Any]) -> None:
    """Wraps each definition of a method in a class and its bases, so that a test can still patch any of them."""
    for base in getattr(owner, "__mro__", ()):
        if inspect.isfunction(vars(base).get(name)):
            wrap(base, name, wrapper)
