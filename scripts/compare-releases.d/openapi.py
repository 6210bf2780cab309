#!/usr/bin/env python3
"""Compares two OpenAPI descriptions, and lists what would break a program that was written against the old one.

  openapi.py OLD.json NEW.json [--exact] [--json]

A program breaks if an operation, a parameter, a status or a field is gone, if a request that was valid is no longer, or if an answer
may have what it could not have before. New fields in answers and new statuses break nothing. --exact also lists every other difference
of meaning. Texts, examples and the way in which a schema is written (`$ref`, `allOf`, the forms of null) never count.

Exit status: 0 nothing is listed, 1 something is, 2 a file cannot be read.
"""

import argparse
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

Object = dict[str, Any]

METHODS = {"get", "put", "post", "delete", "patch", "head", "options"}
TEXTS = {"description", "title", "example", "examples", "format", "$comment"}
LOWER_BOUNDS = {"minimum", "exclusiveMinimum", "minLength", "minItems", "minProperties"}
UPPER_BOUNDS = {"maximum", "exclusiveMaximum", "maxLength", "maxItems", "maxProperties"}
INNER = ("items", "additionalProperties", "propertyNames")
ALL_TYPES = {"array", "boolean", "integer", "null", "number", "object", "string"}


class Difference(NamedTuple):
    place: str
    what: str
    breaks: bool


def resolved(node: Any, document: Object, within: tuple[str, ...] = ()) -> Any:
    """The node with each `$ref` replaced by its target. A schema that contains itself stands for any value there."""
    if isinstance(node, list):
        return [resolved(item, document, within) for item in node]
    if not isinstance(node, dict):
        return node
    rest = {name: resolved(value, document, within) for name, value in node.items()}
    reference = rest.get("$ref")
    if not isinstance(reference, str):
        return rest
    del rest["$ref"]
    if reference in within:
        return rest
    target: Any = document
    for step in reference.split("/")[1:]:
        if step not in target:
            raise ValueError(f"{reference} leads nowhere")
        target = target[step]
    target = resolved(target, document, (*within, reference))
    return {"allOf": [target, rest]} if "/schemas/" in reference else target | rest


def both(one: Object, other: Object) -> Object:
    """The plain schema of the values that fit two plain schemas."""
    joined = one | other
    for name in one.keys() & other.keys():
        first, second = one[name], other[name]
        if name == "properties":
            joined[name] = first | second | {key: {"allOf": [first[key], second[key]]} for key in first.keys() & second.keys()}
        elif name == "required":
            joined[name] = first + second
        elif name in ("type", "enum"):
            joined[name] = [value for value in first if value in second]
        elif name in LOWER_BOUNDS | UPPER_BOUNDS:
            joined[name] = (max if name in LOWER_BOUNDS else min)(first, second)
    return joined


def plain(schema: Any) -> Object:
    """One way to write a schema: `type` is a list, and `anyOf` remains only for choices that are more than null or a word."""
    if isinstance(schema, bool):
        return {} if schema else {"type": []}
    own = {name: value for name, value in schema.items() if name not in TEXTS}
    if isinstance(own.get("type"), str):
        own["type"] = [own["type"]]
    if "const" in own:
        own["enum"] = [own.pop("const")]
    if "enum" in own:
        own["enum"] = [value for value in own["enum"] if value is not None]
        if all(isinstance(value, str) for value in own["enum"]):
            own.setdefault("type", ["string"])
    parts = [plain(part) for part in own.pop("allOf", [])]
    if choices := [plain(choice) for choice in own.pop("anyOf", []) + own.pop("oneOf", [])]:
        parts.append(either(choices))
    for part in parts:
        own = both(own, part)
    return own


def either(choices: list[Object]) -> Object:
    types = sorted({kind for choice in choices for kind in choice.get("type", ALL_TYPES)})
    others = [choice for choice in choices if choice != {"type": ["null"]}]
    if len(others) == 1:
        return others[0] | {"type": types}
    if all(choice.keys() == {"type", "enum"} for choice in others):
        return {"type": types, "enum": [value for choice in others for value in choice["enum"]]}
    return {"type": types, "anyOf": others}


def with_shared_fields(schema: Object) -> Object:
    """The schema with the fields that all of its choices have, for the comparison with a schema without choices."""
    choices = schema.get("anyOf", [])
    names = [name for name in choices[0].get("properties", {}) if all(name in one.get("properties", {}) for one in choices)] if choices else []
    properties = {name: {"anyOf": [one["properties"][name] for one in choices]} for name in names}
    required = [name for name in names if all(name in one.get("required", []) for one in choices)]
    return both(schema, {"properties": properties, "required": required})


def schemas(place: str, old: Any, new: Any, is_request: bool) -> Iterator[Difference]:
    """A request may allow more than before, and an answer less."""
    old, new = plain(old), plain(new)
    if ("anyOf" in old) != ("anyOf" in new):
        old, new = with_shared_fields(old), with_shared_fields(new)

    def changed(name: str, is_wider: bool, is_narrower: bool) -> Iterator[Difference]:
        if is_wider or is_narrower:
            what = f"{name} was {json.dumps(old.get(name))} and is {json.dumps(new.get(name))}"
            yield Difference(place, what, is_narrower if is_request else is_wider)

    before, after = (set(schema.get("type", ALL_TYPES)) for schema in (old, new))
    before, after = (types | {"integer"} if "number" in types else types for types in (before, after))
    yield from changed("type", bool(after - before), bool(before - after))
    for name in sorted((old.keys() | new.keys()) - {"type", "properties", "required", "anyOf", *INNER}):
        was, now = old.get(name), new.get(name)
        if was == now:
            continue
        if name == "default":
            yield Difference(place, f"default was {json.dumps(was)} and is {json.dumps(now)}", is_request and was is not None)
        elif was is None or now is None:
            yield from changed(name, now is None, was is None)
        elif name == "enum":
            yield from changed(name, any(value not in was for value in now), any(value not in now for value in was))
        elif name in LOWER_BOUNDS | UPPER_BOUNDS:
            is_wider = (now < was) == (name in LOWER_BOUNDS)
            yield from changed(name, is_wider, not is_wider)
        else:
            yield from changed(name, True, True)
    for name in INNER:
        if name in old or name in new:
            yield from schemas(f"{place} ({name})", old.get(name, True), new.get(name, True), is_request)
    yield from fields(place, old, new, is_request)
    was, now = old.get("anyOf", []), new.get("anyOf", [])
    if len(was) != len(now):
        is_wider = not now or 0 < len(was) < len(now)
        yield Difference(place, f"had {len(was)} choices and has {len(now)}", is_wider != is_request)
    for number, (one, other) in enumerate(zip(was, now, strict=False), 1):
        yield from schemas(f"{place} (choice {number})", one, other, is_request)


def fields(place: str, old: Object, new: Object, is_request: bool) -> Iterator[Difference]:
    for at, was, now in pairs(f"{place} .", old.get("properties", {}), new.get("properties", {})):
        yield from presence(at, was, now) or schemas(at, was, now, is_request)
    before, after = set(old.get("required", [])), set(new.get("required", []))
    for name in sorted(after - before):
        yield Difference(f"{place} .{name}", "is now required", is_request)
    for name in sorted(before - after):
        yield Difference(f"{place} .{name}", "is no longer required", not is_request)


def pairs(prefix: str, old: Object, new: Object) -> Iterator[tuple[str, Any, Any]]:
    return ((prefix + name, old.get(name), new.get(name)) for name in sorted(old.keys() | new.keys()))


def presence(place: str, old: Any, new: Any) -> list[Difference]:
    """The difference if only one description has something."""
    if new is None:
        return [Difference(place, "is gone", True)]
    return [Difference(place, "is new", False)] if old is None else []


def part(place: str, old: Object | None, new: Object | None, is_request: bool) -> Iterator[Difference]:
    """Compares a parameter, a header, a body or an answer."""
    was_required, is_required = ((one or {}).get("required", False) for one in (old, new))
    if new is not None and was_required != is_required:
        yield Difference(place, "is now required" if is_required else "is no longer required", is_required == is_request)
    if old is None or new is None:
        yield from presence(place, old, new)
        return
    yield from schemas(place, old.get("schema", True), new.get("schema", True), is_request)
    for member in ("content", "headers"):
        for at, was, now in pairs(f"{place} ", old.get(member, {}), new.get(member, {})):
            yield from part(at, was, now, is_request)


def operations(document: Object) -> Object:
    found = {}
    for path, item in resolved(document["paths"], document).items():
        for method in item.keys() & METHODS:
            parameters = item.get("parameters", []) + item[method].get("parameters", [])
            inputs = {f"{one['in']} {one['name']}": one for one in parameters}
            if "requestBody" in item[method]:
                inputs["body"] = item[method]["requestBody"]
            found[f"{method.upper()} {path}"] = {"security": document.get("security")} | item[method] | {"inputs": inputs}
    return found


def differences(old: Object, new: Object) -> Iterator[Difference]:
    for place, was, now in pairs("", operations(old), operations(new)):
        if was is None or now is None:
            yield from presence(place, was, now)
            continue
        for name in ("operationId", "security", "tags"):
            if was.get(name) != now.get(name):
                what = f"{name} was {json.dumps(was.get(name))} and is {json.dumps(now.get(name))}"
                yield Difference(place, what, name == "operationId" or (name == "security" and bool(now[name])))
        for member in ("inputs", "responses"):
            for at, one, other in pairs(f"{place} ", was.get(member, {}), now.get(member, {})):
                yield from part(at, one, other, member == "inputs")
    # A name is not on the wire, so a program that runs already does not miss it.
    for place, was, now in pairs("schema ", *(one.get("components", {}).get("schemas", {}) for one in (old, new))):
        yield from (found._replace(breaks=False) for found in presence(place, was, now))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old", type=Path, metavar="OLD.json")
    parser.add_argument("new", type=Path, metavar="NEW.json")
    parser.add_argument("--exact", action="store_true", help="also list differences that break nothing")
    parser.add_argument("--json", action="store_true", help="print {breaks, others}, each a list of {place, what}")
    options = parser.parse_args()
    try:
        found = list(differences(json.loads(options.old.read_text()), json.loads(options.new.read_text())))
    except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
        problem = f"cannot compare {options.old} with {options.new}: {error!r}; both must be OpenAPI documents in JSON"
        print(json.dumps({"error": problem}) if options.json else problem, file=sys.stdout if options.json else sys.stderr)
        return 2
    breaks = [one for one in found if one.breaks]
    others = [one for one in found if options.exact and not one.breaks]
    if options.json:
        lists = {"breaks": breaks, "others": others}
        print(json.dumps({name: [{"place": one.place, "what": one.what} for one in some] for name, some in lists.items()}))
    else:
        for one in breaks + others:
            print(f"{'break' if one.breaks else 'other'}: {one.place}: {one.what}")
    return 1 if breaks or others else 0


if __name__ == "__main__":
    sys.exit(main())
