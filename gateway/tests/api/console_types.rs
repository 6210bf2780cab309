//! Writes the console's types from `/openapi.json`. `scripts/lint` checks the console's code against them.

use std::collections::BTreeMap;
use std::fs;

use serde_json::Value;

use crate::world::{World, plan};

const FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/api/console/generated/answers.d.ts");

const HEAD: &str = "\
// The answers of the admin API, from /openapi.json. Do not edit. To write this file again:
//   UPDATE_GOLDEN=1 scripts/test --test gateway console_types

/** The console takes the text of a number above 2^53. */
export type Count = number | string;
";

/// The named schemas, and the types of those that were used so far.
struct Types<'a> {
    schemas: &'a Value,
    used: BTreeMap<&'a str, String>,
}

impl<'a> Types<'a> {
    /// The TypeScript type of a schema. `gap` goes before each member of an object.
    fn of(&mut self, schema: &'a Value, gap: &str) -> String {
        let list = |name: &str| schema[name].as_array().into_iter().flatten();
        if let Some(name) = schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) {
            if !self.used.contains_key(name) {
                let text = self.of(&self.schemas[name], "\n  ");
                self.used.insert(name, text);
            }
            return name.to_owned();
        }
        let mut choices: Vec<String> = list("enum").map(Value::to_string).collect();
        if choices.is_empty() {
            choices.extend(list("anyOf").chain(list("oneOf")).map(|choice| self.of(choice, " ")));
            let kinds = list("type").chain([&schema["type"]]).filter_map(Value::as_str);
            choices.extend(kinds.map(|kind| self.of_kind(kind, schema, gap)));
        }
        let mut parts: Vec<String> = list("allOf").map(|part| self.of(part, " ")).collect();
        parts.extend((!choices.is_empty()).then(|| choices.join(" | ")));
        match &parts[..] {
            [] => "unknown".to_owned(),
            [one] => one.clone(),
            _ => format!("({})", parts.join(") & (")),
        }
    }

    fn of_kind(&mut self, kind: &str, schema: &'a Value, gap: &str) -> String {
        match (kind, schema["properties"].as_object()) {
            ("integer", _) if schema["maximum"].as_u64().is_none_or(|max| max > 1 << 53) => {
                "Count".to_owned()
            }
            ("integer", _) => "number".to_owned(),
            ("array", _) => format!("Array<{}>", self.of(&schema["items"], " ")),
            ("object", None) => {
                format!("{{ [name: string]: {} }}", self.of(&schema["additionalProperties"], " "))
            }
            ("object", Some(members)) => {
                let required =
                    |name: &str| schema["required"].as_array().is_some_and(|all| all.contains(&name.into()));
                // The console puts the text of a large number in its place.
                let members =
                    members.iter().filter(|(name, _)| !name.ends_with("_str")).map(|(name, member)| {
                        format!(
                            "{gap}{name}{}: {};",
                            if required(name) { "" } else { "?" },
                            self.of(member, " ")
                        )
                    });
                format!("{{{}{}}}", members.collect::<String>(), &gap[..1])
            }
            _ => kind.to_owned(),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_types_of_the_console_are_those_of_the_description() {
    let limits = "  tokens: { scope: tenant, unit: tokens, period: { limit: 5000, every: day } }\n";
    let world = World::new(&plan("", limits)).await;
    let description = world.gateway("a", |_| ()).await.get("/openapi.json", &[]).await.document();
    let mut types = Types { schemas: &description["components"]["schemas"], used: BTreeMap::new() };
    let paths = description["paths"].as_object().unwrap().values();
    for operation in paths.flat_map(|path| path.as_object().unwrap().values()) {
        for status in ["200", "201"].into_iter().filter(|_| operation["tags"][0] == "admin") {
            types.of(&operation["responses"][status]["content"]["application/json"]["schema"], " ");
        }
    }
    let named = types.used.iter().map(|(name, text)| format!("\nexport type {name} = {text};\n"));
    let text = HEAD.to_owned() + &named.collect::<String>();
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(FILE, &text).unwrap();
    }
    assert_eq!(
        fs::read_to_string(FILE).unwrap(),
        text,
        "an answer of the admin API has changed: run this test with UPDATE_GOLDEN=1, and then scripts/lint"
    );
}
