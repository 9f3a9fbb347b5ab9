"""The warning for an application that has added revokd and checks no token. It comes once for all clients."""

from ._results import log

_due = True


def note_check() -> None:
    global _due
    _due = False


def note_logout() -> None:
    global _due
    if _due:
        _due = False
        log.warning(
            "this process logs tokens out but has never checked one: unless another process checks them, "
            "they stay usable. Test it with revokd doctor --url"
        )
