"""A denylist in the cache of Django, with django-redis."""

import os
import uuid

from django.conf import settings

settings.configure(
    CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": f"redis://127.0.0.1:{os.environ['PORT']}/1"}},
)

from django.core.cache import cache  # noqa: E402


def token() -> str:
    return f"blacklist:{uuid.uuid4()}"


one, two = token(), token()
assert cache.get(one) is None and one not in cache
cache.set(one, "revoked", timeout=900)
assert cache.get(one) == "revoked" and one in cache and 800 < cache.ttl(one) <= 900
assert cache.add(one, "revoked", timeout=60) is False and cache.add(two, "revoked", timeout=60) is True
assert cache.touch(two, timeout=900) is True and 800 < cache.ttl(two) <= 900
cache.set_many({token(): "revoked", token(): "revoked"}, timeout=60)
assert cache.get_many([one, two, token()]) == {one: "revoked", two: "revoked"}
print("done")
