"""Upgrade the single container of the previous release with `./install`."""

import pytest
from tests.lab.conftest import recent_engine  # noqa: F401  # for the fixture
from tests.lab.installer import load_built_image, prepare_operator
from tests.rigs.upgrade.operator_steps import (
    PREVIOUS_RELEASE,
    check_password_change,
    check_upgrade_steps,
    create_state,
)

pytestmark = pytest.mark.timeout(1800)


def test_upgrade_keeps_holds_stops_requests_and_history(recent_engine, tmp_path):  # noqa: F811
    load_built_image(recent_engine)
    with prepare_operator(recent_engine, tmp_path) as operator:
        operator.install_release(PREVIOUS_RELEASE)
        before = create_state(operator.run)
        image, settings = operator.inspect("{{.Image}}"), operator.host.configuration.read_bytes()

        assert "in mode act" in operator.run("./install")

        assert operator.inspect("{{.Image}}") != image
        assert operator.host.configuration.read_bytes() == settings
        check_upgrade_steps(operator.run, before)
        check_password_change(operator.run, "docker exec")
