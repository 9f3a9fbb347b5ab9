"""One process of a fleet, with revokd or with a denylist in Redis.

bench/scenario_fleet_workers.go has the protocol.
"""

import os
import sys
from collections.abc import Callable


def checker_for(url: str) -> Callable[[str, str], bool]:
    if url.startswith("redis:"):
        from redis import Redis

        denylist = Redis.from_url(url)
        return lambda jti, _: not denylist.exists(jti)

    from revokd import Revokd

    revokd = Revokd(url)
    return lambda _, token: revokd.check(token).kind == "active"


def main() -> None:
    accepts = checker_for(sys.argv[1])
    for line in sys.stdin:
        callers, *words = line.split()
        verdicts = map(accepts, words[::2], words[1::2])
        os.write(1, b"%d\n" % (0 if callers == "0" else sum(verdicts)))


if __name__ == "__main__":
    main()
