"""Creates the tables."""

from django.conf import settings
from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True
    dependencies = [migrations.swappable_dependency(settings.AUTH_USER_MODEL)]
    operations = [
        migrations.CreateModel(
            "Topic",
            [
                ("id", models.BigAutoField(primary_key=True)),
                ("name", models.CharField(max_length=100, unique=True)),
                ("posts_count", models.IntegerField(default=0)),
            ],
        ),
        migrations.CreateModel(
            "Post",
            [
                ("id", models.BigAutoField(primary_key=True)),
                ("topic", models.ForeignKey("forum.Topic", models.PROTECT)),
                ("author", models.ForeignKey(settings.AUTH_USER_MODEL, models.PROTECT)),
                ("created_at", models.DateTimeField(auto_now_add=True)),
                ("body", models.TextField()),
            ],
        ),
    ]
