"""The forum writes to WRITER_URL, and lists posts from READER_URL."""

import os

from psycopg2.extensions import parse_dsn


def database(variable, lifetime_seconds):
    options = parse_dsn(os.environ[variable])
    return {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": options.pop("dbname"),
        "OPTIONS": options,
        "CONN_MAX_AGE": lifetime_seconds,
    }


# A session with the writer lasts until it fails, so that a leak in it can show.
DATABASES = {"default": database("WRITER_URL", None), "reader": database("READER_URL", 60)}
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "forum"]
ALLOWED_HOSTS = ["127.0.0.1"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
ROOT_URLCONF = "forum.views"
SECRET_KEY = "unused"
TIME_ZONE = "UTC"
USE_TZ = True
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"stderr": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["stderr"], "level": "WARNING"},
}
