"""The app revokd.django, with the real dj-rest-auth. The tests are in project/."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from rig import SECRET

PROJECT = Path(__file__).parent / "project"


def run_suite(*arguments, **environment):
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("REVOKD_")}
    command = [sys.executable, "-m", "django", "test", "suite", *arguments, "--settings", "settings"]
    environment = {**inherited, "JWT_SECRET": SECRET, **environment}
    done = subprocess.run(command, cwd=PROJECT, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search(r"^Ran [1-9]", done.stderr, re.MULTILINE)


def test_with_a_real_node(node):
    run_suite(REVOKD_URL=node.url)


def test_with_a_real_node_and_token_blacklist(node):
    run_suite("verifiers", "blacklist", REVOKD_URL=node.url, BLACKLIST="1")


@pytest.mark.parametrize("flags", [[], ["--parallel", "2"]], ids=["serial", "parallel"])
def test_without_a_node(flags):
    run_suite("passwords", *flags)
