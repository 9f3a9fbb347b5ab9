"""URLs with one of each thing that the system check must report."""

from dj_rest_auth.views import LogoutView
from django.urls import include, path
from jwt import decode
from rest_framework.authentication import BaseAuthentication, SessionAuthentication
from rest_framework.response import Response


class OwnAuthentication(BaseAuthentication):
    def authenticate(self, request):
        return None, decode(request.COOKIES["access"], "secret", ["HS256"])


class OwnLogout(LogoutView):
    def logout(self, request):
        return Response()


class GoodLogout(LogoutView):
    def post(self, request):
        return super().post(request)


urlpatterns = [
    path("a/", include([path("b", GoodLogout.as_view(authentication_classes=[OwnAuthentication]))])),
    path("c", OwnLogout.as_view(authentication_classes=[SessionAuthentication])),
]
