"""Blank, missing and unreadable files, with and without saved settings."""

import errno
import os
import shutil
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from evictd.app import config_files
from evictd.app.config_check import check_config_file
from evictd.app.config_files import KEEP_LAST_VALID, find_last_used_file, save_config_path
from evictd.core.errors import InputError
from evictd.interfaces.cli.commands import evictd
from evictd.interfaces.cli.config_loading import load_running_config, load_startup_config
from evictd.system import files

BLANKS = [b"", b" \n\t\n", b"# mode: act\n", b"---\n", b"\xef\xbb\xbf"]
DAMAGED = [b"\0" * 512, b"mode: act\n\0\0", b"\xff\xfe", None]
"""None stands for a deleted file."""


@pytest.fixture
def host(tmp_path, monkeypatch):
    """Name the files as Compose does, with `mode: act` in the local one."""
    (tmp_path / "deploy").mkdir()
    default, local = tmp_path / "evictd.yaml", tmp_path / "deploy/evictd.local.yaml"
    default.write_text("serve: []\n")
    local.write_text("mode: act\n")
    monkeypatch.setenv("EVICTD_CONFIG", str(default))
    monkeypatch.setenv("EVICTD_LOCAL_CONFIG", str(local))
    monkeypatch.setenv("EVICTD_STATEFOLDER", str(tmp_path))
    return SimpleNamespace(default=default, local=local, state=tmp_path)


def save(host, file):
    config_files.save_last_valid(host.state, "all", config_files.read_config(file))


@pytest.mark.parametrize("content", [*BLANKS, *DAMAGED], ids=lambda content: repr(content)[:20])
@pytest.mark.parametrize("name", ["local", "default"])
def test_lost_settings_are_treated_like_an_invalid_file(host, monkeypatch, name, content):
    file = host.local.replace(getattr(host, name))
    save(host, file)
    file.unlink()
    if content is not None:
        file.write_bytes(content)
    selected = config_files.select_file(host.default)
    with pytest.raises(InputError, match=file.name):
        load_startup_config(selected)
    assert load_running_config(selected, None).mode == "act"
    monkeypatch.setenv(KEEP_LAST_VALID, "true")
    loaded, startup = load_startup_config(selected)
    assert (loaded.configuration.mode, file.name in startup.error) == ("act", True)


@pytest.mark.parametrize("content", BLANKS)
def test_blank_file_without_saved_settings_warns_and_is_never_saved(host, content):
    host.local.write_bytes(content)
    save(host, host.local)
    assert "is empty, so the defaults apply" in check_config_file(host.local, {}).file_warnings[0]
    assert not [*host.state.glob("all.*")]


def test_empty_mapping_selects_the_defaults(host):
    save(host, host.local)
    host.local.write_text("{}")
    checked = check_config_file(host.local, {})
    assert (checked.loaded.configuration.mode, checked.loaded.warnings) == (None, ())


def test_empty_copy_of_a_hidden_file_is_rejected(host, monkeypatch):
    save(host, host.local)
    (copy := host.state / "copy.yaml").touch()
    monkeypatch.setenv("EVICTD_CONFIG_COPY", str(copy))
    monkeypatch.setattr(os, "access", lambda path, _: path != host.local.parent)
    assert check_config_file(host.default, {}).fallback.text.text == "mode: act\n"


def test_missing_file_of_the_last_start_is_still_the_active_one(host):
    save(host, host.local)
    save_config_path(host.state, host.local)
    host.local.unlink()
    assert load_running_config(find_last_used_file(), None).mode == "act"
    save_config_path(host.state, None)
    assert find_last_used_file() is None


def test_only_the_default_file_may_be_missing_without_saved_settings(host):
    host.default.unlink()
    assert load_running_config(host.default, "mqtt://127.0.0.1:9").mode is None
    with pytest.raises(InputError, match="cannot be read"):
        load_running_config(host.state / "mistyped.yaml", "mqtt://127.0.0.1:9")


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EROFS])
def test_failed_save_keeps_the_same_settings_but_no_older_ones(host, monkeypatch, number):
    write, runtime_directory = files.write_atomically, host.state / "run"

    def fail_in_state_directory(path, *arguments, **options):
        if path.parent == host.state:
            raise OSError(number, os.strerror(number))
        write(path, *arguments, **options)

    def save_and_reboot():
        save(host, host.local)
        assert config_files.find_saved(host.local).text == host.local.read_text()
        shutil.rmtree(runtime_directory)

    save(host, host.local)
    monkeypatch.setenv("RUNTIME_DIRECTORY", str(runtime_directory))
    monkeypatch.setattr(files, "write_atomically", fail_in_state_directory)
    os.utime(host.local, (1, 1))
    save_and_reboot()
    assert config_files.find_saved(host.local).text == "mode: act\n"
    host.local.write_text("mode: observe\n")
    save_and_reboot()
    assert config_files.find_saved(host.local) is None


def forget_variables(monkeypatch):
    """A command in another terminal lacks the variables that `./up` sets."""
    monkeypatch.delenv("EVICTD_CONFIG")
    monkeypatch.delenv("EVICTD_LOCAL_CONFIG")


def test_commands_follow_a_local_file_that_appears_after_the_start(host, monkeypatch):
    host.local.unlink()
    save_config_path(host.state, host.default)
    forget_variables(monkeypatch)
    assert find_last_used_file() == host.default

    host.local.write_text("broken: {")
    result = CliRunner().invoke(evictd, ["config", "check"])
    assert str(host.local) in str(result.exception)

    host.local.write_text("mode: act")
    assert str(host.local) in CliRunner().invoke(evictd, ["config", "show"]).stderr


def test_reload_returns_to_the_default_file_even_while_evictd_is_stopped(host, monkeypatch):
    save(host, host.local)
    save_config_path(host.state, host.local)
    host.local.unlink()
    with pytest.raises(InputError, match="run `evictd reload`"):
        load_startup_config(host.default)

    with monkeypatch.context() as terminal:
        forget_variables(terminal)
        assert f"evictd uses {host.default}" in CliRunner().invoke(evictd, ["reload"]).stderr

    assert load_startup_config(host.default)[0].configuration.mode is None
