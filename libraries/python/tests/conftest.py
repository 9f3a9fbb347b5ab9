import pytest
from rig import Node


@pytest.fixture
def node(tmp_path):
    with Node(tmp_path) as started:
        yield started
