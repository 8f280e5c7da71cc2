"""The command `manage.py chronos_worker`."""
from argparse import ArgumentParser
from typing import Any

from django.core.management.base import BaseCommand, CommandError

from .... import ChronosError, cli
from ..._project import ASYNC_CONCURRENCY, app, discover


class Command(BaseCommand):
    help = "Runs a Chronos worker for the project's tasks."

    def add_arguments(self, parser: ArgumentParser) -> None:
        cli.add_worker_arguments(parser, async_concurrency=ASYNC_CONCURRENCY)

    def handle(self, *args: str, **options: Any) -> None:
        discover()  # An error in a module needs its traceback.
        try:
            cli.execute(app, options)
        except (ChronosError, OSError, ValueError) as error:
            raise CommandError(error) from error
