"""The fixtures. They have a module of their own, because the rest of revokd.testing works without pytest."""

from collections.abc import Iterator

import pytest

from ._fake import FakeNode


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("revokd_no_issuer", "revokd's test double is a node with --no-issuer", "bool", False)


@pytest.fixture(scope="session", autouse=True)
def _revokd_between_tests(pytestconfig: pytest.Config) -> Iterator[None]:
    """Serves fixtures of a wider scope, such as an application that calls ready at its startup."""
    with FakeNode(no_issuer=pytestconfig.getini("revokd_no_issuer")):
        yield


@pytest.fixture(autouse=True)
def revokd_node(pytestconfig: pytest.Config) -> Iterator[FakeNode]:
    """An empty in-memory node, which every client of revokd uses during the test."""
    with FakeNode(no_issuer=pytestconfig.getini("revokd_no_issuer")) as node:
        yield node
