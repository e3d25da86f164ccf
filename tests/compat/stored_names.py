"""List the names in a stored type, for comparison with those of a release."""

import msgspec.inspect


def stored_names(kind):
    """Return the path of every field, tag and enum value in the JSON encoding of a type."""
    return set(_walk(msgspec.inspect.type_info(kind), ""))


def _walk(info, path):
    match info:
        case msgspec.inspect.StructType():
            path += f"<{info.tag}>" if info.tag else ""
            yield path
            # Messages are pinned by the generated JSON schemas. Other files also store event types.
            module = info.cls.__module__
            if not module.startswith("evictd_schemas") or module.startswith(
                "evictd_schemas.events."
            ):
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
