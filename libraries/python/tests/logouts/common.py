import os

SECRET = os.environ["JWT_SECRET"]
COOKIES = os.environ["LOGIN"] == "cookies"
SETTINGS = {"max_lag": 0, "timeout": 60}  # No verdict depends on timing.
