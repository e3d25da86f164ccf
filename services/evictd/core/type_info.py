"""Describe a type's fields once, since msgspec takes milliseconds for a large one."""

from collections.abc import Callable
from functools import cache
from typing import Any

from msgspec import inspect

type_info: Callable[[Any], inspect.Type] = cache(inspect.type_info)
