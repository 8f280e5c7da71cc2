"""The configuration of the Django application."""
from django.apps import AppConfig


class ChronosConfig(AppConfig):
    name = "chronos_tasks.django"
    label = "chronos_tasks"
    verbose_name = "Chronos"
