"""Django REST framework and SimpleJWT with revokd: python django_app.py runserver --noreload.

In your project the parts belong into settings.py, views.py and urls.py.
"""

# ruff: noqa: E402

import signal
import sys

import django
from django.conf import settings
from users import PASSWORDS, SECRET

INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "rest_framework"]
INSTALLED_APPS += ["revokd.django"]

settings.configure(
    SIMPLE_JWT={"ROTATE_REFRESH_TOKENS": True},
    MIDDLEWARE=["django.middleware.security.SecurityMiddleware"],
    REVOKD={"remember": 10},
    REST_FRAMEWORK={
        "DEFAULT_AUTHENTICATION_CLASSES": ["rest_framework_simplejwt.authentication.JWTAuthentication"],
        "DEFAULT_PERMISSION_CLASSES": ["rest_framework.permissions.IsAuthenticated"],
    },
    SECRET_KEY=SECRET,
    INSTALLED_APPS=INSTALLED_APPS,
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "users.sqlite3"}},
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],  # quick, and only for a trial
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["127.0.0.1"],
    USE_TZ=True,
)
django.setup()

from django.contrib.auth import get_user_model
from django.contrib.auth.models import User
from django.core.management import call_command, execute_from_command_line
from django.urls import path
from rest_framework.decorators import api_view, authentication_classes, permission_classes
from rest_framework.exceptions import AuthenticationFailed
from rest_framework.response import Response
from rest_framework_simplejwt import serializers, views

from revokd import Refused, simplejwt


class Login(serializers.TokenObtainPairSerializer):
    def validate(self, attrs):
        tokens = super().validate(attrs)
        stored = get_user_model().objects.get(pk=self.user.pk)
        if stored.password != self.user.password and not stored.check_password(attrs["password"]):
            raise AuthenticationFailed  # the password has changed during this login
        return tokens


@api_view(["GET", "DELETE"])
def me(request):
    if request.method == "DELETE":
        simplejwt.block_user(request.user)  # the user is deleted or suspended
    return Response({"user": request.user.username})


@api_view(["POST"])
@authentication_classes([])  # an expired access token must not prevent the logout
@permission_classes([])
def logout(request):
    try:
        receipt = simplejwt.end_session(request, request.data.get("refresh"))
    except Refused as error:
        if error.kind != "unknown_issuer":
            raise
        receipt = None  # forged, or signed with a former secret
    return Response({}, status=200 if receipt else 401)


@api_view(["POST"])
def logout_everywhere(request):
    simplejwt.logout_everywhere(request)
    return Response({})


@api_view(["POST"])
def change_password(request):
    user, password = request.user, request.data["password"]
    if not user.check_password(request.data["current"]):
        return Response({}, status=403)
    user.set_password(password)
    user.save()  # logs the other devices out
    return Response({})


urlpatterns = [
    path("login", views.TokenObtainPairView.as_view(serializer_class=Login)),
    path("refresh", views.TokenRefreshView.as_view()),
    path("verify", views.TokenVerifyView.as_view()),
    path("blacklist", views.TokenBlacklistView.as_view()),
    path("me", me),
    path("logout", logout),
    path("logout-everywhere", logout_everywhere),
    path("password", change_password),
]

call_command("migrate", verbosity=0)
for name, password in PASSWORDS.items():
    if not User.objects.filter(username=name).exists():
        User.objects.create_user(name, password=password)

if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # A normal exit releases revokd's lease.
    execute_from_command_line(sys.argv)
