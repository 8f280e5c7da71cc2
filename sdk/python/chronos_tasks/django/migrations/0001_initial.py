"""Creates the table of the outbox."""
import uuid

from django.db import migrations, models
from django.utils import timezone


class Migration(migrations.Migration):
    initial = True

    operations = [
        migrations.CreateModel(
            name="OutboxJob",
            fields=[
                ("id", models.BigAutoField(primary_key=True, serialize=False)),
                ("key", models.UUIDField(default=uuid.uuid4)),
                ("request", models.TextField()),
                ("unique_key", models.CharField(max_length=64, null=True)),
                ("created_at", models.DateTimeField(default=timezone.now)),
                ("retry_at", models.DateTimeField(null=True)),
                ("error", models.TextField(default="")),
            ],
            options={"db_table": "chronos_tasks_outbox", "default_permissions": ()},
        ),
        migrations.AddIndex("OutboxJob", models.Index(fields=["unique_key", "id"], name="chronos_tasks_outbox_order")),
    ]
