"""The message for a common mistake says what to write instead."""

import pytest

from evictd.config import ConfigurationError, load_text

REMEDIES = {
    "reclaim: {truncateLogs: true}": "write {enabled: true}",
    "gateway: off": "write {enabled: false}",
    "reclaim: {buildCache: {keep: [a]}}": "this section takes enabled",
    "notifications: {enabled: false}": "this section takes urls",
    "reclaim: {unusedImages: {unusedFor: 7}}": "did you mean 7d?",
    "reclaim: {unusedImages: {unusedFor: 1 day}}": "did you mean 1d?",
    "reclaim: {unusedImages: {unusedFor: 1M}}": "such as 7d or 36h",
    "reclaim: {deadContainers: {exitedFor: 2 Weeks}}": "did you mean 2w?",
    "evictionPressureTransitionPeriod: 1 hour 30 min": "did you mean 1h30m?",
    "reclaim.truncateLogs.enabled: true": "as in reclaim: {truncateLogs: {enabled: ...}}",
    "evictionHard.memory.available: 1Gi": "as in evictionHard: {memory.available: ...}",
    "reclaim:\n\u00a0\u00a0truncateLogs: {}": "U+00A0 (no-break space); retype",
    "mode\u200b: act": "U+200B (zero width space); retype",
    "notifications: {urls: [ntfy://host/topic?priority=high]}": "in quotes",
    "notifications: {urls: [json://[::1]/topic]}": "in quotes",
}


@pytest.mark.parametrize("text", REMEDIES)
def test_error_gives_the_remedy(text: str) -> None:
    with pytest.raises(ConfigurationError) as error:
        load_text(text, "f")
    assert REMEDIES[text] in str(error.value)


@pytest.mark.parametrize(
    "template",
    [
        "workloads: {web: {reloadCommand: %s}}",
        "responders: [{name: acme.io/a, priority: 5000, selector: {}, exec: %s}]",
    ],
)
def test_shell_operator_needs_a_shell(template: str) -> None:
    (warning,) = load_text(template % '[nginx, -t, "&&", nginx]', "f").warnings
    assert "gets no shell, so && is only an argument" in warning.text
    assert load_text(template % '[sh, -c, "nginx -t && nginx"]', "f").warnings == ()


def test_container_name_after_a_wildcard_still_protects() -> None:
    (warning,) = load_text('workloads: {"*": {}, shop-db-1: {protect: true}}', "f").warnings
    assert warning.text.startswith("only protects a container with exactly this name")
