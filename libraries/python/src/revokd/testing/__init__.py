"""Tests without a node. Production code must not import this package.

With pytest, put this line into conftest.py. The fixture revokd_node is then the FakeNode of each test::

    pytest_plugins = ["revokd.testing"]

With unittest, use FakeNodeMixin. With Django's own test command, use revokd.testing.django.Runner.

PYTEST_DONT_REWRITE keeps pytest from warning if conftest.py also imports this package.
"""

from ._claims import NotImitated
from ._fake import FakeNode
from ._unittest import FakeNodeMixin

__all__ = ["FakeNode", "FakeNodeMixin", "NotImitated"]

pytest_plugins = ["revokd.testing._pytest"]
