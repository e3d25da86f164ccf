"""Any input yields a configuration or a `ConfigurationError`, never a crash."""

from hypothesis import given
from hypothesis import strategies as st

from evictd.config import ConfigurationError, load_text, rules_of
from evictd.config.kubelet.flags import SEPARATORS
from evictd.config.parser import signal_names

WORDS = st.sampled_from(
    [
        *SEPARATORS,
        *signal_names()[:4],
        *("mode", "nodes", "match", "sources", "workloads", "request", "memory", "kind", "spec"),
        *("act", "500Mi", "10%", "~", "true", "'", '"', "{", "}", "[", "]", ":", ",", "-", "\n"),
        *(" ", "  ", "&a", "*a", "!!python/object:os.system", "<", "=", "#", "0", "\t", "9" * 5000),
        "KubeletConfiguration",
    ]
)  # fmt: skip


def is_handled(text: str) -> bool:
    """Whether the text either compiles or is rejected with printable problems."""
    try:
        loaded = load_text(text, "f")
    except ConfigurationError as error:
        return bool(error.problems) and all(str(problem) for problem in error.problems)
    return rules_of(loaded.configuration, "here").node == "here"


@given(st.text(max_size=60))
def test_arbitrary_text_is_handled(text: str) -> None:
    assert is_handled(text)


@given(st.lists(WORDS, max_size=25))
def test_arbitrary_token_sequence_is_handled(words: list[str]) -> None:
    assert is_handled("".join(words))


@given(
    st.dictionaries(
        st.sampled_from(signal_names()),
        st.text(alphabet="0123456789%KMGimks.-+e ", max_size=8),
        max_size=5,
    ),
    st.sampled_from(sorted(SEPARATORS)),
    st.sampled_from(["host", "kubelet"]),
)
def test_arbitrary_signal_value_is_handled(
    signals: dict[str, str], name: str, profile: str
) -> None:
    lines = "".join(f"  {signal}: '{text}'\n" for signal, text in signals.items())
    assert is_handled(f"profile: {profile}\n{name}:\n{lines}")


def test_deep_nesting_is_handled() -> None:
    assert is_handled("[" * 100_000)
    assert is_handled("{a: " * 10_000)
