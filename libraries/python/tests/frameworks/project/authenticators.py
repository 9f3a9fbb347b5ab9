"""Authenticators that import no JWT library. The system check must report those that may bypass revokd."""

from django.urls import path
from rest_framework import authentication
from rest_framework.views import APIView
from rest_framework_simplejwt.authentication import JWTAuthentication, JWTStatelessUserAuthentication


class Backend:
    def authenticate(self, request, token=None):
        return None


class Delegating(authentication.BaseAuthentication):
    """Like that of django-allauth, it leaves the token to another module."""

    def authenticate(self, request):
        return request.strategy.verify()


class OwnParser(JWTAuthentication):
    def get_validated_token(self, raw_token):
        return {}


class OwnSearch(JWTAuthentication):
    def authenticate(self, request):
        return None


class OwnUser(JWTAuthentication):
    def get_user(self, validated_token):
        return None


COVERED = [OwnUser, JWTStatelessUserAuthentication, authentication.BasicAuthentication]
OTHERS = [Delegating, OwnParser, OwnSearch, authentication.TokenAuthentication]
urlpatterns = [path("", APIView.as_view(authentication_classes=[*COVERED, *OTHERS]))]
