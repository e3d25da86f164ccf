"""Describe Python objects and stored types as JSON, for comparison with a released snapshot."""

import enum
import inspect

import msgspec.inspect


def describe_parameters(function):
    """List parameters as `name` (required) or `name=`, with a leading `*` if keyword-only."""
    try:
        parameters = inspect.signature(function).parameters.values()
    except TypeError, ValueError:
        return []
    return [
        "*" * (item.kind is item.KEYWORD_ONLY) + item.name + "=" * (item.default is not item.empty)
        for item in parameters
        if item.kind not in (item.VAR_POSITIONAL, item.VAR_KEYWORD)
    ]


def describe(value):
    """Map each public member to its parameters. The key `()` stands for the object itself."""
    if inspect.isfunction(value):
        return {"()": describe_parameters(value)}
    if not inspect.isclass(value):
        return {}
    if issubclass(value, enum.Enum):
        return {f"{name}={member.value}": [] for name, member in value.__members__.items()}
    members = {"()": describe_parameters(value)}
    for base in value.__mro__:
        if base.__module__.startswith("evictd"):
            for name in (*vars(base), *inspect.get_annotations(base)):
                member = getattr(value, name, None)
                if not name.startswith("_"):
                    members[name] = describe_parameters(member) if inspect.isroutine(member) else []
    return members


def accepts_same_calls(released, current):
    """Return whether every call that fits the released parameters also fits the current ones."""

    def positional(parameters):
        return [item.rstrip("=") for item in parameters if not item.startswith("*")]

    def required(parameters):
        return {item.lstrip("*") for item in parameters if not item.endswith("=")}

    return (
        positional(current)[: len(positional(released))] == positional(released)
        and {item.strip("*=") for item in released} <= {item.strip("*=") for item in current}
        and required(current) <= required(released)
    )


def stored_names(kind):
    """Return the path of every field, tag and enum value in the JSON encoding of a type."""
    return set(_walk(msgspec.inspect.type_info(kind), ""))


def _walk(info, path):
    match info:
        case msgspec.inspect.StructType():
            path += f"<{info.tag}>" if info.tag else ""
            yield path
            # Messages are pinned by the generated JSON schemas.
            if not info.cls.__module__.startswith("evictd_schemas"):
                for field in info.fields:
                    yield from _walk(field.type, f"{path}.{field.encode_name}")
        case msgspec.inspect.EnumType():
            yield from (f"{path}={member.value}" for member in info.cls)
        case msgspec.inspect.UnionType(types=types) | msgspec.inspect.TupleType(item_types=types):
            for member in types:
                yield from _walk(member, path)
        case (
            msgspec.inspect.CollectionType(item_type=inner)
            | msgspec.inspect.DictType(value_type=inner)
            | msgspec.inspect.Metadata(type=inner)
        ):
            yield from _walk(inner, path)
        case _:
            yield path
