"""The fixtures. They have a module of their own, because the rest of revokd.testing works without pytest."""

from collections.abc import Iterator

import pytest

from ._fake import FakeNode


@pytest.fixture(scope="session", autouse=True)
def _revokd_between_tests() -> Iterator[None]:
    """Serves fixtures of a wider scope, such as an application that calls ready at its startup."""
    with FakeNode():
        yield


@pytest.fixture(autouse=True)
def revokd_node() -> Iterator[FakeNode]:
    """An empty in-memory node, which every client of revokd uses during the test."""
    with FakeNode() as node:
        yield node
