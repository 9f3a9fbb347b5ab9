"""What is particular to Python. libraries/conformance tests the rules of the protocol."""

import asyncio
import os
import re
import subprocess
import sys
import time
import tracemalloc

import pytest
from rig import EXAMPLES, PATIENCE, sign, until

from revokd import AsyncRows, Revokd, Rows, _driver, _outage, _verified
from revokd._memory import Memory
from revokd._results import ACTIVE, Verdict


@pytest.fixture
def client(fake, clock):
    with Revokd(fake.url, follow=False, max_lag=2.5, timeout=PATIENCE) as made:
        yield made


async def asked(fake, calls):
    for _ in range(100 * PATIENCE):
        if len(fake.requests) >= calls:
            return
        await asyncio.sleep(0.01)
    pytest.fail("the calls did not come")


def test_threads_and_loops_share_the_verdicts(client, fake):
    client.allow("a.1.s")
    for token in "a.1.s", "a.2.s", "a.3.s":
        asyncio.run(client.aio.allow(token))
    client.allow(b"a.3.s")
    assert [question["tokens"] for _, question in fake.requests] == [[{"signed": f"a.{n}"}] for n in (1, 2, 3)]
    assert (client.status().hits, client.status().calls, client.status().remembered) == (2, 3, 3)


def test_concurrent_checks_share_calls(client, fake):
    async def main():
        tokens = [f"{'ar'[number % 2]}.{number}.s" for number in range(300)] * 2
        verdicts = await asyncio.gather(*map(client.aio.check, tokens))
        assert [verdict.kind for verdict in verdicts] == ["active", "revoked"] * 300

    asyncio.run(main())
    assert len(fake.requests) < 20


def test_a_cancelled_check_leaves_the_others_their_verdicts(client, fake):
    async def main():
        fake.open.clear()
        tasks = [asyncio.create_task(client.aio.check(f"a.{number}.s")) for number in range(8)]
        await asked(fake, 8)
        leader, *others = [asyncio.create_task(client.aio.check(token)) for token in ("a.x.s", "r.y.s", "a.0.s")]
        await asked(fake, 9)
        leader.cancel()
        tasks[0].cancel()
        fake.open.set()
        assert [verdict.kind for verdict in await asyncio.gather(*others)] == ["revoked", "active"]
        assert (await client.aio.check("r.z.s")).kind == "revoked"

    asyncio.run(main())


def test_a_blocking_check_in_a_loop_does_not_wait_for_a_task(client, fake):
    async def main():
        task = asyncio.create_task(client.aio.allow("a.1.s"))
        await asyncio.sleep(0)
        client.allow("a.1.s")
        await task

    asyncio.run(main())
    assert len(fake.requests) == 2


def test_a_connection_that_was_idle_for_long_is_not_used_again(client, fake, monkeypatch):
    for number, (idle, connections) in enumerate([(3600, 1), (3600, 1), (-1, 2)]):
        monkeypatch.setattr(_driver, "_IDLE", idle)
        client.allow(f"a.{number}.s")
        assert fake.connections == connections


def test_after_a_failover_new_tokens_share_a_connection_but_a_balancer_gets_to_choose_again(fake, clock):
    with Revokd(f"{fake.url},localhost:{fake.server_port}", follow=False, timeout=PATIENCE) as client:
        client.allow("a.0.s")
        fake.run = "other"
        for address, connections in (0, 3), (1, 4):
            client._follower().process.nodes.current = address
            for number in range(1, 4):
                client.allow(f"a.{number}.s")
            assert fake.connections == connections


@pytest.mark.parametrize(("other_address", "warns"), [(0, True), (1, False)])
def test_only_runs_that_alternate_at_one_address_betray_a_balancer(fake, clock, caplog, other_address, warns):
    with Revokd(f"{fake.url},localhost:{fake.server_port}", follow=False, timeout=PATIENCE) as client:
        for run, address in [("r", 0), ("other", other_address)] * 25:
            fake.run, client._follower().process.nodes.current = run, address
            client.allow("a.0.s")
    assert ("several nodes answer at one address" in caplog.text) == warns


def test_checks_rest_if_one_node_is_stale_and_the_others_are_silent(fake, clock, monkeypatch):
    with Revokd(f"{fake.url},localhost:{fake.server_port}", follow=False, timeout=PATIENCE) as client:
        driver = client._follower().process.threads
        connect = driver.connect

        async def only_the_first(node, deadline):
            if node:
                driver.clock.reach(deadline)
                raise TimeoutError
            return await connect(node, deadline)

        monkeypatch.setattr(driver, "connect", only_the_first)
        monkeypatch.setattr(client._follower().process.evidence, "inquire", lambda: None)
        fake.fresh_ms = 0
        client._follower().process.outage.window = 0  # The outage is old.
        assert [client.check(f"a.{number}.s").kind for number in range(3)] == ["unknown"] * 3
        assert len(fake.requests) == 1


def test_rows_have_limits_and_need_an_active_verdict(client, clock, monkeypatch):
    reads, verdict = [], [ACTIVE]
    monkeypatch.setattr(client, "check_claims", lambda *_, **__: verdict[0])
    rows = Rows(client, lambda key: reads.append(key) or (key, {"api_key_id": key}), max_rows=2, max_age=10)
    assert "".join(map(rows.get, "abacba")) == "abacba"
    clock[0] += 10
    rows.get("a")
    verdict[0] = Verdict("unknown")
    rows.get("a")
    assert "".join(reads) == "abcaaa"
    for claims in {}, {"iat": 1}, {"sub": None}, {"sub": ""}:
        with pytest.raises((TypeError, ValueError)):
            Rows(client, lambda _, claims=claims: ("row", claims)).get("key")


def test_rows_are_read_at_once_in_a_young_outage(client, fake, monkeypatch):
    monkeypatch.setattr(_outage.Retries, "wait", lambda _: pytest.fail("it waits for the node"))
    fake.RequestHandlerClass = lambda *_: None  # It hangs up.
    versions = iter(range(4))

    def load(key):
        return next(versions), {"api_key_id": key}

    rows, async_rows = Rows(client, load), AsyncRows(client, lambda key: asyncio.to_thread(load, key))
    assert [rows.get("a") for _ in range(2)] == [0, 1]
    assert [asyncio.run(async_rows.get("a")) for _ in range(2)] == [2, 3]


def test_a_failed_follower_does_not_keep_checks_from_asking(fake, clock):
    with Revokd(fake.url, timeout=PATIENCE) as client:
        client.allow("a.1.s")
        until(lambda: client.status().last_error)
        client.allow("a.2.s")


def test_a_child_takes_no_inherited_lock(client, fake):
    client.allow("a.1.s")
    with client._follower().process.lock:
        child = os.fork()
        if child == 0:
            try:
                os._exit(int(client.check("r.1.s").kind != "revoked" or client.status().remembered != 1))
            finally:
                os._exit(2)
    assert os.waitpid(child, 0)[1] == 0
    client.allow("a.2.s")


def test_a_new_token_in_the_file_counts(fake, clock, tmp_path):
    file = tmp_path / "url"
    file.write_text(fake.url.replace("://", "://first@"))
    client = Revokd(url_file=file, follow=False, timeout=PATIENCE)
    for number, text in enumerate([None, "", fake.url.replace("://", "://second@")]):
        if text is not None:
            file.write_text(text)
        clock[0] += 6
        client.allow(f"a.{number}.s")
    assert [headers["Authorization"] for headers, _ in fake.requests] == ["Bearer first"] * 2 + ["Bearer second"]


def test_a_program_ends_without_close_and_loads_only_what_it_needs(fake):
    script = f"""
import sys, revokd
client = revokd.Revokd("{fake.url}", timeout={PATIENCE})
client.allow("a.b.c")
client.on_revoked("a.b.c", print)
assert client.status().following and not {{"ssl", "asyncio"}} & sys.modules.keys()
"""
    subprocess.run([sys.executable, "-c", script], check=True, timeout=PATIENCE)


@pytest.mark.parametrize("key", [lambda n: f"{n:460}", lambda n: f"{n:20}", lambda n: (f"{n:300}", f"{n:8}")])
def test_the_memory_keeps_to_its_limit(key):
    tracemalloc.start()
    memory = Memory(1 << 20)
    for number in range(1000, 7000):
        memory.remember(key(number), (ACTIVE, number + 1, number / 2, (number + 2, number + 3, number + 4), None))
    used, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert 0.7 * (1 << 20) < used < 1 << 20


def test_a_verified_token_is_remembered_briefly_and_never_beyond_its_exp(clock, monkeypatch):
    verified, token, short = _verified.Verified(10), sign(), sign(exp=time.time() - 1)
    for text in token, short, "opaque":
        verified.put(text, {"roles": []})
    verified.get(token)["roles"].append("changed")
    assert verified.get(token) == {"roles": []}
    assert [verified.get(text) for text in (short, "opaque", token + "x")] == [None] * 3
    clock[0] += 10
    assert verified.get(token) is None

    monkeypatch.setattr(_verified, "_MAX_BYTES", 10000)
    tokens = [sign() for _ in range(100)]
    for text in tokens:
        verified.put(text, {})
    assert 0 < sum(verified.get(text) is not None for text in tokens) < 20


def test_the_page_shows_the_code_that_the_framework_tests_run():
    page = "".join(
        path.read_text() for path in (EXAMPLES.parents[2] / "docs/guide/python.md", EXAMPLES.parent / "README.md")
    )
    excerpts = re.findall(r"<!-- from (\S+) -->\n```python\n(.*?)```", page, re.DOTALL)
    assert {name for name, _ in excerpts} == {"django_app.py", "flask_app.py", "mcp_app.py"}
    for name, code in excerpts:
        lines = {line.strip().replace(", remember=10", "") for line in (EXAMPLES / name).read_text().splitlines()}
        assert {line.strip() for line in code.splitlines()} <= lines, name
