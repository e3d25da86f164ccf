"""Load and validate settings from YAML, environment and flags, and compile them for each node."""

from evictd.config.compile import is_owned, owned_port, rules_for, rules_of, served_patterns, serves
from evictd.config.errors import ConfigProblem, ConfigurationError, KeyPath, SourceLocation
from evictd.config.loader import Loaded, load, load_text, load_tree
from evictd.config.profiles import (
    OWNED,
    SYSTEM_STATE,
    bytes_of,
    default_state_directory,
    seconds_of,
)

__all__ = [
    "OWNED",
    "SYSTEM_STATE",
    "ConfigProblem",
    "ConfigurationError",
    "KeyPath",
    "Loaded",
    "SourceLocation",
    "bytes_of",
    "default_state_directory",
    "is_owned",
    "load",
    "load_text",
    "load_tree",
    "owned_port",
    "rules_for",
    "rules_of",
    "seconds_of",
    "served_patterns",
    "serves",
]
