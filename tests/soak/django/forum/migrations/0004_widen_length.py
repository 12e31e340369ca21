"""Changes the type of a column, which rewrites the table and its indexes."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("forum", "0003_index_length")]
    operations = [migrations.AlterField("Post", "length", models.BigIntegerField(null=True))]
