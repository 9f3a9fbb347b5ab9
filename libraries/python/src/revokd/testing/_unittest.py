"""A node for each test of unittest."""

from collections.abc import Callable
from typing import Any

from ._fake import FakeNode


class FakeNodeMixin:
    """Gives each test an empty node as self.revokd_node. It goes before TestCase in the list of base classes."""

    revokd_node: FakeNode
    revokd_no_issuer = False
    """Whether the node is one with --no-issuer."""

    @classmethod
    def make_revokd_node(cls) -> FakeNode:
        """Override this to pass other settings."""
        return FakeNode(no_issuer=cls.revokd_no_issuer)

    @classmethod
    def setUpClass(cls) -> None:
        node = cls.make_revokd_node().__enter__()  # for Django's setUpTestData
        cls.addClassCleanup(node.__exit__)  # type: ignore[attr-defined]
        super().setUpClass()  # type: ignore[misc]

    def run(self, result: Any = None) -> Any:
        return run_with(self.make_revokd_node(), self, super().run, result)  # type: ignore[misc]


def run_with(node: FakeNode, test: Any, run: Callable[[Any], Any], result: Any) -> Any:
    with node:
        test.revokd_node = node
        try:
            return run(result)
        finally:
            del test.revokd_node  # Django pickles tests that run in parallel.
