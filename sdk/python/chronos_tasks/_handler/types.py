"""The conversion of arguments and results between annotated Python types and plain JSON.

Conversion is an option of App. With it, a value is decoded only if its annotation contains a type that JSON lacks.
An argument that is annotated as int, float, bool or str is checked, and all other values pass unchecked. Annotations
are evaluated at their first use, so they can name classes that are defined later.

The sender decodes each converted value as the receiver will, and rejects it if it has changed. By default, it accepts
the JSON form of a value, and any container for another. In strict mode, it checks all values and requires equality.

A long list of records of one class is processed field by field, with the same outcome as record by record. Each field
is a *column*, whose types are tested and whose values are compared in C.
"""
from __future__ import annotations

import ast
import contextlib
import dataclasses
import enum
import functools
import inspect
import json
import logging
import operator
import re
import sys
import types
import typing
from collections import abc
from collections.abc import Callable, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, NamedTuple, Union
from uuid import UUID

from .._common.errors import CheckpointError, InvalidStage
from .._common.jobs import JSON_SCALARS, Handle, JobInfo, plain_copy, snapshot, to_json
from .context import Final
from .signatures import annotations_of, signature_of

_SCALARS = (datetime, date, time, Decimal, UUID, enum.Enum)
# These are the types of the JSON values that fit each annotation.
_FITTING: dict[type, tuple[type, ...]] = {int: (int, bool), float: (float, int, bool), bool: (bool,), str: (str,)}
_UNIONS = (Union, getattr(types, "UnionType", Union))
_NONE = type(None)
# These are the errors of pydantic 2 and 1 that correspond to UnknownMember.
_UNKNOWN_TO_MODEL = {"extra_forbidden", "enum", "literal_error", "union_tag_invalid", "value_error.extra",
                     "type_error.enum", "value_error.const", "value_error.discriminated_union.invalid_discriminator"}
_PRIVATE = "__pydantic_private__"
_COLUMN_MIN = 8  # A shorter list is faster item by item.
_log = logging.getLogger("chronos_tasks")
_stage_hints: dict[tuple[str, object], Any] = {}  # The evaluated annotations of stages, by their text and module.


class UnknownMember(ValueError):
    """A value has a field or an enum member that its type lacks, so it may come from a newer version of the program."""


class _Form(NamedTuple):
    """The fields that the JSON form of a record contains."""

    unset: bool  # It has the fields of a model that were not set.
    derived: bool  # It has the fields of a dataclass with init=False.
    literals: bool = False  # It has the unset fields that are annotated with Literal, such as a discriminator.


_USUAL = _Form(unset=True, derived=False)


class _UnionSyntax(ast.NodeTransformer):
    """Rewrites `A | B`, which Python 3.9 cannot evaluate."""

    def visit_BinOp(self, node: ast.BinOp) -> ast.AST:
        members = ast.Tuple([self.visit(node.left), self.visit(node.right)], ast.Load())
        return ast.Subscript(ast.Name("_chronos_union", ast.Load()), members, ast.Load())


def _evaluate(annotation: Any, namespace: dict[str, Any], subject: str) -> Any:
    """Returns the type that an annotation names. If that is not possible, logs a warning and returns Any."""
    try:
        if isinstance(annotation, str) and sys.version_info < (3, 10):
            annotation = ast.unparse(_UnionSyntax().visit(ast.parse(annotation, mode="eval")))
        holder: Any = types.SimpleNamespace(__annotations__={"value": annotation})
        return typing.get_type_hints(holder, namespace, {"_chronos_union": Union})["value"]
    except Exception as error:
        _log.warning(
            "cannot evaluate the annotation of %s, so it stays plain JSON: %s; import the type at run time, or "
            "register the task with convert=False", subject, error)
        return Any


@functools.lru_cache(maxsize=None)
def _field_types(kind: type) -> dict[str, Any]:
    """Returns the hints of the fields of a dataclass, a TypedDict or a NamedTuple."""
    if not dataclasses.is_dataclass(kind):
        namespace = {**getattr(sys.modules.get(kind.__module__), "__dict__", {}), kind.__name__: kind}
        return {name: _evaluate(annotation, namespace, f"{kind.__name__}.{name}")
                for name, annotation in annotations_of(kind).items()}
    found = {}
    for field in dataclasses.fields(kind):
        owner = next(base for base in reversed(kind.__mro__)
                     if getattr(base, "__dataclass_fields__", {}).get(field.name) is field)
        namespace = {**getattr(sys.modules.get(owner.__module__), "__dict__", {}), owner.__name__: owner}
        found[field.name] = _evaluate(field.type, namespace, f"{kind.__name__}.{field.name}")
    return found


def _split(hint: Any) -> tuple[Any, tuple[Any, ...]]:
    """Returns the class and the type arguments of a hint. It looks through NewType and type aliases."""
    while hasattr(hint, "__supertype__") or type(hint).__name__ == "TypeAliasType":
        hint = hint.__supertype__ if hasattr(hint, "__supertype__") else hint.__value__
    return typing.get_origin(hint) or hint, typing.get_args(hint)


def _result_hint(hint: Any) -> Any:
    """Returns the type of a job's result for its handler's annotation, in which a handle stands for its result."""
    kind, arguments = _split(hint)
    if kind in _UNIONS:
        members = tuple(map(_result_hint, arguments))
        return hint if members == arguments else Union[members]
    return next(iter(arguments), Any) if isinstance(kind, type) and issubclass(kind, Handle) else hint


def _is_model(kind: type) -> bool:
    return any(base.__name__ == "BaseModel" and base.__module__.startswith("pydantic.") for base in kind.__mro__)


def _is_typed_dict(kind: type) -> bool:
    return issubclass(kind, dict) and hasattr(kind, "__total__")


def _is_record(kind: type) -> bool:
    return dataclasses.is_dataclass(kind) or _is_model(kind)


def _record_class(values: Sequence[Any]) -> Any:
    """Returns the class if the values are records of one class that is nothing but a record, and otherwise None."""
    kinds = set(map(type, values))
    if len(kinds) != 1 or issubclass(kind := kinds.pop(), (*_SCALARS, str, int, float, abc.Collection)):
        return None
    return kind if _is_record(kind) else None


def _has_own(kind: type, method: str) -> bool:
    """Returns True unless a model has the method, and has inherited it from pydantic's BaseModel."""
    owner = next((base for base in kind.__mro__ if method in vars(base)), None)
    return not (owner and owner.__module__ == "pydantic.main" and owner.__name__ == "BaseModel")


@functools.lru_cache(maxsize=1024)
def _list_adapter(kind: Any) -> Any:
    """Returns the TypeAdapter of pydantic 2 for a list of models."""
    return sys.modules["pydantic"].TypeAdapter(list[kind])


def _attribute(records: Sequence[Any], name: str) -> list[Any]:
    """Returns an attribute of each record, or None for a record that lacks it."""
    try:
        return list(map(operator.attrgetter(name), records))
    except AttributeError:
        return [getattr(record, name, None) for record in records]


def _columns(rows: Sequence[dict[str, Any]]) -> dict[str, list[Any]] | None:
    """Returns the values of each key, or None if the rows have different keys."""
    if len(set(map(len, rows))) != 1:
        return None
    try:
        return {name: list(map(operator.itemgetter(name), rows)) for name in rows[0]}
    except KeyError:
        return None


def _rows(columns: dict[str, list[Any]], count: int) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = [{} for _ in range(count)]
    for name, column in columns.items():
        for row, item in zip(rows, column):
            row[name] = item
    return rows


def _is_numeric(hint: Any) -> bool:
    """Returns True if the hint allows only numbers, booleans and None, which become strings as keys in JSON."""
    kind, arguments = _split(hint)
    if kind is typing.Literal:
        return not any(isinstance(encode(option), str) for option in arguments)
    return all(map(_is_numeric, arguments)) if kind in _UNIONS else kind in (int, float, bool, _NONE)


def _needs_conversion(hint: Any, outer: tuple[Any, ...] = ()) -> bool:
    kind, arguments = _split(hint)
    if isinstance(kind, type):
        if issubclass(kind, (*_SCALARS, tuple, abc.Set)) or _is_record(kind):
            return True
        if issubclass(kind, abc.Mapping) and arguments and _is_numeric(arguments[0]):
            return True
        if _is_typed_dict(kind):
            arguments = tuple(_field_types(typing.cast(Any, kind)).values())
    return hint not in outer and any(isinstance(argument, enum.Enum) or _needs_conversion(argument, (*outer, hint))
                                     for argument in arguments)


def _is_json_scalar(hint: Any) -> bool:
    """Returns True if the hint is int, float, bool or str, or one of them with None."""
    kind, arguments = _split(hint)
    if kind in _UNIONS and len(arguments) == 2 and _NONE in arguments:
        return any(map(_is_json_scalar, arguments))
    return isinstance(kind, type) and kind in _FITTING


def _unset(values: Sequence[Any], form: _Form) -> dict[int, dict[Any, Any]]:
    """Returns the fields of models that were not set and have a constant default, in the form of `exclude`.

    The keys are positions in `values`. A value without such fields has no entry.
    """
    found: dict[int, dict[Any, Any]] = {}
    for kind in (kinds := set(map(type, values))) - JSON_SCALARS:
        positions = range(len(values)) if len(kinds) == 1 else [i for i, v in enumerate(values) if type(v) is kind]
        if _is_model(kind):
            models = values if len(kinds) == 1 else [values[i] for i in positions]
            found.update((positions[i], fields) for i, fields in _unset_of_models(kind, models, form).items())
        elif issubclass(kind, (list, tuple, dict)):
            for i in positions:
                keys, items = (list(values[i]), list(values[i].values())) if issubclass(kind, dict) else (
                    range(len(values[i])), values[i])
                if inner := _unset(items, form):
                    found[i] = {keys[k]: fields for k, fields in inner.items()}
    return found


def _unset_of_models(kind: Any, models: Sequence[Any], form: _Form) -> dict[int, dict[Any, Any]]:
    is_current = hasattr(kind, "model_dump_json")
    given = _attribute(models, "__pydantic_fields_set__" if is_current else "__fields_set__")
    always_given = given[0] if given.count(given[0]) == len(given) else given[0].intersection(*given)
    found: dict[int, dict[Any, Any]] = {}
    for name, field in (kind.model_fields if is_current else kind.__fields__).items():
        column = _attribute(models, name)
        excluded: dict[int, Any] = _unset(column, form)
        if name not in always_given and field.default_factory in (None, list, dict, set) and not (
                form.literals and _split(field.annotation if is_current else field.type_)[0] is typing.Literal):
            default = field.default_factory() if field.default_factory else field.default
            excluded.update((i, True) for i, item in enumerate(column) if name not in given[i] and item == default)
        for i, fields in excluded.items():
            found.setdefault(i, {})[name] = fields
    return found


def _is_usual_legacy_model(kind: Any) -> bool:
    """Returns True for a model of pydantic 1 whose JSON is that of its dict(), and is parsed by parse_obj()."""
    return not (hasattr(kind, "model_dump_json") or any(_has_own(kind, name) for name in ("json", "dict", "parse_raw"))
                or "__root__" in kind.__fields__
                or (kind.__config__.json_dumps, kind.__config__.json_loads) != (json.dumps, json.loads))


def _legacy_encoder(kind: Any) -> Callable[[Any], Any]:
    """Returns the encoder for a model of pydantic 1, whose own would round a Decimal to a float."""
    return lambda value: str(value) if isinstance(value, Decimal) else kind.__json_encoder__(value)


def _dump_models(kind: Any, models: list[Any], unset: dict[int, dict[Any, Any]]) -> str | bytes | None:
    """Returns the JSON text of a list of models, or None if they must be encoded one by one."""
    if _is_usual_legacy_model(kind):
        omits = unset or getattr(kind, "__exclude_fields__", None) or getattr(kind, "__include_fields__", None)
        columns = None if omits else _columns(list(map(vars, models)))
        if columns and columns.keys() == kind.__fields__.keys() and all(
                JSON_SCALARS.issuperset(map(type, column)) for column in columns.values()):
            rows = _rows({kind.__fields__[name].alias: column for name, column in columns.items()}, len(models))
        else:
            rows = [model.dict(by_alias=True, exclude=unset.get(i)) for i, model in enumerate(models)]
        return json.dumps(rows, default=_legacy_encoder(kind))
    # Some of the options for JSON apply only if the model is the outermost value.
    if _has_own(kind, "model_dump_json") or any(name.startswith("ser_json") for name in kind.model_config):
        return None
    return bytes(_list_adapter(kind).dump_json(models, by_alias=True, exclude=unset or None, round_trip=True))


def _encode_all(values: list[Any], form: _Form) -> list[Any]:
    """Returns the JSON form of each value."""
    if JSON_SCALARS.issuperset(map(type, values)):
        return list(values)
    kind = len(values) >= _COLUMN_MIN and _record_class(values)
    if kind and _is_model(kind):
        if text := _dump_models(kind, values, {} if form.unset else _unset(values, form)):
            return list(json.loads(text))
    elif kind and (columns := _field_columns(kind, values, form.derived)) is not None:
        return _rows({name: _encode_all(column, form) for name, column in columns.items()}, len(values))
    return [encode(value, form) for value in values]


def encode(value: Any, form: _Form = _USUAL) -> Any:
    """Returns a copy of a value, with all supported types replaced by their JSON forms."""
    if type(value) in JSON_SCALARS:
        return value
    if isinstance(value, enum.Enum):
        return encode(value.value)
    if isinstance(value, (str, int, float)):
        return value
    if isinstance(value, (date, time)):
        return value.isoformat()
    if isinstance(value, (Decimal, UUID)):
        return str(value)
    if isinstance(value, abc.Mapping):
        return {encode(key): encode(item, form) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return _encode_all(value if type(value) is list else list(value), form)
    if isinstance(value, abc.Set):  # A repeated idempotency key needs the same order in every process.
        return sorted((encode(item, form) for item in value), key=repr)
    if _is_model(type(value)):
        options = {"by_alias": True, "exclude": None if form.unset else _unset([value], form).get(0)}
        if hasattr(value, "model_dump_json"):
            return json.loads(value.model_dump_json(round_trip=True, **options))
        return json.loads(value.json(encoder=_legacy_encoder(type(value)), **options))
    if dataclasses.is_dataclass(type(value)):
        return {name: encode(item, form) for name, item in _fields(value, form.derived).items()}
    return value


def _is_plain(value: Any) -> bool:
    """Returns True if the value consists only of JSON's own types."""
    if type(value) is dict:
        return all(type(key) is str and _is_plain(item) for key, item in value.items())
    return all(map(_is_plain, value)) if type(value) is list else type(value) in JSON_SCALARS


def _fields(record: Any, derived: bool) -> dict[str, Any]:
    """Returns the fields of a record. With `derived`, it includes the compared fields that have init=False."""
    if _is_model(type(record)):
        return dict(record)
    return {field.name: getattr(record, field.name) for field in dataclasses.fields(record)
            if field.init or derived and field.compare and hasattr(record, field.name)}


def _field_columns(kind: Any, records: Sequence[Any], derived: bool) -> dict[str, list[Any]] | None:
    """Returns the columns of _fields() for records of one class, or None if they have different fields."""
    if _is_model(kind):
        columns = _columns(list(map(vars, records)))
        # Pydantic 2 iterates over the public attributes and the extra fields.
        if (columns is None or any(name.startswith("_") for name in columns) or _has_own(kind, "__iter__")
                or any(_attribute(records, "__pydantic_extra__"))):
            return _columns(list(map(dict, records)))
        return columns
    try:
        return {field.name: list(map(operator.attrgetter(field.name), records)) for field in dataclasses.fields(kind)
                if field.init or derived and field.compare}
    except AttributeError:
        return None


def _is_same_scalar(sent: Any, received: Any, strict: bool) -> bool:
    if isinstance(sent, enum.Enum) and isinstance(received, enum.Enum):
        return sent is received or not strict and bool(sent == received)
    if not isinstance(received, _SCALARS):
        return bool(sent == received)
    if isinstance(sent, (str, int, float)):  # The caller has passed the JSON form.
        return not strict or sent == received
    if strict and getattr(sent, "tzinfo", None) and not getattr(received, "tzinfo", None):
        return False  # A time with a ZoneInfo has no offset, and compares equal to a naive one.
    return isinstance(sent, type(received)) and (encode(sent) == encode(received) or sent == received)


def _first_change(sent: Sequence[Any], received: Sequence[Any], path: Callable[[int], str], strict: bool) -> str:
    """Does the same as _change() for each pair of items. `path` describes a position."""
    if len(sent) >= _COLUMN_MIN and (kinds := list(map(type, sent))) == list(map(type, received)):
        if JSON_SCALARS.issuperset(kinds) and all(map(operator.eq, sent, received)):
            return ""
        if (kind := _record_class(sent)) and not (
                strict and _attribute(sent, _PRIVATE) != _attribute(received, _PRIVATE)):
            ours, theirs = _field_columns(kind, sent, strict), _field_columns(kind, received, strict)
            if ours is not None and theirs is not None and ours.keys() == theirs.keys():
                changes = (_first_change(column, theirs[name], functools.partial(_field_path, path, name), strict)
                           for name, column in ours.items())
                return next(filter(None, changes), "")
    return next(filter(None, (_change(a, b, path(i), strict) for i, (a, b) in enumerate(zip(sent, received)))), "")


def _field_path(path: Callable[[int], str], name: str, position: int) -> str:
    return f"{path(position)}.{name}"


def _change(sent: Any, received: Any, path: str, strict: bool) -> str:
    """Describes the first part of a value that arrives changed, without its content. Returns "" if there is none."""
    if type(sent) in JSON_SCALARS and type(sent) is type(received) and sent == received:
        return ""
    problem = f"{path} would arrive as " + (
        "another value" if type(sent) is type(received) else f"{type(received).__name__}, not {type(sent).__name__}")
    containers = (list, tuple, abc.Set)
    if _is_record(type(sent)):
        if type(sent) is not type(received):
            return problem
        if strict and getattr(sent, _PRIVATE, None) != getattr(received, _PRIVATE, None):
            return f"{path} would arrive without its private attributes"
        fields = _fields(received, strict)
        parts = [(item, fields.get(name), f"{path}.{name}") for name, item in _fields(sent, strict).items()]
    elif isinstance(sent, abc.Mapping):
        if not isinstance(received, abc.Mapping):  # The caller has passed the JSON form of a record.
            return problem if strict else ""
        if len(sent) != len(received):
            return problem
        if strict and isinstance(sent, dict) and any(dict.get(sent, key) is not item for key, item in sent.items()):
            return problem  # The items of a class such as Django's QueryDict omit some of its values.
        parts = [*((a, b, f"a key of {path}") for a, b in zip(sent, received)),
                 *((a, b, f"{path}[...]") for a, b in zip(sent.values(), received.values()))]
    elif isinstance(sent, containers) and isinstance(received, containers):
        if len(sent) != len(received) or strict and any(
                isinstance(sent, kind) != isinstance(received, kind) for kind in containers):
            return problem
        if isinstance(sent, abc.Set) or isinstance(received, abc.Set):
            sent, received = (sorted(items, key=lambda item: repr(encode(item))) for items in (sent, received))
        return _first_change(list(sent), list(received), lambda i: f"{path}[{i}]", strict)
    else:
        return "" if _is_same_scalar(sent, received, strict) else problem
    return next(filter(None, (_change(*part, strict) for part in parts)), "")


def _ignored_field(value: Any, kept: Any) -> str:
    """Returns the name of a field that a JSON value has and its decoded copy lacks, or "" if there is none."""
    if isinstance(value, dict) and isinstance(kept, dict):
        names = (_ignored_field(item, kept[key]) if key in kept else key if key.isidentifier() else ""
                 for key, item in value.items())
        return next(filter(None, names), "")
    if isinstance(value, list) and isinstance(kept, list):
        return next(filter(None, map(_ignored_field, value, kept)), "")
    return ""


def _expect(value: Any, *kinds: type) -> Any:
    if type(value) not in kinds:
        raise TypeError(f"expected {kinds[0].__name__}, but got {type(value).__name__}")
    return value


def _iso(text: str) -> str:
    """Adapts a timestamp from another language. Before Python 3.11, "Z" and most fractions are rejected."""
    return re.sub(r"\.(\d+)", lambda match: f".{match[1]:0<6.6}", re.sub("[Zz]$", "+00:00", text))


def _is_plain_match(hint: Any, value: Any) -> bool:
    """Returns True if the hint needs no conversion and describes this kind of JSON value."""
    kind, arguments = _split(hint)
    if _needs_conversion(hint) or not isinstance(kind, type):
        return kind is Any or kind is typing.Literal and value in arguments
    if isinstance(value, dict) and issubclass(kind, abc.Mapping):
        return True
    return kind in (Any, object, type(value)) or (kind, type(value)) in ((float, int), (abc.Sequence, list))


def _error_type(*causes: Exception) -> type[ValueError]:
    return UnknownMember if any(isinstance(cause, UnknownMember) for cause in causes) else ValueError


def _decode_union(members: list[Any], value: Any) -> Any:
    """Returns the value unchanged if the union allows that, or else as the member that it fits best."""
    if len(members) == 1:
        return decode(members[0], value)
    if not any(map(_needs_conversion, members)) or any(_is_plain_match(member, value) for member in members):
        return value
    errors, fitting = [], []
    for member in sorted(filter(_needs_conversion, members), key=lambda member: member is not date):
        try:  # date comes first, because datetime would accept a date too.
            fitting.append(decode(member, value))
        except (TypeError, ValueError, ArithmeticError) as error:
            errors.append(error)
    if not fitting:
        raise _error_type(*errors)("; ".join(map(str, errors)))
    if len(fitting) > 1 and isinstance(value, dict):
        fitting = [item for item in fitting if isinstance(form := encode(item), dict) and form.keys() == value.keys()
                   ] or fitting
        if len(names := sorted({type(item).__name__ for item in fitting})) > 1:
            raise ValueError(f"the value fits {' and '.join(names)}; distinguish them with a Literal field")
    return fitting[0]


def _decode_key(hint: Any, key: str) -> Any:
    kind = _split(hint)[0]
    if isinstance(kind, type) and issubclass(kind, enum.Enum):
        return decode(hint, {str(member.value): member.value for member in kind}.get(key, key))
    return int(key) if kind is int else decode(hint, json.loads(key) if _is_numeric(hint) else key)


def _decode_container(kind: type, arguments: tuple[Any, ...], value: Any) -> Any:
    if issubclass(kind, abc.Mapping):
        keys, items = arguments if len(arguments) == 2 else (Any, Any)
        return {_decode_key(keys, key): decode(items, item) for key, item in _expect(value, dict).items()}
    if kind is tuple and arguments and arguments[-1] is not ...:
        if len(_expect(value, list)) != len(arguments):
            raise ValueError(f"expected {len(arguments)} items, but got {len(value)}")
        return tuple(map(decode, arguments, value))
    decoded = _decode_all(arguments[0] if arguments else Any, _expect(value, list))
    if issubclass(kind, abc.Set):
        return frozenset(decoded) if kind is frozenset else set(decoded)
    return tuple(decoded) if kind is tuple else decoded


def _decode_record(kind: Any, value: Any) -> Any:
    """Returns a dataclass or a TypedDict."""
    hints = _field_types(kind)
    fields = {name: decode(hints.get(name, Any), item) for name, item in _expect(value, dict).items()}
    derived = {name: fields.pop(name) for name, field in getattr(kind, "__dataclass_fields__", {}).items()
               if not field.init and name in fields}
    try:
        record = kind(**fields)
    except TypeError:
        if unknown := fields.keys() - hints.keys():
            raise UnknownMember(f"it has the unknown field {min(unknown)}") from None
        raise
    for name, item in derived.items():
        object.__setattr__(record, name, item)  # The class may be frozen.
    return record


def _decode_model(kind: Any, value: Any) -> Any:
    parse = kind.model_validate_json if hasattr(kind, "model_validate_json") else kind.parse_raw
    try:
        return parse(json.dumps(value))
    except ValueError as error:
        if any(item["type"] in _UNKNOWN_TO_MODEL for item in getattr(error, "errors", list)()):
            raise UnknownMember(str(error)) from error
        raise


def _decode_all(hint: Any, values: list[Any]) -> list[Any]:
    """Returns a new list with each JSON value as the hinted type."""
    if len(values) >= _COLUMN_MIN:
        (kind, arguments), kinds = _split(hint), set(map(type, values))
        if kind in _UNIONS and len(arguments) == 2 and _NONE in arguments:
            kind = _split(arguments[arguments[0] is _NONE])[0]
        if kind is Any or isinstance(kind, type) and kinds <= {*_FITTING.get(kind, ()), _NONE}:
            return list(values)
        if isinstance(kind, type) and kinds == {dict} and (records := _decode_records(kind, values)) is not None:
            return records
    return [decode(hint, value) for value in values]


def _decode_records(kind: Any, rows: list[dict[str, Any]]) -> list[Any] | None:
    """Returns the rows as models or dataclasses, or None if they must be decoded one by one."""
    if issubclass(kind, (*_SCALARS, abc.Collection)):
        return None
    if _is_model(kind):
        is_legacy = _is_usual_legacy_model(kind)
        if not is_legacy and (_has_own(kind, "model_validate_json") or not kind.__pydantic_complete__):
            return None
        try:
            text = json.dumps(rows)  # A validator may change its input, so it gets a copy.
            return list(map(kind.parse_obj, json.loads(text)) if is_legacy else _list_adapter(kind).validate_json(text))
        except ValueError:  # The model itself reports the error, because it may be configured to hide its input.
            return None
    if not dataclasses.is_dataclass(kind) or (columns := _columns(rows)) is None:
        return None
    hints, declared = _field_types(kind), kind.__dataclass_fields__
    if not all(name in hints and declared[name].init for name in columns):
        return None
    decoded = {name: _decode_all(hints[name], column) for name, column in columns.items()}
    is_same = all(all(map(operator.is_, decoded[name], column)) for name, column in columns.items())
    target: Any = kind
    return [target(**fields) for fields in (rows if is_same else _rows(decoded, len(rows)))]


def decode(hint: Any, value: Any) -> Any:
    """Returns the JSON value as the hinted type. None stays None, whatever the hint."""
    kind, arguments = _split(hint)
    if value is None:
        return None
    if kind in _UNIONS:
        return _decode_union([member for member in arguments if member is not _NONE], value)
    if kind is typing.Literal:
        for option in arguments:
            if encode(option) == value:
                return option
        raise UnknownMember(f"expected one of {', '.join(map(repr, arguments))}")
    if not isinstance(kind, type):
        return value
    if kind is int and type(value) is float and value.is_integer():
        return int(value)
    if kind in _FITTING:
        return _expect(value, *_FITTING[kind])
    target: Any = kind
    if issubclass(kind, enum.Enum):
        try:
            return target(value)
        except ValueError as error:
            raise UnknownMember(str(error)) from None
    if issubclass(kind, (date, time)):
        return target.fromisoformat(_iso(_expect(value, str)))
    if issubclass(kind, Decimal):
        try:
            return target(str(_expect(value, str, int, float)))
        except ArithmeticError:
            raise ValueError("expected a decimal number") from None
    if issubclass(kind, UUID):
        return target(_expect(value, str))
    if _is_model(kind):
        return _decode_model(target, value)
    if issubclass(kind, tuple) and hasattr(kind, "_fields"):
        hints = tuple(_field_types(target).get(name, Any) for name in target._fields)
        return target(*_decode_container(tuple, hints, value))
    if dataclasses.is_dataclass(kind) or _is_typed_dict(kind):
        return _decode_record(target, value)
    if kind in (list, tuple, set, frozenset, dict, abc.Set) or kind.__module__ == "collections.abc" and arguments:
        return _decode_container(kind, arguments, value)
    return value


def _encode_unchanged(hint: Any, value: Any, name: str, forms: list[_Form], strict: bool) -> tuple[Any, str]:
    """Returns the JSON form of a value and "", or else None and the reason why it would not arrive as it is."""
    if hint is None:
        with contextlib.suppress(TypeError, ValueError, RecursionError):  # The code below explains a problem.
            return plain_copy(value), ""
    for form in forms:
        try:
            if hint is None:  # Conversion is on, so the default advice would mislead.
                advice = "pass plain JSON, or use an annotation that exists at run time and that the SDK converts"
                text = to_json(value, advice)
                if strict and (received := json.loads(text)) != value:
                    problem = _change(value, received, name, strict) or f"{name} would arrive as another value"
                    return None, f"{problem}; {advice}"
                return snapshot(value), ""
            encoded = encode(value, form)
            text = to_json(encoded)
            received = decode(hint, json.loads(text))
            if not strict and _is_plain(value):  # The caller has passed the JSON form.
                return encoded, ""
            if not (problem := _change(value, received, name, strict)):
                return encoded, ""
        except (TypeError, ValueError, ArithmeticError, RecursionError) as error:
            problem = str(error)
    return None, problem


def _namespace_of(function: Callable[..., Any]) -> dict[str, Any]:
    """Returns the global names in which the annotations of a function are evaluated."""
    function = inspect.unwrap(function)
    function = inspect.unwrap(function.func) if isinstance(function, functools.partial) else function
    return getattr(function, "__globals__", None) or getattr(inspect.getmodule(function), "__dict__", {})


class TaskTypes:
    """The conversions of one task. The decoding methods raise ValueError if a value does not fit its annotation."""

    def __init__(self, name: str, function: Callable[..., Any], enabled: bool, strict: bool) -> None:
        self._name = name
        self._function = function
        self._enabled = enabled
        self.strict = enabled and strict
        # The first form that arrives unchanged is sent. A model may need an unset field, such as a discriminator.
        self._forms = [_Form(False, strict), *[_Form(False, strict, literals=True)] * strict, _Form(True, strict)]

    @functools.cached_property
    def _signature(self) -> inspect.Signature:
        """It is read at its first use, because that evaluates the annotations from Python 3.14 on."""
        return signature_of(self._function)

    @functools.cached_property
    def _hints(self) -> dict[str, Any]:
        """The hints that need a conversion or a check, by parameter. The special names are "**" and "return"."""
        annotations = {"**" if p.kind == p.VAR_KEYWORD else p.name: p.annotation
                       for p in self._signature.parameters.values()}
        annotations["return"] = self._signature.return_annotation
        namespace = _namespace_of(self._function)
        hints = {name: _evaluate(annotation, namespace, f"{name} in task {self._name}")
                 for name, annotation in annotations.items()
                 if self._enabled and annotation is not inspect.Parameter.empty}
        if "return" in hints:
            hints["return"] = _result_hint(hints["return"])
        return {name: hint for name, hint in hints.items()
                if _needs_conversion(hint) or name != "return" and _is_json_scalar(hint)}

    def _hint(self, argument: str) -> Any:
        return self._hints.get(argument if argument in self._signature.parameters else "**")

    def converts(self, argument: str) -> bool:
        return _needs_conversion(self._hint(argument))

    def _decode(self, subject: str, hint: Any, value: Any) -> Any:
        if hint is None or hint is type(value):
            return value
        try:
            decoded = decode(hint, value)
            # By default, a model drops a field that a newer version of the program has added.
            if self.strict and (kept := encode(decoded, self._forms[-1])) != value and (
                    name := _ignored_field(value, json.loads(to_json(kept)))):
                raise UnknownMember(f"it has the unknown field {name}")
            return decoded
        except (TypeError, ValueError, ArithmeticError, RecursionError) as error:
            raise _error_type(error)(f"{subject} of {self._name} is not a valid {inspect.formatannotation(hint)}: "
                                     f"{error}; to receive plain JSON, register the task with convert=False") from error

    def _encode_argument(self, name: str, value: Any) -> Any:
        encoded, problem = _encode_unchanged(self._hint(name), value, name, self._forms, self.strict)
        if problem:
            raise TypeError(f"cannot pass the argument {name} to {self._name}: {problem}")
        return encoded

    def encode_arguments(self, arguments: dict[str, Any]) -> dict[str, Any]:
        """Returns the input of a job, which shares nothing with the arguments."""
        if not self._enabled:
            return arguments if JSON_SCALARS.issuperset(map(type, arguments.values())) else dict(snapshot(arguments))
        return {name: value if type(value) in (str, int, bool, _NONE) and self._hint(name) in (None, type(value))
                else self._encode_argument(name, value) for name, value in arguments.items()}

    def decode_arguments(self, arguments: dict[str, Any]) -> dict[str, Any]:
        if not self._hints:
            return arguments
        return {name: self._decode(f"argument {name}", self._hint(name), value) for name, value in arguments.items()}

    def encode_result(self, value: Any) -> Any:
        """Returns the JSON form of a result. If it is checked, raises Final unless it would arrive as it is."""
        if "return" not in self._hints and not self.strict:
            return encode(value) if self._enabled else value
        forms = self._forms if self.strict else self._forms[-1:]
        encoded, problem = _encode_unchanged(self._hints.get("return"), value, "result", forms, self.strict)
        if problem:
            raise Final(f"cannot return the result of {self._name}: {problem}; correct the result or its annotation")
        return encoded

    def result_decoder(self) -> Callable[[Any], Any] | None:
        """Returns the function that converts a JSON result, or None if results need no conversion."""
        if "return" not in self._hints:
            return None
        return lambda value: self._decode("the result", self._hints["return"], value)

    def of_stage(self, name: str, function: Callable[..., Any]) -> StageTypes:
        """Returns the conversion for the result of one of the task's stages."""
        return StageTypes(f"stage {name!r}", function, self._enabled, self.strict)


class StageTypes(TaskTypes):
    """The conversion of a stage's result. The arguments of its function never leave the process."""

    @functools.cached_property
    def _hints(self) -> dict[str, Any]:
        try:
            annotation = self._signature.return_annotation if self._enabled else inspect.Parameter.empty
        except ValueError:  # The function is written in C.
            return {}
        if annotation is inspect.Parameter.empty:
            return {}
        namespace = _namespace_of(self._function)
        key = annotation if isinstance(annotation, str) else "", namespace.get("__name__")
        if (hint := _stage_hints.get(key)) is None:
            hint = _evaluate(annotation, namespace, f"the result of {self._name}")
            if all(key):
                _stage_hints[key] = hint
        return {"return": hint} if _needs_conversion(hint) else {}

    def to_stored(self, result: Any) -> bytes:
        if isinstance(result, Handle):
            raise InvalidStage(f"{self._name} cannot return the handle of a job or batch; submit it outside of the "
                               "stage, or return its id")
        try:
            return to_json(self.encode_result(result))
        except Final as error:
            raise InvalidStage(str(error)) from None
        except (TypeError, ValueError, RecursionError) as error:
            raise InvalidStage(f"the result of {self._name} is not JSON: {error}") from None

    def from_stored(self, value: Any) -> Any:
        try:
            return self._decode("the saved result", self._hints.get("return"), value)
        except ValueError as error:
            raise CheckpointError(f"the saved result of {self._name} does not fit its annotation: {error.__cause__}; "
                                  "rename the stage so that it runs again, or retry the job from the start") from error


class ResultTypes(dict[str, TaskTypes]):
    """The conversions of an app's tasks, by name."""

    def __init__(self, prefix: str = "") -> None:
        super().__init__()
        self._prefix = prefix

    def _find(self, task: str) -> TaskTypes | None:
        """A stored job from before the app was namespaced has the plain name."""
        return self.get(task) or self.get(self._prefix + task)

    def exist(self) -> bool:
        """Returns True if any task's results need a conversion."""
        return any(task.result_decoder() for task in self.values())

    def decode(self, task: str, value: Any) -> Any:
        """Converts a JSON result of the named task. The result of any other job stays as it is."""
        decoder = found.result_decoder() if (found := self._find(task)) else None
        return decoder(value) if decoder else value

    def of_handle(self, job: JobInfo) -> Callable[[Any], Any] | None:
        """Returns the decoder for a job that is known only by its id. Only strict mode has one."""
        task = self._find(job.task or "")
        return task.result_decoder() if task and task.strict else None
