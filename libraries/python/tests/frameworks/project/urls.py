from django.http import HttpResponse
from django.urls import include, path
from rest_framework_simplejwt.tokens import UntypedToken


def plain(request):
    """A view outside REST framework."""
    UntypedToken(request.COOKIES["access"])
    return HttpResponse()


urlpatterns = [path("plain/", plain), path("", include("dj_rest_auth.urls"))]
