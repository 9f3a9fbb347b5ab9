"""For manage.py test: TEST_RUNNER = "revokd.testing.django.Runner" gives each test a node as self.revokd_node."""

import contextlib
import unittest
from collections.abc import Iterator
from typing import Any
from unittest import mock

from django.conf import settings
from django.test.runner import DiscoverRunner, ParallelTestSuite, RemoteTestRunner

from ._fake import FakeNode
from ._unittest import FakeNodeMixin, run_with

__all__ = ["Runner"]

_run = unittest.TestCase.run


def _node() -> FakeNode:
    return FakeNode(no_issuer=getattr(settings, "REVOKD_TEST_NO_ISSUER", False))


def _run_with_node(test: unittest.TestCase, result: Any = None) -> Any:
    if isinstance(test, FakeNodeMixin):  # It has its own, perhaps with settings.
        return _run(test, result)
    return run_with(_node(), test, lambda result: _run(test, result), result)


@contextlib.contextmanager
def _nodes() -> Iterator[None]:
    """The outer node serves setUpClass and setUpTestData."""
    with _node(), mock.patch.object(unittest.TestCase, "run", _run_with_node):
        yield


class _Worker(RemoteTestRunner):  # type: ignore[misc]  # Django has no types
    """A worker of --parallel inherits nothing where processes are spawned."""

    def run(self, test: Any) -> Any:
        with _nodes():
            return super().run(test)


class _ParallelSuite(ParallelTestSuite):  # type: ignore[misc]
    runner_class = _Worker


class Runner(DiscoverRunner):  # type: ignore[misc]
    """Django's test runner, with an empty FakeNode for each test. REVOKD_TEST_NO_ISSUER sets its no_issuer."""

    parallel_test_suite = _ParallelSuite

    def run_suite(self, suite: Any, **kwargs: Any) -> Any:
        with _nodes():
            return super().run_suite(suite, **kwargs)
