"""Every setting, option, label and message field refuses numbers that are out of range.

The cases come from the schemas and the command tree, so a new field is covered without a new test.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import click
import msgspec
import pytest
from click.testing import CliRunner
from msgspec import inspect

from evictd.config import load_text
from evictd.core.errors import InputError
from evictd.interfaces.cli.commands import evictd
from evictd.interfaces.cli.parameter_types import Duration
from evictd.interfaces.cli.simulate import simulate_command
from evictd.messages.observations import observation_problems
from evictd.messages.validation.decoding import decode
from evictd.runtimes.docker.labels import parse_labels
from evictd_schemas import Observation, topics
from evictd_schemas.configuration import Configuration

KeyPath = tuple[str | int, ...]

HUGE = "9" * 30
NUMBERS = ("1e310", "-1e310", "1e300", "inf", "nan", HUGE, f"-{HUGE}", "9" * 5000)
AMOUNTS = (*NUMBERS, ".inf", "nan%", "inf%", "1e30%", "1e310%", f"{HUGE}s", "99999999999h")
FINITE_FLOATS = ("1e300", HUGE, f"-{HUGE}")
TIMES = ('"10000-01-01T00:00:00Z"', '"0000-01-01T00:00:00Z"', "1e310", HUGE)
NUMERIC_OR_TEXT = (inspect.IntType, inspect.FloatType, inspect.StrType)
MARK = "@value@"
SCENARIOS = Path(__file__).parents[1] / "simulation" / "scenarios"


def walk(kind: inspect.Type, path: KeyPath = ()) -> Iterator[tuple[KeyPath, inspect.Type]]:
    """Yield the path and type of every scalar."""
    match kind:
        case inspect.Metadata():
            yield from walk(kind.type, path)
        case inspect.UnionType():
            for member in kind.types:
                yield from walk(member, path)
        case inspect.StructType():
            for field in kind.fields:
                yield from walk(field.type, (*path, field.encode_name))
        case inspect.DictType():
            yield from walk(kind.value_type, (*path, "key"))
        case inspect.CollectionType():
            yield from walk(kind.item_type, (*path, 0))
        case _:
            yield path, kind


def build(kind: inspect.Type, path: KeyPath | None) -> Any:
    """Build a document with the required fields, and with `MARK` at `path` unless that is None."""
    if path == ():
        return MARK
    match kind:
        case inspect.Metadata():
            return build(kind.type, path)
        case inspect.UnionType():
            return build(kind.types[0], path)
        case inspect.StructType():
            return {
                field.encode_name: build(field.type, path[1:] if is_on_path else None)
                for field in kind.fields
                if (is_on_path := bool(path) and field.encode_name == path[0]) or field.required
            }
        case inspect.DictType():
            return {"key": build(kind.value_type, path[1:])} if path else {}
        case inspect.CollectionType():
            return [build(kind.item_type, path[1:])] if path else []
    return {inspect.StrType: "a", inspect.DateTimeType: "2026-01-01T00:00:00Z"}.get(type(kind), 1)


def render(document: Any, value: str) -> str:
    return json.dumps(document, separators=(",", ":")).replace(f'"{MARK}"', value)


def find_errors(document: Any, path: KeyPath, value: str) -> set[str]:
    """Load a configuration, and return the lines of its error that name the setting."""
    try:
        load_text(render(document, value), "evictd.yaml")
    except InputError as error:
        key = next(part for part in reversed(path) if isinstance(part, str))
        return {line for line in str(error).splitlines() if key in line}
    return set()


@pytest.mark.parametrize(
    "section", [key for key in Configuration.__struct_encode_fields__ if key != "nodes"]
)
def test_settings(section: str) -> None:
    """`nodes` repeats the other sections."""
    root, accepted = inspect.type_info(Configuration), []
    for path, scalar in dict(walk(root)).items():
        if path[0] != section or not isinstance(scalar, NUMERIC_OR_TEXT):
            continue
        document = build(root, path)
        if not any("'word'" in line for line in find_errors(document, path, "word")):
            continue  # free text, such as a name
        unrelated = find_errors(document, path, "2000")
        values = AMOUNTS if isinstance(scalar, inspect.StrType) else NUMBERS
        accepted += [
            (path, value[:32])
            for value in values
            if find_errors(document, path, value) <= unrelated
        ]
    assert accepted == []


@pytest.mark.parametrize("kind", topics.TOPICS, ids=lambda kind: kind.path)
def test_messages(kind: topics.Topic[Any]) -> None:
    root, accepted = inspect.type_info(kind.message), []
    for path, scalar in dict(walk(root)).items():
        if not isinstance(scalar, inspect.IntType | inspect.FloatType | inspect.DateTimeType):
            continue
        payload = render(build(root, path), "MARK")
        for value in TIMES if isinstance(scalar, inspect.DateTimeType) else NUMBERS:
            is_estimate = kind in (topics.PRESSURE, topics.DECISION) and value in FINITE_FLOATS
            if is_estimate and isinstance(scalar, inspect.FloatType):
                continue
            for form in with_compact_form(payload.replace("MARK", value).encode(), kind.message):
                decoded = decode(kind.message, form, "a")
                problems = decoded.problems
                if not problems and isinstance(decoded.message, Observation):
                    found = observation_problems("a", decoded.message, None)
                    problems = [problem for problem in found if "magnitude" in problem.reason]
                if not problems:
                    accepted.append((path, value[:32]))
    assert accepted == []


def with_compact_form(payload: bytes, message_type: type) -> Iterator[bytes]:
    """Yield a payload, and the form in which evictd would write it, which is decoded faster."""
    yield payload
    with suppress(msgspec.DecodeError):
        yield msgspec.json.encode(msgspec.json.decode(payload, type=message_type))


def list_parameters(command: click.Command) -> Iterator[tuple[click.Command, click.Parameter]]:
    yield from ((command, parameter) for parameter in command.params)
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from list_parameters(command.get_command(context, name))


def test_options() -> None:
    numeric = (Duration, click.types.IntParamType, click.types.FloatParamType)
    accepted = set()
    for command, parameter in list_parameters(evictd):
        for value in AMOUNTS if isinstance(parameter.type, numeric) else ():
            with suppress(click.BadParameter):
                parameter.type.convert(value, parameter, click.Context(command))
                accepted.add((parameter.opts[0], value[:32]))
    assert accepted == {("--timeout", "inf"), ("--since", "inf"), ("--seconds", "inf")}


@pytest.mark.parametrize("value", NUMBERS, ids=lambda value: value[:32])
def test_labels(value: str) -> None:
    for labels in ({"evictd.priority": value}, {"evictd.responders": f"acme.io/drain:{value}"}):
        problems = parse_labels(labels, {}, "shop").problems
        assert len(problems) == 1
        assert next(iter(labels)) in problems[0]


@pytest.mark.parametrize("value", ["1e310", "-1e310", "1e310%", HUGE])
def test_scenario_readings(value: str, tmp_path: Path) -> None:
    scenario = (SCENARIOS / "threshold-single-spike.yaml").read_text()
    file = tmp_path / "scenario.yaml"
    file.write_text(re.sub(r"(?s)(.*memory.available: )[^,}\n]*", rf'\1"{value}"', scenario))
    with pytest.raises(InputError, match="out of range"):
        CliRunner().invoke(simulate_command, [str(file)], catch_exceptions=False)


def test_out_of_range_number_never_reaches_further_validation():
    payload = b'{"node":"a","time":"2026-01-01T00:00:00Z","signals":{"memory.available":%s}}'
    decoded = decode(Observation, payload % (b'{"available":%d,"capacity":1}' % 10**400), "a")
    assert [problem.field for problem in decoded.problems] == ["signals.memory.available.available"]
    assert list(observation_problems("a", decoded.message, None)) == []
