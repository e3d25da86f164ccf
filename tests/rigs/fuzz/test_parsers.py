"""Feed mutations of valid inputs to each parser."""

import os
import re
from datetime import timedelta

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from tests.rigs.fuzz.targets import TARGETS

EXAMPLES = int(os.environ.get("FUZZ_EXAMPLES", "5000"))
HUNG = timedelta(seconds=20)
SCALAR = re.compile(rb'(?<=: )("[^"\n]*"|[^\s,{}\[\]]+)')
EXTREMES = (
    *rb'null true [] {} [[]] [null] {"":null} "" -1 0 0.5 1e308 1e999 -1e999 .nan'.split(),
    *rb'"nan%" "inf%" "1e999" "1e-999" "8Ei" "-1s" "15250w" "max(" "\u0000" "\ud800"'.split(),
    *rb'"\u00b2" "\u0663" "[" "{" "{0}" "a/+/#" "http://[" "mqtt://a:99999" "owned:\u00b2"'.split(),
    *rb'"0001-01-01T00:00:00+23:59" "9999-12-31T23:59:59-23:59" 9223372036854775807'.split(),
    b"9" * 400,
    b'"%s.5"' % (b"9" * 400),
    b"9" * 4400,  # more digits than int() converts
    b"[" * 40 + b"]" * 40,
)
VALUES = st.sampled_from(EXTREMES) | st.text().map(str.encode) | st.binary(max_size=32)


@st.composite
def mutations(draw, seeds):
    """Usually replace whole values, since most other mutations end as JSON or YAML errors."""
    data = seeds[draw(st.integers(0, len(seeds) - 1))]
    for _ in range(draw(st.integers(1, 3))):
        scalars = [match.span() for match in SCALAR.finditer(data)]
        if scalars and draw(st.integers(0, 3)) < 3:
            start, end = draw(st.sampled_from(scalars))
        else:
            start = draw(st.integers(0, len(data)))
            end = start + draw(st.integers(0, 8))
        data = data[:start] + draw(VALUES) + data[end:]
    return data


@pytest.mark.timeout(0)
@pytest.mark.parametrize("parser", TARGETS)
def test_parser_accepts_or_rejects_every_input(parser):
    parse, read_seeds = TARGETS[parser]

    @settings(settings.get_profile("explore"), max_examples=EXAMPLES, deadline=HUNG)
    @given(mutations(list(read_seeds())))
    def check(data):
        parse(data)

    check()
