import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from wire import wired  # noqa: F401 - a fixture

from revokd import _clock


class Fake(ThreadingHTTPServer):
    """Stands for a node where the test is about Python. Tokens that begin with r are revoked."""

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests = []
        self.writes = []  # those requests that are writes
        self.syncs = False  # whether it answers calls without tokens, such as those of the follower
        self.status = 200  # of /v1/sync
        self.run = "r"
        self.fresh_ms = 300000
        self.connections = 0
        self.alone = False
        self.write = (200, {"outcome": "OUTCOME_REVOKED"})  # the answer to writes
        self.script = []  # the next answers to writes, which come first: status, headers and body
        self.open = threading.Event()
        self.open.set()

    def verify_request(self, *_):
        self.connections += 1
        return True

    def handle_error(self, *_):
        """Clients go away on purpose."""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        question = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.requests.append((self.headers, question))
        if self.path != "/v1/sync":
            self.server.writes.append((self.headers, question))
        self.server.open.wait()
        if self.server.alone and self.headers["Revokd-Cluster"]:
            self.wfile.write(b"HTTP/1.1 421 X\r\nContent-Length: 5\r\n\r\nalone")
            return
        if self.path != "/v1/sync":
            usual = (self.server.write[0], b"", self.server.write[1])
            status, head, answer = self.server.script.pop(0) if self.server.script else usual
            body = json.dumps(answer).encode()
            self.wfile.write(b"HTTP/1.1 %d X\r\n%bContent-Length: %d\r\n\r\n%b" % (status, head, len(body), body))
            return
        if not question["tokens"] and not self.server.syncs:
            self.close_connection = True
            return
        verdicts = ["revoked" if token["signed"][0] == "r" else "active" for token in question["tokens"]]
        answers = [{"verdict": verdict, "keep_ms": 300000, "slots": [1]} for verdict in verdicts]
        answer = {"position": 1, "changed": [], "fresh_ms": self.server.fresh_ms, "holds": True}
        body = json.dumps({"run": self.server.run, "answers": answers, **answer}).encode()
        self.wfile.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%b" % (self.server.status, len(body), body))


def serve():
    with Fake() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.open.set()
        server.shutdown()


fake = pytest.fixture(serve, name="fake")
second = pytest.fixture(serve, name="second")


@pytest.fixture
def clock(monkeypatch):
    """Makes the library's time stand still at the first item of a list."""
    now = [0.0]
    monkeypatch.setattr(_clock, "now", lambda: now[0])
    return now
