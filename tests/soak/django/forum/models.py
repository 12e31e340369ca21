"""The models as of the first migration. The later ones are compatible, as in a deployment without downtime."""

from django.conf import settings
from django.db import models


class Topic(models.Model):
    name = models.CharField(max_length=100, unique=True)
    posts_count = models.IntegerField(default=0)


class Post(models.Model):
    topic = models.ForeignKey(Topic, models.PROTECT)
    author = models.ForeignKey(settings.AUTH_USER_MODEL, models.PROTECT)
    created_at = models.DateTimeField(auto_now_add=True)
    body = models.TextField()
