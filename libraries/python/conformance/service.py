"""The service that libraries/conformance drives: service.py threads|asyncio."""

import asyncio
import importlib
import importlib.machinery
import json
import logging
import os
import sys
import threading
import warnings

# Each known bug replaces texts in modules of the installed package.
BUGS = {
    "slots": ("_memory", {"if changed[slot] > position:": "if False:"}),
    "slot_zero": (
        "_memory",
        {" and changed[0] <= position:": ":"},
        "_stencils",
        {"self._changed[0] > terms.position or ": ""},
        "_filter",
        {"or self._changed[0] > known.terms.position": ""},
    ),
    "lease": ("_memory", {"if now >= self.lease.until:": "if False:"}),
    "join": (
        "_checks",
        {" and process.recalls():": ":", "process.recall(key)": "process.memory.recall(key, _clock.now(), 300)"},
    ),
    "no_quorum": ("_protocol", {'body.get("no_quorum") is True': "False"}),
    "max_lag": ("_memory", {"if now - self.heard > max_lag:": "if False:"}),
    "fresh": ("_memory", {"if then >= fresh:": "if False:"}),
    "end": ("_memory", {"if then < end and": "if"}, "_reading", {'sent + number(said["keep_ms"]) / 1000': "math.inf"}),
    "only_grow": ("_memory", {"max(changed[slot], position)": "position"}),
    "from_sending": (
        "_process",
        {"memory.apply(answer, sent)": "memory.apply(answer, now)", "sent + keep": "now + keep"},
    ),
    "late_active": ("_process", {"late = now >= sent + answer.fresh": "late = False"}),
    "position": ("_process", {"(verdict, answer.position,": "(verdict, memory.position,"}),
    "delete_older": ("_process", {"    memory.forget(key)": "    pass"}),
    "other_run": ("_process", {"own = answer.run == memory.run": "own = True"}),
    "after_write": ("_process", {"self.writes.add(after, repeat, blocks)": "pass"}),
    "wall_clock": ("_clock", {"    steady = monotonic() + to_monotonic\n": "    return monotonic()\n"}),
    "monotonic_clock": ("_clock", {"    steady = monotonic() + to_monotonic\n": "    return time()\n"}),
    "after_header": ("_client", {"if after or process.writes": "if process.writes"}),
    "short_attempt": ("_writes", {"process.outage.is_old()": "False"}),
    "fork": ("_client", {"from os import getpid": "getpid = lambda: 1"}),
    "filter_added": ("_filter", {"if tag in added and added[tag] > issued:": "if False:"}),
    "filter_bloom": ("_tags", {"if not data[bit >> 3] >> (bit & 7) & 1:": "if True:"}),
    "filter_cutoffs": ("_tags", {"count = len(self._cutoffs) // 2": "count = 0"}),
    "filter_floor": ("_tags", {"] > issued:": "] > issued + 1:"}, "_filter", {"] > issued:": "] > issued + 1:"}),
    "filter_tags": ("_stencil", {" + self._tags)": ")"}),
    "filter_context": ("_stencils", {"stencil.context == context and ": ""}),
    "filter_life": ("_filter", {"not 0 <= end - issued <= terms.life or ": ""}),
    "filter_earliest": ("_filter", {"terms.sent + (reading.end - terms.earliest)": "-NEVER"}),
    "filter_latest": ("_filter", {" or end > terms.latest": ""}),
    "filter_position": ("_filter", {"if tags.position < position:": "if False:"}),
    "filter_revoked": ("_filter", {"if key not in self.entries:": "if False:"}),
    "filter_example": ("_stencil", {" or list(reading.tags[: len(tags)]) != tags": ""}),
    "auto_lease": ("_filter", {"if not leased and self._automatic and": "if False and"}),
    "auto_seen": ("_filter", {" and not (known and now - grace < known.leased + _IN_USE):": ":"}),
}
SETTINGS = {"timeout_ms": "timeout", "max_lag_ms": "max_lag", "grace_ms": "outage_grace"}


def load(bug):
    """Imports the package anew, with a bug or without one."""
    for name in [name for name in sys.modules if name.partition(".")[0] == "revokd"]:
        del sys.modules[name]
    if not bug:
        return importlib.import_module("revokd")
    changes = {"revokd." + module: texts for module, texts in zip(BUGS[bug][::2], BUGS[bug][1::2], strict=True)}
    loader = importlib.machinery.SourceFileLoader
    get_code = loader.get_code

    def get_changed_code(self, name):
        if name not in changes:
            return get_code(self, name)
        source = self.get_source(name)
        for old, new in changes[name].items():
            if source.count(old) != 1:
                raise LookupError(f"{name} does not have {old!r} once")
            source = source.replace(old, new)
        return compile(source, self.path, "exec")

    loader.get_code = get_changed_code
    try:
        return importlib.import_module("revokd")
    finally:
        loader.get_code = get_code


class Service:
    def __init__(self, style):
        self.package = self.client = self.loop = None
        self.clocks = [0, 0]  # monotonic and wall, in milliseconds
        self.output = threading.Lock()
        if style == "asyncio":
            self.loop = asyncio.new_event_loop()
            threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def serve(self):
        for line in sys.stdin:
            command = json.loads(line)
            if command["do"] in ("check", "rotate", "write", "watch"):
                threading.Thread(target=self.run, args=(command,), daemon=True).start()
            else:
                self.run(command)

    def run(self, command):
        try:
            answer = getattr(self, command["do"])(command) or {}
        except Exception as error:
            answer = {"error": f"{type(error).__name__}: {error}"}
        with self.output:
            print(json.dumps({"id": command["id"], **answer}), flush=True)

    def call(self, method, *args, **kwargs):
        """Calls a method of the client in the style of this service."""
        if not self.loop:
            return getattr(self.client, method)(*args, **kwargs)

        async def call():
            result = getattr(self.client.aio, method)(*args, **kwargs)
            return await result if asyncio.iscoroutine(result) else result

        return asyncio.run_coroutine_threadsafe(call(), self.loop).result()

    def create(self, command):
        self.close(command)
        self.package = load(command.get("off"))
        if command.get("frozen"):
            clocks = self.clocks = [0, 0]
            clock = self.package._clock
            clock.monotonic, clock.time = (lambda: clocks[0] / 1000), (lambda: clocks[1] / 1000)
            clock._offsets, clock._latest = (0.0, 0.0), 0.0
        settings = {name: command[member] / 1000 for member, name in SETTINGS.items() if member in command}
        settings |= {name: command[name] for name in ("memory", "filter") if name in command}
        self.client = self.package.Revokd(command["url"], follow=bool(command.get("follower")), **settings)
        if not command.get("wait"):
            self.client._follower().process.outage.window = 0
        return {"can": ["follower", "fork", "filter"]}

    def check(self, command):
        try:
            if command["do"] == "rotate":
                self.call("rotate", command["token"])
            elif "claims" in command:
                self.call("allow_claims", command["claims"], key_id=command.get("key_id"), after=command.get("after"))
            else:
                self.call("allow", command["token"], after=command.get("after"))
        except self.package.Revoked:
            return {"verdict": "revoked"}
        except self.package.Expired:
            return {"verdict": "expired"}
        except self.package.Unknown as error:
            return {"verdict": "unknown", "message": str(error)}
        return {"verdict": "active"}

    rotate = check

    def write(self, command):
        kind, issuer = command["kind"], command.get("issuer")
        if kind == "token":
            receipt = self.call("revoke", command["token"])
        elif kind == "logout":
            receipt = self.call("logout", command["token"])
        elif kind == "session":
            receipt = self.call("revoke_session", id=command["session"], issuer=issuer)
        elif kind == "user":
            receipt = self.call("revoke_user", command["user"], keep=command.get("keep") or (), issuer=issuer)
        else:
            receipt = self.call(kind, user=command["user"], issuer=issuer)
        return {"after": receipt.after, "notes": [note.message for note in receipt.notes]}

    def watch(self, command):
        revoked = threading.Event()
        self.call("on_revoked", command["token"], revoked.set)
        revoked.wait()

    def clock(self, command):
        # One assignment, so that the follower does not see one clock move before the other.
        self.clocks[:] = self.clocks[0] + command.get("monotonic_ms", 0), self.clocks[1] + command.get("wall_ms", 0)

    def fork(self, command):
        reader, writer = os.pipe()
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", DeprecationWarning)  # The threads are what is tested.
            child = os.fork()
        if child == 0:
            try:
                if self.loop:
                    self.loop = asyncio.new_event_loop()
                    threading.Thread(target=self.loop.run_forever, daemon=True).start()
                answer = self.check(command)
                self.close(command)
                os.write(writer, json.dumps(answer).encode())
            finally:
                os._exit(0)
        os.close(writer)
        with open(reader) as stream:
            answer = stream.read()
        os.waitpid(child, 0)
        return json.loads(answer)

    def status(self, _):
        status = self.client.status()
        own = status.filter
        more = {"filter": own.state, "cleared": own.cleared, "reason": own.reason} if own else {}
        return {"hits": status.hits, "following": status.following, **more}

    def close(self, _):
        if self.client:
            self.call("close")


if __name__ == "__main__":
    logging.getLogger("revokd").setLevel(logging.ERROR)
    Service(sys.argv[1]).serve()
