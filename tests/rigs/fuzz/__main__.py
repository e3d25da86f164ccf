"""Fuzz one parser with atheris. Arguments: the parser, its corpus directory, libFuzzer options."""

import re
import sys
from pathlib import Path
from random import Random

import atheris

with atheris.instrument_imports(include=["evictd", "evictd_schemas"]):
    from tests.rigs.fuzz.targets import TARGETS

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


def mutate(data: bytes, size_max: int, seed: int) -> bytes:
    """Usually change just one value, since most other mutations end as JSON or YAML errors."""
    random = Random(seed)  # noqa: S311
    scalars = list(SCALAR.finditer(data))
    if not scalars or random.random() < 0.25:
        return atheris.Mutate(data, size_max)
    scalar = random.choice(scalars)
    mutated = atheris.Mutate(scalar[0], len(scalar[0]) + 32)
    value = random.choice((mutated, random.choice(EXTREMES)))
    return (data[: scalar.start()] + value + data[scalar.end() :])[:size_max]


if __name__ == "__main__":
    parse, read_seeds = TARGETS[sys.argv.pop(1)]
    corpus = Path(sys.argv[1])
    corpus.mkdir(parents=True, exist_ok=True)
    for number, content in enumerate(read_seeds()):
        (corpus / f"seed-{number}").write_bytes(content)
    atheris.Setup(sys.argv, parse, custom_mutator=mutate)
    atheris.Fuzz()
