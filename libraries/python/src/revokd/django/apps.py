from django.apps import AppConfig, apps
from django.conf import settings
from django.core import checks, signals

_MIDDLEWARE = "revokd.simplejwt.Middleware"


class RevokdConfig(AppConfig):  # type: ignore[misc]  # Django has no types
    name = "revokd.django"
    label = "revokd"

    def ready(self) -> None:
        # These imports are late, because SimpleJWT needs the loaded models.
        from .. import simplejwt
        from . import _blacklist, _changes, _checks, _simplejwt

        simplejwt._refuse_unknown_settings()
        _simplejwt.install()
        _changes.install()
        if apps.is_installed("rest_framework_simplejwt.token_blacklist"):
            _blacklist.install()
        if apps.is_installed("dj_rest_auth"):
            from . import _dj_rest_auth

            _dj_rest_auth.install()
        if _MIDDLEWARE not in settings.MIDDLEWARE:  # first, because other middleware may check tokens too
            settings.MIDDLEWARE = [_MIDDLEWARE, *settings.MIDDLEWARE]
        checks.register(_checks.coverage, checks.Tags.security)
        checks.register(_checks.url, checks.Tags.security, deploy=True)
        signals.request_started.connect(_checks.before_request)
