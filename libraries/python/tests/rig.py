"""Real nodes and real servers on loopback, for the tests and the benchmarks."""

import base64
import contextlib
import hmac
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import time
import uuid
from dataclasses import dataclass
from pathlib import Path

from revokd import Revokd

SECRET = "a secret for tests, which has more than 32 bytes"
EXAMPLES = Path(__file__).parent.parent / "examples"
PATIENCE = 120  # seconds after which a condition has failed, also on a slow machine


def until(condition, what="the condition"):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.02)
    return result


def sign(secret=SECRET, **claims):
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=").decode()

    now = int(time.time())
    claims = {"sub": "ann", "jti": uuid.uuid4().hex, "iat": now, "exp": now + 900, **claims}
    text = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "HS256", "typ": "JWT"}, claims))
    return text + "." + encode(hmac.digest(secret.encode(), text.encode(), "sha256"))


def free_port():
    """Returns a port below those that the system gives to connections, so that a node can get it back."""
    while True:
        port = 10000 + int.from_bytes(os.urandom(2), "big") % 20000
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port


@dataclass
class Answer:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self):
        assert self.status == 200, (self.status, self.body)
        return json.loads(self.body)


class Program:
    """A server with its own process group. Its output goes to that of the test."""

    def __init__(self, directory, port, command, output=None, **environment):
        self.directory, self.port, self.command, self.output = directory, port, [*map(str, command)], output
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("REVOKD_")}
        self.environment = {**inherited, **environment}
        self.process = None

    def start(self):
        self.process = subprocess.Popen(
            self.command,
            cwd=self.directory,
            env=self.environment,
            stdout=self.output,
            stderr=self.output,
            start_new_session=True,
        )
        try:
            until(self._started, f"the start of {self.command}")
        except BaseException:
            self.kill()
            raise
        return self

    def _started(self):
        assert self.process.poll() is None, f"{self.command} has ended"
        with contextlib.suppress(OSError):
            return self.ready()

    def ready(self):
        return self.call("GET", "/")

    def kill(self):
        if self.process:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
            self.process = None

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        self.kill()

    def open(self, method, path, token=None, body=None, headers=()):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE)
        headers = {"Content-Type": "application/json", "Connection": "close", **dict(headers)}
        if token:
            headers["Authorization"] = "Bearer " + token
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            return connection.getresponse()
        except BaseException:
            connection.close()
            raise

    def call(self, *args, **kwargs):
        with self.open(*args, **kwargs) as response:
            return Answer(response.status, response.headers, response.read())


class Node(Program):
    def __init__(self, directory, output=None, tls=False, user_claim=None, secret=SECRET, port=None):
        port, program = port or free_port(), Path(os.environ["REVOKD_BIN"]).absolute()
        (directory / "secret.txt").write_text(secret or "")
        flags = ["--jwt-secret-file", "secret.txt"] if secret else ["--no-issuer"]
        self.url = f"http://127.0.0.1:{port}"
        if tls:
            setup = [program, "setup", "--node", "n1=127.0.0.1", *flags]
            subprocess.run(setup, cwd=directory, check=True, stdout=subprocess.DEVNULL)
            self.url = (directory / "cluster/app/revokd.url").read_text().strip().replace(":7950", f":{port}")
            gossip = f"127.0.0.1:{free_port()}"
            flags = ["--config", "cluster/nodes/n1/config.yaml", "--api-advertise", f"127.0.0.1:{port}"]
            flags += ["--gossip-addr", gossip, "--gossip-advertise", gossip]
        flags += ["--user-claim", user_claim] if user_claim else []
        flags += ["--data-dir", "data", "--api-addr", f"127.0.0.1:{port}"]
        super().__init__(directory, port, [program, "agent", *flags], output)

    def ready(self):
        socket.create_connection(("127.0.0.1", self.port)).close()
        with Revokd(self.url, follow=False) as client:
            return client.check(sign()).kind == "active"

    def refusals(self):
        """Returns the lines of the audit log for the writes that the node has refused."""
        files = self.directory.glob("data/*/audit/*.jsonl")
        lines = [line for file in files for line in file.read_text().splitlines()]
        assert lines, "the audit log is empty"
        return [line for line in lines if '"refused"' in line]


def application(directory, url, *command, path=EXAMPLES, output=None, **environment):
    """Returns a program of this environment that serves an example. {port} in its command stands for its port."""
    port = free_port()
    command = [Path(sys.executable).parent / command[0], *(word.format(port=port) for word in command[1:])]
    environment = {"REVOKD_URL": url, "JWT_SECRET": SECRET, "PYTHONPATH": str(path), **environment}
    return Program(directory, port, command, output, **environment)


def uvicorn(directory, url, app, *flags, **options):
    return application(directory, url, "uvicorn", app, "--port", "{port}", "--log-level", "warning", *flags, **options)


def patient(directory, url, module, *arguments, **options):
    return application(
        directory, url, "python", str(Path(__file__).parent / "patient.py"), module, *arguments, **options
    )
