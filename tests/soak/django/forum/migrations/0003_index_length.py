"""Builds an index while the forum writes."""

from django.contrib.postgres.operations import AddIndexConcurrently
from django.db import migrations, models


class Migration(migrations.Migration):
    atomic = False
    dependencies = [("forum", "0002_add_length")]
    operations = [AddIndexConcurrently("Post", models.Index(fields=["length", "created_at"], name="post_length"))]
