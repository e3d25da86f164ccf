"""Every Python name of each release works at its old path, with the same arguments and members."""

import json
from importlib import import_module
from pathlib import Path

import pytest
from tests.compat.conftest import for_releases_with
from tests.compat.surface import accepts_same_calls, describe

import evictd
from evictd._deprecated.members import RENAMED
from evictd.infra.broker.acl import access_list
from evictd.testing import FakeRuntime


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@for_releases_with("api.json")
def test_released_names_keep_their_members_and_parameters(release):
    broken = []
    for path, released in json.loads((release / "api.json").read_text()).items():
        module, name = path.split(":")
        current = describe(getattr(import_module(module), name))
        broken += [
            f"{path}.{member}"
            for member, parameters in released.items()
            if member not in current or not accepts_same_calls(parameters, current[member])
        ]
    assert broken == []


@pytest.mark.parametrize("module", RENAMED)
def test_renamed_members_are_listed_under_an_existing_module(module):
    """After a move, an outdated key would silently drop the released parameter names."""
    path = Path(evictd.__file__).parent.joinpath(*module.split("."))
    assert path.with_suffix(".py").is_file() or (path / "__init__.py").is_file()


@pytest.mark.parametrize(
    ("current", "compatible"),
    [
        (["a", "b=", "*c=", "*new="], True),
        (["a=", "b=", "c="], True),
        (["renamed", "b=", "*c="], False),
        (["a", "b", "*c="], False),
        (["a", "*b=", "*c="], False),
        (["a", "b="], False),
        (["a", "b=", "*c=", "*new"], False),
    ],
)
def test_parameter_comparison_allows_only_compatible_changes(current, compatible):
    assert accepts_same_calls(["a", "b=", "*c="], current) is compatible


def test_moved_name_warns_at_the_caller_and_is_the_same_object():
    with pytest.warns(
        DeprecationWarning, match="moved to evictd.eviction_manager.inputs"
    ) as caught:
        moved = import_module("evictd.core.decision").Judged
    assert moved is import_module("evictd.eviction_manager.inputs").PressureUpdate
    assert caught[0].filename == __file__


@pytest.mark.parametrize(
    ("module", "name"),
    [("runtimes", "Keeper"), ("runtimes.deprecated", "Keeper"), ("deprecated_members", "LOOPBACK")],
)
def test_unused_name_still_imports_and_its_warning_names_no_private_module(module, name):
    with pytest.warns(DeprecationWarning, match="no longer uses it"):
        assert getattr(import_module(f"evictd.{module}"), name)


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize(
    ("package", "name"),
    [
        ("runtimes", "Bereft"),
        ("evictor", "Evictor"),
        ("shell.bus", "Bus"),
        ("cli.checkup", "clock"),
    ],
)
def test_star_import_includes_moved_names(package, name):
    namespace = {}
    exec(f"from evictd.{package} import *", namespace)  # noqa: S102
    assert name in namespace


def test_unknown_names_still_fail():
    assert not hasattr(import_module("evictd.shell.bus"), "Missing")
    with pytest.raises(ModuleNotFoundError):
        import_module("evictd.shell.missing")


async def test_renamed_method_warns_and_still_works():
    with pytest.warns(DeprecationWarning, match=r"renamed to FakeRuntime\.exists") as caught:
        assert await FakeRuntime().keeps("shop", "web", "missing") is await FakeRuntime().exists(
            "shop", "web", "missing"
        )
    assert caught[0].filename == __file__


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
async def test_override_of_a_renamed_method_is_still_called():
    class Custom(FakeRuntime):
        async def keeps(self, namespace, name, runtime_id):
            return ("overridden", await super().keeps(namespace, name, runtime_id))

    inherited = await FakeRuntime().exists("shop", "web", "missing")
    assert await Custom().exists("shop", "web", "missing") == ("overridden", inherited)
    assert isinstance(Custom(), import_module("evictd.runtimes").Keeper)


def test_renamed_parameter_warns_and_still_works():
    responders = ()
    with pytest.warns(DeprecationWarning, match="askings of access_list is now responders"):
        assert access_list(askings=responders) == access_list(responders=responders)
