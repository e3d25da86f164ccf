"""Repository conventions that ruff and import-linter cannot check."""

import ast
import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
PURE = re.compile(
    r"services/evictd/((core|messages|rules)/"
    r"|responder/handler_state_machine|workers/responder/policy/"
    r"|workers/(evaluator|evictor|controller)/(?!service|message_routing|hold))"
)


@pytest.fixture(scope="module")
def nodes():
    """Return every syntax node of the source with the relative path of its file."""
    paths = [*ROOT.glob("services/**/*.py"), *ROOT.glob("schemas/**/*.py")]
    trees = {path.relative_to(ROOT).as_posix(): ast.parse(path.read_text()) for path in paths}
    assert any(map(PURE.match, trees))
    return [(path, node) for path, tree in trees.items() for node in ast.walk(tree)]


def test_decision_logic_has_no_async_functions(nodes):
    with_async = {path for path, node in nodes if isinstance(node, ast.AsyncFunctionDef)}
    assert not list(filter(PURE.match, with_async))


def test_only_the_topics_module_builds_topics(nodes):
    builders = {
        path
        for path, node in nodes
        if isinstance(node, ast.Constant) and re.fullmatch("evictd/v1.*", str(node.value))
    }
    assert builders <= {"schemas/evictd_schemas/topics.py"}


def test_code_reads_profile_fields_instead_of_comparing_its_name(nodes):
    assert not [
        f"{path}:{node.lineno}"
        for path, node in nodes
        if isinstance(node, ast.Compare)
        and any(isinstance(side, ast.Constant) and side.value for side in node.comparators)
        and "profile" in ast.unparse(node.left)
    ]


def test_no_test_is_skipped_or_expected_to_fail():
    pattern = re.compile(r"pytest\.(mark\.)?(skip|xfail)")
    paths = [*ROOT.glob("tests/**/*.py"), *ROOT.glob("benchmarks/tests/*.py")]
    assert not [path for path in paths if pattern.search(path.read_text())]


@pytest.mark.parametrize(
    ("directory", "forbidden"),
    [
        ("tests", {"benchmarks"}),
        ("benchmarks", {"tests"}),
        ("lab", {"tests", "benchmarks"}),
        ("services", {"tests", "benchmarks", "lab"}),
    ],
)
def test_tests_and_benchmarks_share_only_the_lab(directory, forbidden):
    """import-linter cannot check this, because it skips directories without `__init__.py`."""
    pattern = re.compile(
        rf"^ *(from|import) ({'|'.join(forbidden)})\b[\w.]*( import |$| as )", re.MULTILINE
    )
    paths = list(ROOT.glob(f"{directory}/**/*.py"))
    assert paths
    assert not [path for path in paths if pattern.search(path.read_text())]


def test_nothing_imports_a_test_module():
    """Put what several modules need into a module that is named after its subject."""
    imports = [
        (path, f"{getattr(node, 'module', '')}.{alias.name}")
        for path in (*ROOT.glob("tests/**/*.py"), *ROOT.glob("benchmarks/tests/*.py"))
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Import | ast.ImportFrom)
        for alias in node.names
    ]
    assert imports
    assert not [
        (path, name) for path, name in imports if re.search(r"(?<!^aiohttp)\.test_|^test_", name)
    ]


def test_lab_has_no_fixtures():
    assert not [path for path in ROOT.glob("lab/**/*.py") if "pytest.fixture" in path.read_text()]


def test_no_lab_or_integration_fixture_outlives_its_module():
    """Which modules share a process differs from run to run."""
    pattern = re.compile(r'scope="(session|package)"')
    paths = [*ROOT.glob("tests/lab/**/*.py"), *ROOT.glob("tests/integration/**/*.py")]
    assert not [path for path in paths if pattern.search(path.read_text())]


@pytest.mark.parametrize(
    "package", ["evictd_schemas", "evictd.core.effects", "evictd.responder", "evictd.testing"]
)
def test_import_loads_no_runtime_or_test_framework(package):
    heavy = {"aiodocker", "pytest", "evictd.workers.collector", "evictd.interfaces.cli"}
    if package != "evictd.testing":
        heavy |= {"aiomqtt", "sqlite3", "yaml"}
    probe = f"import sys, {package}; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", probe], text=True).split()
    assert heavy.isdisjoint(loaded)


def test_no_module_is_named_after_two_subjects(nodes):
    assert not {path for path, _ in nodes if "_and_" in path}


def test_struct_updates_name_their_fields_or_take_typed_keywords(nodes):
    """mypy cannot check a dictionary of changes. Only settings are copied by computed names."""
    computed = re.compile(r"/(config/|core/structs|cli/client_config|app/reference_f)")
    unchecked = []
    for path, function in nodes:
        if not isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        keywords = function.args.kwarg
        is_typed = keywords and ast.unparse(keywords.annotation).startswith("Unpack[")
        unchecked += [
            f"{path}:{call.lineno}"
            for call in ast.walk(function)
            if isinstance(call, ast.Call) and getattr(call.func, "attr", "") == "replace"
            for item in call.keywords
            if item.arg is None and not (is_typed and ast.unparse(item.value) == keywords.arg)
        ]
    assert not [place for place in unchecked if not computed.search(place)]
