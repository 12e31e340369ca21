"""Adds a column, and fills it in every row."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("forum", "0001_initial")]
    operations = [
        migrations.AddField("Post", "length", models.IntegerField(null=True)),
        migrations.RunSQL("UPDATE forum_post SET length = char_length(body)", migrations.RunSQL.noop),
    ]
