#!/usr/bin/env python3
"""Changes a small description in one place at a time, and checks what openapi.py says."""

import json
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

THING = {"$ref": "#/components/schemas/Thing"}
OLD = {
    "paths": {
        "/things": {
            "post": {
                "operationId": "add",
                "parameters": [{"name": "most", "in": "query", "schema": {"type": "integer", "maximum": 10}}],
                "requestBody": {"content": {"application/json": {"schema": THING}}},
                "responses": {"200": {"headers": {"ETag": {}}, "content": {"application/json": {"schema": THING}}}},
            }
        }
    },
    "components": {
        "schemas": {
            "Thing": {
                "type": "object",
                "required": ["id"],
                "properties": {"id": {"type": "string"}, "size": {"type": ["string", "null"], "enum": ["s", "m", None]}},
            }
        }
    },
}
POST = ["paths", "/things", "post"]
SCHEMA = ["components", "schemas", "Thing"]
ID, SIZE = [*SCHEMA, "properties", "id"], [*SCHEMA, "properties", "size"]
BODY, ANSWER = "POST /things body application/json", "POST /things 200 application/json"


def compare(place, value, *options):
    """The exit status and the output after a value was set. `None` removes it."""
    new = parent = json.loads(json.dumps(OLD))
    for step in place[:-1]:
        parent = parent[step]
    if value is None:
        del parent[place[-1]]
    else:
        parent[place[-1]] = value
    with tempfile.TemporaryDirectory() as folder:
        files = [Path(folder, "old.json"), Path(folder, "new.json")]
        for file, document in zip(files, [OLD, new], strict=True):
            file.write_text(json.dumps(document))
        script = Path(__file__).with_name("openapi.py")
        done = subprocess.run([sys.executable, script, *files, "--json", *options], capture_output=True, text=True)
    return done.returncode, json.loads(done.stdout)


class Comparison(unittest.TestCase):
    def test_each_break_is_found_on_its_side(self):
        for place, value, wanted in [
            (POST, None, ["POST /things"]),
            ([*POST, "operationId"], "make", ["POST /things"]),
            ([*POST, "parameters", 0], None, ["POST /things query most"]),
            ([*POST, "parameters", 0, "required"], True, ["POST /things query most"]),
            ([*POST, "parameters", 0, "schema", "maximum"], 9, ["POST /things query most"]),
            ([*POST, "responses", "200"], None, ["POST /things 200"]),
            ([*POST, "responses", "200", "headers"], None, ["POST /things 200 ETag"]),
            (SIZE, None, [f"{BODY} .size", f"{ANSWER} .size"]),
            ([*SIZE, "enum"], ["s"], [f"{BODY} .size"]),
            ([*SIZE, "enum"], ["s", "m", "l"], [f"{ANSWER} .size"]),
            ([*ID, "type"], ["string", "null"], [f"{ANSWER} .id"]),
            ([*ID, "pattern"], "^a", [f"{BODY} .id"]),
            ([*SCHEMA, "required"], [], [f"{ANSWER} .id"]),
            ([*SCHEMA, "required"], ["id", "size"], [f"{BODY} .size"]),
            ([*SCHEMA, "additionalProperties"], False, [f"{BODY} (additionalProperties)"]),
        ]:
            with self.subTest(place=place, value=value):
                status, said = compare(place, value)
                self.assertEqual((status, [one["place"] for one in said["breaks"]]), (1, wanted))

    def test_an_addition_is_listed_only_with_exact(self):
        added = ([*SCHEMA, "properties", "colour"], {"type": "string"})
        self.assertEqual(compare(*added), (0, {"breaks": [], "others": []}))
        status, said = compare(*added, "--exact")
        self.assertEqual((status, said["breaks"], said["others"][1]), (1, [], {"place": f"{ANSWER} .colour", "what": "is new"}))

    def test_another_way_to_write_it_is_no_difference(self):
        words = {"oneOf": [{"const": "m", "description": "medium"}, {"type": "string", "enum": ["s"]}]}
        self.assertEqual(compare(SIZE, {"anyOf": [{"allOf": [words]}, {"type": "null"}]}, "--exact")[0], 0)

    def test_an_answer_may_be_split_into_choices_that_all_keep_its_fields(self):
        thing = OLD["components"]["schemas"]["Thing"]
        answer = [*POST, "responses", "200", "content", "application/json", "schema"]
        self.assertEqual(compare(answer, {"anyOf": [thing, thing | {"required": ["id", "size"]}]})[0], 0)
        self.assertEqual(compare(answer, {"anyOf": [thing, thing | {"required": []}]})[0], 1)

    def test_a_reference_without_a_target_is_an_error(self):
        status, said = compare(SCHEMA, None)
        self.assertEqual(status, 2)
        self.assertIn("Thing leads nowhere", said["error"])


if __name__ == "__main__":
    unittest.main()
