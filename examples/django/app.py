"""A Django REST framework application with SimpleJWT whose logouts count: it asks revokd."""

import sys

import django
from django.conf import settings
from django.core.management import call_command, execute_from_command_line
from django.urls import path

settings.configure(
    SECRET_KEY="super-secret",  # as in the file that revokd reads
    # With revokd.django, SimpleJWT asks the nodes of REVOKD_URL.
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "rest_framework", "revokd.django"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "users.sqlite3"}},
    ROOT_URLCONF="__main__",
    ALLOWED_HOSTS=["127.0.0.1"],
    USE_TZ=True,
)
django.setup()

from django.contrib.auth.models import User
from rest_framework.exceptions import AuthenticationFailed, ValidationError
from rest_framework.permissions import IsAuthenticated
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView
from rest_framework_simplejwt.authentication import JWTAuthentication
from rest_framework_simplejwt.serializers import TokenObtainPairSerializer
from rest_framework_simplejwt.views import TokenObtainPairView, TokenRefreshView
from revokd.simplejwt import block_user, client, logout_everywhere


class PrivateView(APIView):
    authentication_classes = [JWTAuthentication]  # or in settings: DEFAULT_AUTHENTICATION_CLASSES
    permission_classes = [IsAuthenticated]


# What revokd adds begins here.


class Login(TokenObtainPairSerializer):
    def validate(self, attrs: dict) -> dict:
        tokens = super().validate(attrs)
        stored = User.objects.get(pk=self.user.pk)
        if stored.password != self.user.password and not stored.check_password(attrs["password"]):
            raise AuthenticationFailed("The password has changed during this login")
        return tokens


class Logout(APIView):
    authentication_classes = permission_classes = ()  # also with an access token that has expired

    def post(self, request: Request) -> Response:
        access = request.headers.get("Authorization", "").removeprefix("Bearer ")
        client().logout(access, request.data.get("refresh"))
        return Response({})


class LogoutEverywhere(PrivateView):
    def post(self, request: Request) -> Response:
        logout_everywhere(request)
        return Response({})


class Password(PrivateView):
    def post(self, request: Request) -> Response:
        if not request.data.get("password"):
            raise ValidationError("There is no password")
        request.user.set_password(request.data["password"])
        request.user.save()  # logs the other devices out
        return Response({})


class Me(PrivateView):
    def delete(self, request: Request) -> Response:
        block_user(request.user)
        request.user.delete()
        return Response({})

    # The rest is as it was.

    def get(self, request: Request) -> Response:
        return Response({"user": request.user.id})


urlpatterns = [
    path("login", TokenObtainPairView.as_view(serializer_class=Login)),
    path("refresh", TokenRefreshView.as_view()),
    path("logout", Logout.as_view()),
    path("logout-everywhere", LogoutEverywhere.as_view()),
    path("password", Password.as_view()),
    path("me", Me.as_view()),
]

if __name__ == "__main__":
    call_command("migrate", verbosity=0)
    for name, password in (("ann", "tulip"), ("bob", "daisy")):
        if not User.objects.filter(username=name).exists():
            User.objects.create_user(name, password=password)
    execute_from_command_line(sys.argv)
