"""Writes files that are generated from the schemas in proto/. The name of each file selects its contents.

Usage: generate.py PATH...
"""
import pathlib
import sys
from typing import Callable

import commands
import field_rules
import labels
import methods
import openapi
import queue_settings
import records
import spec_options
import typescript
from schema import Schema, write_if_changed

OUTPUTS: dict[str, Callable[[Schema], str]] = {
    "field_numbers.h": lambda schema: records.field_numbers(schema) + commands.highest_number(schema),
    "records.h": records.structs,
    "record_shapes.h": records.shapes,
    "queue_limits.h": queue_settings.declarations,
    "queue_record_copies.h": queue_settings.record_copies,
    "queue_api_copies.h": queue_settings.api_copies,
    "command_functions.h": commands.declarations,
    "command_table.h": commands.table,
    "schema_limits.h": field_rules.constants,
    "rule_names.h": field_rules.declarations,
    "rule_tables.h": field_rules.tables,
    "json_fields.h": field_rules.json_fields,
    "api_handlers.h": methods.handlers,
    "method_table.h": methods.method_table,
    "route_table.h": methods.route_table,
    "call_rule_table.h": methods.call_rules,
    "spec_option_tables.h": spec_options.tables,
    "cli_names.h": spec_options.cli_names,
    "label_names.h": labels.declarations,
    "label_functions.h": labels.functions,
    "openapi.json": openapi.document,
    "types.ts": typescript.types,
    "forms.ts": typescript.forms,
    "labels.ts": labels.typescript,
}


def main() -> None:
    schema = Schema()
    for path in map(pathlib.Path, sys.argv[1:]):
        write_if_changed(path, OUTPUTS[path.name](schema))


if __name__ == "__main__":
    main()
