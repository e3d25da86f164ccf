"""The local configuration file, the copy of a private one, and the last valid content."""

import errno
import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from evictd.app import config_files
from evictd.core.errors import InputError


@pytest.fixture
def files(tmp_path, monkeypatch):
    """Lay out the files as in a Compose container. Paths in `private` are not accessible."""
    (tmp_path / "deploy").mkdir()
    paths = {
        "EVICTD_CONFIG": tmp_path / "evictd.yaml",
        "EVICTD_LOCAL_CONFIG": tmp_path / "deploy/evictd.local.yaml",
        "EVICTD_CONFIG_COPY": tmp_path / "copy.yaml",
        "EVICTD_STATEFOLDER": tmp_path,
    }
    for name, path in paths.items():
        monkeypatch.setenv(name, str(path))
    default, local, copy, _ = paths.values()
    default.write_text("mode: act\n")
    copy.touch()
    private, access = set(), os.access
    monkeypatch.setattr(os, "access", lambda p, mode: Path(p) not in private and access(p, mode))
    return SimpleNamespace(default=default, local=local, copy=copy, private=private)


def test_local_file_replaces_only_the_default_one(files, tmp_path):
    assert config_files.select_file(files.default) == files.default
    files.local.write_text("mode: dry-run\n")
    assert config_files.select_file(files.default) == files.local
    assert config_files.select_file(tmp_path / "other.yaml") == tmp_path / "other.yaml"
    assert config_files.read_config_again(files.default, "").text == "mode: dry-run\n"
    files.local.unlink()
    assert config_files.read_config_again(files.local, "").text == "mode: act\n"


def test_broken_link_to_a_local_file_is_an_error(files):
    files.local.symlink_to("missing.yaml")
    with pytest.raises(InputError, match=r"evictd\.local\.yaml: cannot be read"):
        config_files.read_config(config_files.select_file(files.default))


def test_private_file_is_read_from_a_current_copy_only(files):
    config_files.update_copy(files.default)
    files.private.add(files.default)
    assert config_files.read_config(files.default).text == "mode: act\n"
    files.default.write_text("mode: observe\n")
    with pytest.raises(InputError, match="docker compose up -d"):
        config_files.read_config(files.default)


def test_copy_is_used_if_the_directory_of_the_local_file_is_private(files):
    files.copy.write_text("mode: dry-run\n")
    files.private.add(files.local.parent)
    assert config_files.read_config(files.default).text == "mode: dry-run\n"


def test_reload_prefers_the_copy_that_the_requester_validated(files):
    files.copy.write_text("mode: observe\n")
    version = config_files.read_version(files.copy)
    assert config_files.read_config_again(files.default, version).text == "mode: observe\n"
    assert config_files.read_config_again(files.default, "1-1").text == "mode: act\n"


def test_full_disk_blocks_only_the_reload_of_a_private_file(files, monkeypatch):
    def refuse(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(config_files, "write_atomically", refuse)
    assert config_files.update_copy(files.default).endswith("the disk is full")
    version = config_files.read_version(files.default)
    assert config_files.read_config_again(files.default, version).text == "mode: act\n"
    files.private.add(files.local.parent)
    with pytest.raises(InputError, match=r"the copy of .* is outdated"):
        config_files.read_config_again(files.default, version)


def test_pipe_is_not_read_twice(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(InputError, match="not a regular file"):
        config_files.read_config_again(tmp_path / "pipe", "")


def find_last_valid(file, text="mdoe: act"):
    return config_files.find_saved(file, text)


def test_last_valid_content_stands_in_for_its_own_file_only(files, tmp_path):
    assert find_last_valid(files.default) is None
    config = config_files.read_config(files.default)
    config_files.save_last_valid(tmp_path, "evictor", config)
    (saved,) = tmp_path.glob("evictor.*")
    assert saved.stat().st_mode & 0o777 == 0o600
    assert find_last_valid(files.local) == find_last_valid(files.default, "mode: [") == config
    assert find_last_valid(tmp_path / "other.yaml") is None
    saved.write_text("{")
    assert find_last_valid(files.default) is None


def test_invalid_file_can_still_name_the_state_directory(files, tmp_path, monkeypatch):
    monkeypatch.delenv("EVICTD_STATEFOLDER")
    config = config_files.read_config(files.default)
    config_files.save_last_valid(tmp_path, "all", config)
    assert find_last_valid(files.default, f"mdoe: act\nstateFolder: {tmp_path}") == config
