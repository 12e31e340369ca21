"""The settings for Django's `runtests.py`: two databases on the server under test."""

import os
from urllib.parse import urlsplit

_url = urlsplit(os.environ["FRAMEWORKS_URL"])

DATABASES = {
    alias: {
        "ENGINE": f"django.db.backends.{_url.scheme}",
        "NAME": f"django_{alias}",
        "HOST": _url.hostname,
        "PORT": _url.port,
        "USER": _url.username,
        "PASSWORD": _url.password,
    }
    for alias in ("default", "other")
}
TEST_RUNNER = "django_runner.Runner"

SECRET_KEY = "django_tests_secret_key"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
USE_TZ = False
