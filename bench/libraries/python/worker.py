"""One process of a fleet, with revokd or with a denylist in Redis.

bench/scenario_fleet_workers.go has the protocol.
"""

import os
import sys
import time
from collections.abc import Callable
from typing import Any

Check = Callable[[str, str], bool]


def open_client(url: str) -> tuple[Any, Check]:
    setting, _, address = url.rpartition("+")
    if address.startswith("redis:"):
        from redis import Redis

        denylist = Redis.from_url(address)
        return denylist, lambda jti, _: not denylist.exists(jti)

    from revokd import Revokd

    revokd = Revokd(address, filter=setting == "filter") if setting else Revokd(address)
    return revokd, lambda _, token: revokd.check(token).kind == "active"


def time_accepted(accepts: Check, words: list[str]) -> str:
    times = []
    for i in range(0, len(words), 2):
        began = time.perf_counter_ns()
        if accepts(words[i], words[i + 1]):
            times.append(time.perf_counter_ns() - began)
    return " ".join(map(str, times))


def run_job(accepts: Check, words: list[str]) -> bool:
    child = os.fork()
    if child == 0:
        accepted = accepts(*words)
        time.sleep(0.25)
        os._exit(0 if accepted else 1)
    return os.waitpid(child, 0)[1] == 0


def main() -> None:
    client: Any = None
    answer: object
    for line in sys.stdin:
        command, *words = line.split()
        if command == "open":
            if client is not None:
                client.close()
            client, accepts = open_client(words[0])
            answer = "open"
        elif command == "time":
            answer = time_accepted(accepts, words)
        elif command == "hit":
            before = client.status().hits
            answer = int(accepts(*words) and client.status().hits > before)
        elif command == "fork":
            answer = int(run_job(accepts, words))
        elif command == "filter":
            status = client.status().filter
            answer = f"{status.state} {status.cleared}" if status else "none 0"
        else:
            verdicts = map(accepts, words[::2], words[1::2])
            answer = 0 if command == "0" else sum(verdicts)
        os.write(1, f"{answer}\n".encode())


if __name__ == "__main__":
    main()
