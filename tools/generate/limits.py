"""Interprets the annotations that limit a field, and describes the limits in English."""
import dataclasses
import datetime
import re
from typing import Optional, Union

from schema import PUBLIC, Declaration, Field, Message, Schema

INT64_MAX = 2**63 - 1
# suffix: (factor, name in English)
DURATIONS = {"d": (86_400_000, "day"), "h": (3_600_000, "hour"), "m": (60_000, "minute"), "s": (1000, "second")}
SIZES = {"GiB": 2**30, "MiB": 2**20, "KiB": 2**10}
NUMBER_TYPES = {"int32": 2**31 - 1, "uint32": 2**32 - 1, "int64": INT64_MAX, "uint64": INT64_MAX}
# The annotations that @like copies, by the types to which they apply.
NUMBER_TAGS = {"min", "max", "allow"}
TEXT_TAGS = {"max_bytes", "chars"}
CHARACTER_CLASSES = {"printable": "no control characters", "multiline": "no control characters except newline and tab"}


@dataclasses.dataclass(frozen=True)
class Quantity:
    value: int
    source: str  # as written in the schema: "5m"
    meaning: str = ""  # "5 minutes"; empty for a plain number

    def __str__(self) -> str:
        return f"{self.value:,}" + (f" ({self.meaning})" if self.meaning else "")

    def short(self) -> str:
        return self.meaning or f"{self.value:,}"


def quantity(owner: Declaration, tag: str, text: str) -> Quantity:
    """Parses 100, 2^53, 5m (milliseconds), 64MiB (bytes), 2199-12-31 (the day's last millisecond) or -1 (meaning)."""
    is_time = owner.name.endswith("_ms")
    if match := re.fullmatch(r"(-?\d+)(?: \((.+)\))?", text):
        return Quantity(int(match[1]), match[1], match[2] or "")
    if match := re.fullmatch(r"2\^(\d+)", text):
        return Quantity(2 ** int(match[1]), text)
    if not is_time and (match := re.fullmatch(r"(\d+)([KMG]iB)", text)):
        return Quantity(int(match[1]) * SIZES[match[2]], text, f"{match[1]} {match[2]}")
    if is_time and (match := re.fullmatch(r"(-?\d+)([dhms])", text)):
        count, (factor, unit) = int(match[1]), DURATIONS[match[2]]
        return Quantity(count * factor, text, f"{count:,} {unit}{'s' * (count != 1)}")
    if is_time and re.fullmatch(r"\d{4}-\d\d-\d\d", text):
        days = (datetime.date.fromisoformat(text) - datetime.date(1970, 1, 1)).days + 1
        return Quantity(days * DURATIONS["d"][0] - 1, text, f"the end of {text}")
    owner.fail(f"@{tag} {text}: expected a number, a size such as 1MiB, or for a field *_ms a duration or a date")


class Limits:
    """The default and the limits of one field, including those that @like refers to."""

    def __init__(self, schema: Schema, message: Message, field: Field) -> None:
        self.field = field
        self.tags = tags = self._resolve(schema, field)

        def number(tag: str) -> Optional[Quantity]:
            return quantity(field, tag, tags[tag]) if tag in tags else None

        self.required = "required" in tags
        self.min, self.max, self.allow, self.initial = number("min"), number("max"), number("allow"), number("initial")
        self.max_bytes, self.max_key_bytes = number("max_bytes"), number("max_key_bytes")
        self.max_items = number("max_items")
        self.chars = tags.get("chars", "")
        self.default: Union[Quantity, str, None] = tags.get("default") if field.type == "string" else number("default")
        # Storing the default of a field with @level would change the hashes of the requests from before that level.
        self.stores_default = bool(self.default) and field.level == 1 and "defaults_not_stored" not in message.tags
        self.has_range = bool(self.min or self.max)
        self.lowest = self.min.value if self.min else int(self.required)
        self.highest = self.max.value if self.max else NUMBER_TYPES.get(field.type, 0)
        self._check()

    @staticmethod
    def _resolve(schema: Schema, field: Field) -> dict[str, str]:
        tags = {name: field.tag(name) for name in field.tags}
        if "like" not in tags:
            return tags
        owner, _, name = tags["like"].partition(".")
        message = schema.messages.get(PUBLIC + owner)
        model = next((f for f in message.fields if f.name == name), None) if message else None
        if not model or "like" in model.tags or model.type != field.type:
            field.fail(f"@like {tags['like']}: expected Message.field of the same type, without a @like of its own")
        copied = NUMBER_TAGS | TEXT_TAGS | {"max_key_bytes", "max_items"}
        return {name: model.tag(name) for name in model.tags if name in copied} | tags

    def _check(self) -> None:
        field = self.field
        applies = dict.fromkeys(NUMBER_TAGS | {"initial"}, field.type in NUMBER_TYPES and not field.is_map) | {
            "default": not field.repeated and not field.oneof and field.type in [*NUMBER_TYPES, "string"],
            "max_bytes": field.type in ("string", "bytes"), "chars": field.type == "string",
            "json": field.type == "string" and not field.repeated and not field.oneof,
            "max_items": field.repeated, "max_key_bytes": field.is_map}
        for tag in self.tags:
            if not applies.get(tag, True):
                field.fail(f"@{tag} does not apply to a field of this type")
        if self.chars not in ["", *CHARACTER_CLASSES] and not re.fullmatch(r"A-Za-z0-9[._@$*:/]*-?", self.chars):
            field.fail("@chars must be printable, multiline, or A-Za-z0-9 followed by punctuation with any - last")
        if self.has_range and not self.lowest <= self.highest <= NUMBER_TYPES[field.type]:
            field.fail("@min and @max must form a range that fits the field's type")
        if self.allow and not self.has_range:
            field.fail("@allow needs @min or @max")
        if isinstance(self.default, Quantity) and not self.lowest <= self.default.value <= self.highest:
            field.fail("@default is outside the field's range")

    @property
    def unit(self) -> str:
        """Returns the unit of a number, which follows from its name, or an empty string."""
        name = self.field.name
        if self.field.type not in NUMBER_TYPES:
            return ""
        if name.endswith("_ms"):
            is_date = self.max and re.fullmatch(r"\d+-\d+-\d+", self.max.source)
            return "timestamp" if is_date or "timestamp" in self.field.text else "milliseconds"
        return "thousandths" if name.endswith("_milli") else "bytes" if "bytes" in name.split("_") else ""

    def range_text(self, short: bool = False) -> str:
        """Returns the accepted numbers, in words that can follow "must be"."""
        def show(value: Quantity) -> str:
            if short and self.unit == "milliseconds" and value.value > 0 and not value.meaning:
                return f"{value} ms"
            return value.short() if short else str(value)

        low = show(self.min) if self.min else str(self.lowest)
        if not self.max or short and self.highest == INT64_MAX:
            text = f"at least {low}"
        elif self.lowest == 0 and (short or self.field.type.startswith("u")):
            text = f"at most {show(self.max)}"
        else:
            text = f"{low} to {show(self.max)}"
        if self.lowest > 0 and not (short or self.required or self.field.repeated):
            text = f"0 or {text}"
        return f"{text}, or {self.allow}" if self.allow else text

    def phrases(self, short: bool = False) -> list[str]:
        """Returns one phrase for each limit, for documentation."""
        def size(value: Quantity) -> str:
            return value.meaning or f"{value.value:,} bytes"

        each = " per value" if self.field.is_map else " each" if self.field.repeated else ""
        phrases = [
            self.max_items and f"at most {self.max_items} {'entries' if self.field.is_map else 'elements'}",
            self.has_range and self.range_text(short) + each,
            self.max_key_bytes and f"at most {size(self.max_key_bytes)} per key",
            self.max_bytes and f"at most {size(self.max_bytes)}{each}",
            self.chars and CHARACTER_CLASSES.get(self.chars, f"only the characters `{self.chars}`")]
        return [phrase for phrase in phrases if isinstance(phrase, str) and phrase]

    def description(self) -> str:
        """Returns the field's comment, followed by its annotations as sentences."""
        field, phrases = self.field, self.phrases()
        sentences = [
            field.text,
            self.default and f"The default is {self.default}.",
            self.initial and f"A new cluster starts with {self.initial}.",
            phrases and f"Limits: {'; '.join(phrases)}.",
            "submit_only" in field.tags and "It cannot be set in the job of a schedule.",
            field.gate and f"It requires feature level {field.gate}."]
        return " ".join(sentence for sentence in sentences if isinstance(sentence, str) and sentence)
