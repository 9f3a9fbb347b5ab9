"""A denylist as applications keep it in Redis, with redis-py."""

import os
import uuid

import redis

denylist = redis.Redis(port=int(os.environ["PORT"]), decode_responses=True)


def token() -> str:
    return f"blacklist:{uuid.uuid4()}"


one, many = token(), [token() for _ in range(100)]
assert denylist.get(one) is None and denylist.exists(one) == 0 and denylist.ttl(one) == -2
assert denylist.setex(one, 3600, "revoked") is True
assert denylist.get(one) == "revoked" and denylist.exists(one) == 1 and 3500 < denylist.ttl(one) <= 3600
assert denylist.set(one, "revoked", nx=True, ex=60) is None

with denylist.pipeline(transaction=False) as pipeline:
    for key in many:
        pipeline.set(key, "revoked", ex=60)
    assert pipeline.execute() == [True] * len(many)
assert denylist.mget([*many, token()]) == ["revoked"] * len(many) + [None]

with denylist.pipeline() as transaction:  # MULTI and EXEC
    transaction.watch(one)
    transaction.multi()
    key = token()
    transaction.setex(key, 60, "revoked").exists(key)
    assert transaction.execute() == [True, 1]

key = token()
assert denylist.set(key, "revoked") is True and denylist.ttl(key) == -1
assert denylist.expire(key, 900) is True and 800 < denylist.ttl(key) <= 900

if "TOKEN" in os.environ:  # it is revokd
    for command in (["SET", "session:ann", "x"], ["GET", "session:ann"], ["HGETALL", one], ["DEL", one]):
        try:
            denylist.execute_command(*command)
        except redis.ResponseError as error:
            assert "REFUSED" in str(error), error
        else:
            raise AssertionError(command)

    def verdict() -> str:
        answer = denylist.execute_command("REVOKD.CHECK", os.environ["TOKEN"])
        return dict(zip(answer[::2], answer[1::2]))["verdict"]

    assert verdict() == "active"
    denylist.execute_command("REVOKD.REVOKE", "USER", os.environ["USER_ID"])
    assert verdict() == "revoked"

print("done")
