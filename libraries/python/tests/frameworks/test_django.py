"""The app revokd.django, with the real dj-rest-auth. The tests are in project/suite.py."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from rig import SECRET

PROJECT = Path(__file__).parent / "project"


def run_suite(*flags, **environment):
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("REVOKD_")}
    command = [sys.executable, "-m", "django", "test", "suite", "--settings", "settings", *flags]
    environment = {**inherited, "JWT_SECRET": SECRET, **environment}
    done = subprocess.run(command, cwd=PROJECT, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search(r"^Ran [1-9]", done.stderr, re.MULTILINE)


@pytest.mark.parametrize("environment", [{}, {"BLACKLIST": "1"}], ids=["alone", "token_blacklist"])
def test_with_a_real_node(node, environment):
    run_suite(REVOKD_URL=node.url, **environment)


@pytest.mark.parametrize("flags", [[], ["--parallel", "2"]], ids=["serial", "parallel"])
def test_without_a_node(flags):
    run_suite(*flags)
