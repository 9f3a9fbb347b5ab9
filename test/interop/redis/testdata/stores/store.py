"""A denylist in the cache of Django, with django-redis. stores_test.go explains the lines."""

import json
import sys

from django.conf import settings

settings.configure()

from django_redis.cache import RedisCache  # noqa: E402

for line in sys.stdin:
    port, kind, name, *write = line.split()
    cache = RedisCache(f"redis://127.0.0.1:{port}/0", {})
    if write:
        cache.set(f"{kind}:{name}", json.loads(write[1]), timeout=int(write[0]))
        print("done", flush=True)
    else:
        value = cache.get(f"{kind}:{name}")
        print("none" if value is None else json.dumps(value), flush=True)
    cache.client.get_client().connection_pool.disconnect()
