"""The definitions of events are consistent, and the manual lists them."""

import re
from pathlib import Path

import pytest

from evictd.core import structs
from evictd_schemas import GrowthForecast, SuspectedLeak
from evictd_schemas.events.definition import DEFINITIONS, EventData, event_title
from evictd_schemas.events.pressure import EvictionDidNotHelp
from evictd_schemas.events.warnings import DiskFilling, LeakSuspected
from evictd_schemas.relief import Beneficiary

MANUAL = Path(__file__).parents[4] / "docs/reference/events.md"
ROW = re.compile(r"^\| `(\w+)` \| [a-z, ]+ \| (.* \| (?:info|warning|error) \|.*)$", re.MULTILINE)


def format_cells(definition):
    """Return the cells of an event's row that follow its reason and its workers."""
    places = {
        f"`{definition.notification}` notification": definition.notification,
        "report": definition.report_role,
        "Home Assistant": definition.in_home_assistant,
    }
    shown = ", ".join(place for place, is_shown in places.items() if is_shown)
    cells = (definition.title, definition.severity.name.lower(), shown)
    return " ".join(f"{cell} |".lstrip() for cell in cells)


@pytest.mark.parametrize("reason", DEFINITIONS)
def test_manual_has_a_row_for_the_event(reason):
    cells, rows = format_cells(DEFINITIONS[reason]), dict(ROW.findall(MANUAL.read_text()))
    assert rows.get(reason) == cells, f"{MANUAL} needs the row\n| `{reason}` | WORKER | {cells}"


def test_manual_lists_no_other_event():
    assert sorted(reason for reason, _ in ROW.findall(MANUAL.read_text())) == sorted(DEFINITIONS)


def test_titles_are_distinct_and_plain():
    titles = list(map(event_title, DEFINITIONS))
    assert len(set(titles)) == len(titles)
    assert [title for title in titles if re.search("[a-z][A-Z]", title)] == []
    assert event_title("FromAnotherProgram") == "FromAnotherProgram"


@pytest.mark.parametrize("definition", DEFINITIONS.values())
def test_definition_sets_only_known_class_variables_and_no_field_hides_one(definition):
    fields = set(definition.__struct_fields__)
    own = {name for name, value in vars(definition).items() if isinstance(value, str | int | tuple)}
    assert {name for name in own if not name.startswith("_")} <= set(EventData.__annotations__)
    assert fields & {*EventData.__annotations__, *vars(EventData)} == {"message"}


def test_reason_cannot_be_defined_twice():
    with pytest.raises(TypeError, match="Evicted is defined twice"):

        class Evicted(EventData, frozen=True):
            title = "Evicted again"


@pytest.mark.parametrize(
    ("definition", "source"),
    [
        (DiskFilling, GrowthForecast),
        (LeakSuspected, SuspectedLeak),
        (EvictionDidNotHelp, Beneficiary),
    ],
)
def test_event_has_every_field_of_the_struct_that_it_copies(definition, source):
    assert {field.name for field in structs.fields(source)} <= set(definition.__struct_fields__)
