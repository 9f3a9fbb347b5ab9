"""A project with dj-rest-auth. test_django.py runs it in several ways, which the environment names."""

import os

SECRET_KEY = os.environ["JWT_SECRET"]
ROOT_URLCONF = "urls"
USE_TZ = True
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
INSTALLED_APPS = ["revokd.django", "django.contrib.auth", "django.contrib.contenttypes", "dj_rest_auth"]
MIDDLEWARE = ["django.contrib.sessions.middleware.SessionMiddleware"]  # for the password view of dj-rest-auth
SESSION_ENGINE = "django.contrib.sessions.backends.cache"
REST_FRAMEWORK = {"DEFAULT_AUTHENTICATION_CLASSES": ["dj_rest_auth.jwt_auth.JWTCookieAuthentication"]}
REST_AUTH = {
    "USE_JWT": True,
    "TOKEN_MODEL": None,
    "SESSION_LOGIN": False,
    "JWT_AUTH_COOKIE": "access",
    "JWT_AUTH_REFRESH_COOKIE": "refresh",
}
SIMPLE_JWT = {"ROTATE_REFRESH_TOKENS": True, "BLACKLIST_AFTER_ROTATION": True}
REVOKD = {"timeout": 60, "remember": 10}

if "BLACKLIST" in os.environ:
    INSTALLED_APPS += ["rest_framework_simplejwt.token_blacklist"]
if "NO_ADAPTER" in os.environ:
    INSTALLED_APPS.remove("revokd.django")
if "REVOKD_URL" not in os.environ:
    TEST_RUNNER = "revokd.testing.django.Runner"
if "NO_ISSUER" in os.environ:
    REVOKD_TEST_NO_ISSUER = True
