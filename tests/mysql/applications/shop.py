"""A Django application in one file. Its arguments are those of `manage.py`."""

import os

from django.conf import settings
from django.core.management import execute_from_command_line
from django.http import HttpResponse
from django.urls import path

DATABASE = {"ENGINE": "django.db.backends.mysql", "NAME": "django", "USER": "app", "HOST": "127.0.0.1"}
LOGIN = {"PORT": os.environ["MYSQL_TCP_PORT"], "PASSWORD": os.environ["MYSQL_PWD"]}
settings.configure(
    DATABASES={"default": DATABASE | LOGIN | {"ATOMIC_REQUESTS": True, "CONN_MAX_AGE": None}},
    INSTALLED_APPS=[f"django.contrib.{name}" for name in ["auth", "contenttypes", "sessions", "sites", "flatpages"]],
    ALLOWED_HOSTS=["127.0.0.1"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="unused",
    SITE_ID=1,
)


def register(request):
    # The models exist only once Django is set up.
    from django.contrib.auth.models import Group, User

    user = User.objects.create(username=request.POST["comment"])
    user.groups.add(Group.objects.get_or_create(name="customers")[0])
    return HttpResponse(User.objects.count())


urlpatterns = [path("register", register)]
execute_from_command_line()
