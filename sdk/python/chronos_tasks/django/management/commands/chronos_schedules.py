"""The command `manage.py chronos_schedules`."""
from argparse import ArgumentParser
from typing import Any

from django.core.management.base import BaseCommand, CommandError

from .... import ChronosError
from ...._common.schedules import describe
from ..._project import app, discover


class Command(BaseCommand):
    help = "Creates and updates the schedules that the project declares, and deletes those that it no longer declares."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--dry-run", action="store_true", help="print the changes without making them")

    def handle(self, *args: str, **options: Any) -> None:
        discover()  # An error in a module needs its traceback.
        try:
            changes = app.sync_schedules(dry_run=options["dry_run"])
        except (ChronosError, OSError, ValueError) as error:
            raise CommandError(error) from error
        for line in describe(changes, options["dry_run"]):
            self.stdout.write(line)
