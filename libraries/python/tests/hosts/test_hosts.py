"""The library in real servers with two workers, and a node with TLS."""

import contextlib
import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from granter import serve
from rig import PATIENCE, Node, application, sign, until

from revokd import Revokd

GUNICORN = ["gunicorn", "hosted:wsgi", "--preload", "--workers=2", "--timeout=0", "--bind=127.0.0.1:{port}"]
UWSGI = ["uwsgi", "--module=hosted:wsgi", "--master", "--processes=2", "--http-socket=127.0.0.1:{port}", "--need-app"]
UWSGI += ["--die-on-term", "--disable-logging", f"--home={sys.prefix}"]
HOSTS = {
    "gunicorn-sync": GUNICORN,
    "gunicorn-threads": [*GUNICORN, "--threads=4"],
    "gunicorn-gevent": [*GUNICORN, "--worker-class=gevent"],
    "uwsgi": UWSGI,
    "uwsgi-threads": [*UWSGI, "--threads=4"],
    "uvicorn": ["uvicorn", "hosted:asgi", "--workers=2", "--port={port}", "--lifespan=off", "--no-access-log"],
}
HOSTS["uvicorn"].append(f"--timeout-worker-healthcheck={PATIENCE}")


granter = pytest.fixture(serve, name="granter")


@pytest.fixture
def node(tmp_path):
    with Node(tmp_path, tls=True) as started:
        yield started


@contextlib.contextmanager
def stopped(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        until(lambda: "\nState:\tT" in Path(f"/proc/{pid}/status").read_text())
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@pytest.mark.parametrize("host", HOSTS)
def test_every_worker_hears_of_a_revocation(host, node, tmp_path):
    token = sign()
    app = application(tmp_path, node.url, *HOSTS[host], path=Path(__file__).parent, TOKEN=token)
    with app, Revokd(node.url, timeout=60) as admin:

        def ask(token=token):
            return app.call("GET", "/", token).json()

        def without(pid, work):
            """Stops one worker, so that the other gets the requests."""
            with stopped(pid):
                return work()

        def remembers():
            answers = [ask() for _ in range(20)]
            assert {answer["verdict"] for answer in answers} == {"active"}
            assert answers[-1]["hits"] - answers[0]["hits"] > 10
            return answers[0]["pid"]

        def follows():
            """Reports whether the worker makes calls while no request comes."""
            before = ask()["calls"]
            time.sleep(2.2)
            return ask()["calls"] - before >= 2

        first = ask()["pid"]
        second = without(first, remembers)
        assert without(second, remembers) == first != second
        for pid in first, second:
            without(pid, lambda: until(follows, "the follower"))

        # Workers that shared a connection would get each other's verdicts.
        tokens = [sign(sub=("ann", "bob")[number % 2]) for number in range(200)]
        admin.block(user="bob")
        with ThreadPoolExecutor(16) as pool:
            assert [answer["verdict"] for answer in pool.map(ask, tokens)] == ["active", "revoked"] * 100

        admin.revoke(token)
        assert [without(pid, ask)["verdict"] for pid in (first, second)] == ["revoked"] * 2

        app.process.terminate()
        app.process.wait(PATIENCE)


STOPPED = {**HOSTS, "uwsgi-gevent": [*UWSGI, "--gevent=10", "--gevent-early-monkey-patch"]}


@pytest.mark.parametrize("host", STOPPED)
def test_every_worker_releases_its_lease_at_sigterm(host, granter, tmp_path):
    token = sign()
    with application(tmp_path, granter.url, *STOPPED[host], path=Path(__file__).parent, TOKEN=token) as app:
        until(lambda: app.call("GET", "/", token).json()["lease"] == "full")
        app.process.terminate()
        app.process.wait(PATIENCE)
        until(lambda: not granter.holders, "the releases")


@pytest.mark.parametrize("host", ["gunicorn-threads", "gunicorn-gevent", "uvicorn"])
def test_concurrent_logins_in_django_share_no_sid(host, node, tmp_path):
    command = [word.replace("hosted:", "django_login:") for word in HOSTS[host]]
    # Under gevent, a thread has only one event loop, so Django cannot run two asynchronous views at once.
    paths = ["/"] * 40 if "gevent" in host else ["/", "/async"] * 20
    with application(tmp_path, node.url, *command, path=Path(__file__).parent) as app, ThreadPoolExecutor(16) as pool:
        logins = list(pool.map(lambda path: app.call("GET", path).json(), paths))
    assert all(first == second for first, second in logins)
    assert len({first for first, _ in logins}) == len(paths)


def test_a_frozen_process_does_not_trust_its_memory(node):
    script = "import sys, revokd\nclient = revokd.Revokd(sys.argv[1], timeout=60)\n"
    script += "for line in sys.stdin: print(client.check(line.strip()).kind, flush=True)"
    pipe = subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", script, node.url], stdin=pipe, stdout=pipe, text=True) as process:

        def check(token):
            print(token, file=process.stdin, flush=True)
            return process.stdout.readline().strip()

        token = sign()
        assert check(token) == "active"
        with stopped(process.pid), Revokd(node.url, timeout=60) as admin:
            admin.revoke(token)
            node.kill()
            time.sleep(40)
        assert check(token) in ("unknown", "revoked")
