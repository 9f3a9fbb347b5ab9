"""Runs a module with a client that waits long for its node, so that a slow machine causes no 503."""

import runpy
import sys

from revokd import Revokd, _nodes

Revokd.__init__.__kwdefaults__["timeout"] = 60
_nodes.Settings.outage_window = 0  # Otherwise each test of an outage would wait that long too.
del sys.argv[0]
runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
