"""Warnings about commands that cannot work, which are alike for all four keys."""

import subprocess

import pytest
import yaml

from evictd.config import load_text
from evictd.config.credential_redaction import redact_for_display, redact_for_export

RESPONDER = "responders: [{name: acme.io/a, priority: 5000, selector: {}, %s}]"
TEMPLATES = {
    "reloadCommand": "workloads: {shop/proxy: {reloadCommand: %s}}",
    "exec": RESPONDER % "exec: %s",
    "command": RESPONDER % "command: %s",
    "undo": RESPONDER % "command: [touch, /p], undo: %s",
}
CORRECTIONS = {
    "[rm -f /p]": "[rm, -f, /p]",
    "[redis-cli save]": "[redis-cli, save]",
    "[/usr/local/bin/redis-cli save]": "[/usr/local/bin/redis-cli, save]",
    "[/opt/nginx/nginx -s reload]": "[/opt/nginx/nginx, -s, reload]",
    "[./drain.sh now]": "[./drain.sh, now]",
    "[nginx -s, reload]": "[nginx, -s, reload]",
    "[nginx, -s reload]": "[nginx, -s, reload]",
    "[psql -c 'select 1']": '[psql, -c, "select 1"]',
    "[nginx -t && nginx -s reload]": '[sh, -c, "nginx -t && nginx -s reload"]',
    "[sh -c 'a && b']": '[sh, -c, "a && b"]',
    "[sh -c, a && b]": '[sh, -c, "a && b"]',
    "[sh -c nginx -s reload]": '[sh, -c, "nginx -s reload"]',
    "[CMD, nginx, -s, reload]": "[nginx, -s, reload]",
    "[CMD nginx -s reload]": "[nginx, -s, reload]",
    "[CMD, nginx -s reload]": "[nginx, -s, reload]",
    "[CMD-SHELL, a || b]": '[sh, -c, "a || b"]',
    "[CMD-SHELL, nginx, -s, reload]": '[sh, -c, "nginx -s reload"]',
    "[sh, -c, nginx, -s, reload]": '[sh, -c, "nginx -s reload"]',
    "[/bin/sh, -ec, redis-cli, save]": '[/bin/sh, -ec, "redis-cli save"]',
    "[bash, -euo, pipefail, -c, a, '|', b]": '[bash, -euo, pipefail, -c, "a | b"]',
    "[env, A=1, bash, --login, -c, a, b c]": """[env, A=1, bash, --login, -c, "a 'b c'"]""",
    "[sh, -c, echo, $1]": """[sh, -c, "echo '$1'"]""",
    "[sh, -c]": "[sh, -c, SCRIPT]",
    "[sh, -c echo hi]": '[sh, -c, "echo hi"]',
    "[sh, nginx -s reload]": '[sh, -c, "nginx -s reload"]',
    """[sh, -c, "'nginx -s reload'"]""": '[sh, -c, "nginx -s reload"]',
    "[nginx, -t, '&&', nginx]": '[sh, -c, "nginx -t && nginx"]',
    "[echo, a b, '>/tmp/p']": """[sh, -c, "echo 'a b' >/tmp/p"]""",
    "[touch, /tmp/$EVICTION_NAME]": '[sh, -c, "touch /tmp/$EVICTION_NAME"]',
    "[kill, $(cat /run/pid)]": '[sh, -c, "kill $(cat /run/pid)"]',
    "[rm, -f, /tmp/*.lock]": '[sh, -c, "rm -f /tmp/*.lock"]',
    "[cd, /app, '&&', make]": '[sh, -c, "cd /app && make"]',
    "[A=1, drain]": "[env, A=1, drain]",
    "[A=1 drain now]": "[env, A=1, drain, now]",
}
VALID = (
    """[sh, -c, 'echo "$1"', name, value]""",
    """[sh, -c, 'exec "$@"', sh, echo, '|']""",
    """[bash, -c, 'echo "${0}"', value]""",
    """[sh, -c, '"$HOME/my tool"']""",
    """[sh, -c, '"/opt/my app/drain"']""",
    "[sh, -c, 'nginx -s reload', reloader]",
    "[sh, -c, /drain.sh, sh]",
    "[sh, /drain.sh, -c, a, b]",
    "[sh, my script.sh]",
    "[/opt/my app/drain]",
    "[/opt/Tools - Old/drain now.sh, --fast]",
    "[./my script.sh]",
    "[psql, -c, select 1, shop]",
    "[python3, -c, 'print(1)', a, b]",
    "[find, /tmp, -name, '*.lock', -exec, rm, '{}', ';']",
    "[cut, -d, '|', -f1, /p]",
    "[awk, '{print $NF}', /p]",
    "[ssh, host, a, '&&', b]",
    "[mosquitto_sub, -t, $SYS/broker/uptime]",
    "[java, --options, -D x, --name=a b]",
)


def list_warnings(key: str, command: str) -> list[str]:
    warnings = load_text(TEMPLATES[key] % command, "f").warnings
    assert all(warning.path[-1] == key for warning in warnings)
    return [str(warning) for warning in warnings]


@pytest.mark.parametrize("key", TEMPLATES)
@pytest.mark.parametrize("command", CORRECTIONS)
def test_warning_gives_a_form_that_causes_none(key: str, command: str) -> None:
    (warning,) = list_warnings(key, command)
    assert warning.endswith(f"; write {CORRECTIONS[command]}")
    assert list_warnings(key, CORRECTIONS[command]) == []


@pytest.mark.parametrize("key", TEMPLATES)
@pytest.mark.parametrize("command", VALID)
def test_valid_command_causes_no_warning(key: str, command: str) -> None:
    assert list_warnings(key, command) == []


@pytest.mark.parametrize(
    "command",
    ["[echo 'a  b']", "[sh, -c, echo, a  b]", "[CMD-SHELL, echo, a  b]", "[echo, a  b, '|', cat]"],
)
def test_corrected_form_runs(command: str) -> None:
    (warning,) = list_warnings("command", command)
    corrected = yaml.safe_load(warning.partition("; write ")[2])
    assert subprocess.check_output(corrected, text=True) == "a  b\n"


@pytest.mark.parametrize(
    "command",
    [
        "[drain --password hunter2]",
        "[curl -u me:hunter2 localhost | cat]",
        "[CMD, curl, 'http://me:hunter2@localhost/']",
    ],
)
def test_warning_hides_credentials(command: str) -> None:
    (warning,) = list_warnings("exec", command)
    assert "hunter2" not in warning


def test_credential_is_hidden_once() -> None:
    (warning,) = list_warnings("exec", "[CMD-SHELL, 'PGPASSWORD=a psql --password b -c x']")
    assert warning.endswith('"PGPASSWORD=(not shown) psql --password (not shown) -c x"]')


def test_credentials_of_undo_are_hidden() -> None:
    configuration = load_text(TEMPLATES["undo"] % "[resume, --token, hunter2]", "f").configuration
    assert "hunter2" not in repr(redact_for_display(configuration))
    assert "resume" not in repr(redact_for_export(configuration))
