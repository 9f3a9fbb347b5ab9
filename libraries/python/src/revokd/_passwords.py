"""A password is saved between two logouts.

The first keeps old sessions from outliving the old password. The second comes after Process.login_margin, and ends the
logins in between. It also follows a save that has failed, because the password may be stored all the same, and only
that logout waits until new logins work.
"""

import contextlib
import inspect
from collections.abc import Awaitable, Callable

from ._results import Receipt, RevokdError
from ._writes import Body

Save = Callable[[], object]

_ASYNCHRONOUS = "save: a blocking call cannot await it: use the method of the same name in aio"


def change(write: Callable[..., Receipt], bodies: list[Body], save: Save) -> Receipt:
    _require_function(save)
    if inspect.iscoroutinefunction(save):
        raise TypeError(_ASYNCHRONOUS)

    write("Logout", _without_wait(bodies))
    try:
        if inspect.isawaitable(result := save()):
            if inspect.iscoroutine(result):
                result.close()  # or Python would also warn that it was never awaited
            raise TypeError(_ASYNCHRONOUS)
    except BaseException:
        with contextlib.suppress(RevokdError):  # The write has logged it.
            write("Logout", bodies, after_save=True)
        raise
    return write("Logout", bodies, after_save=True)


async def change_async(write: Callable[..., Awaitable[Receipt]], bodies: list[Body], save: Save) -> Receipt:
    _require_function(save)

    await write("Logout", _without_wait(bodies))
    try:
        if inspect.isawaitable(result := save()):
            await result
    except BaseException:
        with contextlib.suppress(RevokdError):
            await write("Logout", bodies, after_save=True)
        raise
    return await write("Logout", bodies, after_save=True)


def _without_wait(bodies: list[Body]) -> list[Body]:
    return [{**body, "noWait": True} for body in bodies]


def _require_function(save: object) -> None:
    if not callable(save):
        raise TypeError(f"save: want a function that saves the password, not {type(save).__name__}")
