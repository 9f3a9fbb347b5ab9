"""What stands for the user table and the settings of your application."""

import os
import time
import uuid

import jwt

SECRET = os.environ["JWT_SECRET"]
PASSWORDS = {"ann": "tulip", "bob": "daisy"}


def sign(user: str, kind: str, seconds: int, **more: object) -> str:
    now = int(time.time())
    claims = {"sub": user, "aud": kind, "jti": uuid.uuid4().hex, "iat": now, "exp": now + seconds}
    return jwt.encode({**claims, **more}, SECRET, "HS256")
