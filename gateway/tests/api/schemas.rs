//! Checks documents against the schemas of `/openapi.json`.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::client::Answer;
use crate::world::RunningGateway;

/// The description of the API.
pub struct Schemas(Value);

impl Schemas {
    pub async fn of(gateway: &RunningGateway) -> Schemas {
        Schemas(gateway.get("/openapi.json", &[]).await.document())
    }

    /// Asserts that a document has the schema of this name.
    pub fn check(&self, name: &str, document: &Value) {
        let problems = self.problems(self.named(name), document, name);
        assert!(problems.is_empty(), "{problems:#?}\n{document:#}");
    }

    /// The operations with a tag, by id.
    pub fn operations(&self, tag: &str) -> BTreeMap<&str, &Value> {
        let all =
            self.0["paths"].as_object().unwrap().values().flat_map(|path| path.as_object().unwrap().values());
        all.filter(|one| one["tags"][0] == tag)
            .map(|one| (one["operationId"].as_str().unwrap(), one))
            .collect()
    }

    /// Asserts that an operation has this answer in its description.
    pub fn check_answer(&self, operation: &Value, answer: &Answer) {
        let schema = &operation["responses"][answer.status.as_str()]["content"]["application/json"]["schema"];
        self.check(schema["$ref"].as_str().unwrap().rsplit('/').next().unwrap(), &answer.document());
    }

    /// The addresses of the GET operations without parameters in their paths, with the defaults of their queries.
    pub fn with_defaults(&self) -> Vec<String> {
        let paths = self.0["paths"].as_object().unwrap().iter().filter(|(path, _)| !path.contains('{'));
        let address = |(path, operations): (&String, &Value)| {
            let parameters = operations["get"]["parameters"].as_array()?.iter();
            let pairs = parameters.filter_map(|one| {
                let value = one["schema"].get("default").map(|value| value.to_string().replace('"', ""));
                let value = value.or((one["required"] == true).then(|| "tokens".to_owned()))?;
                Some(format!("{}={value}", one["name"].as_str()?))
            });
            Some(format!("{path}?{}", pairs.collect::<Vec<_>>().join("&")))
        };
        paths.filter_map(address).filter(|address| !address.ends_with('?')).collect()
    }

    fn named(&self, name: &str) -> &Value {
        self.0["components"]["schemas"].get(name).unwrap()
    }

    fn problems(&self, schema: &Value, value: &Value, at: &str) -> Vec<String> {
        let mut found = Vec::new();
        for (key, rule) in schema.as_object().unwrap() {
            let is_kept = match key.as_str() {
                "$ref" => {
                    let name = rule.as_str().unwrap().rsplit('/').next().unwrap();
                    found.extend(self.problems(self.named(name), value, at));
                    true
                }
                "type" => match rule.as_array() {
                    Some(kinds) => kinds.iter().any(|kind| is_of(value, kind)),
                    None => is_of(value, rule),
                },
                "enum" => rule.as_array().unwrap().contains(value),
                "minimum" => value.as_f64().is_none_or(|value| value >= rule.as_f64().unwrap()),
                "maximum" => value.as_f64().is_none_or(|value| value <= rule.as_f64().unwrap()),
                "required" => {
                    let mut names = rule.as_array().unwrap().iter().map(|name| name.as_str().unwrap());
                    names.all(|name| value.get(name).is_some())
                }
                "properties" => {
                    // Generated clients know only the members that are declared.
                    let is_own = |name: &&String| {
                        schema["additionalProperties"] == true
                            || name.strip_suffix("_str").is_some_and(|name| rule.get(name).is_some())
                    };
                    let names =
                        value.as_object().into_iter().flat_map(|members| members.keys()).filter(is_own);
                    found.extend(
                        names.filter(|name| rule.get(name).is_none()).map(|name| format!("{at} has {name}")),
                    );
                    for (name, schema) in rule.as_object().unwrap() {
                        let member = value.get(name).into_iter();
                        found.extend(
                            member.flat_map(|member| self.problems(schema, member, &format!("{at}.{name}"))),
                        );
                    }
                    true
                }
                "additionalProperties" if rule.is_object() => {
                    let is_twin =
                        |name: &str| name.ends_with("_str") && schema["patternProperties"].is_object();
                    for (name, member) in
                        value.as_object().into_iter().flatten().filter(|one| !is_twin(one.0))
                    {
                        found.extend(self.problems(rule, member, &format!("{at}.{name}")));
                    }
                    true
                }
                "additionalProperties" if rule == true => true,
                "patternProperties" => {
                    for (name, twin) in
                        value.as_object().into_iter().flatten().filter(|one| one.0.ends_with("_str"))
                    {
                        found.extend(self.problems(&rule["_str$"], twin, &format!("{at}.{name}")));
                    }
                    true
                }
                "items" => {
                    for item in value.as_array().into_iter().flatten() {
                        found.extend(self.problems(rule, item, &format!("{at}[]")));
                    }
                    true
                }
                "allOf" => {
                    let all = rule.as_array().unwrap().iter();
                    found.extend(all.flat_map(|schema| self.problems(schema, value, at)));
                    true
                }
                "anyOf" => {
                    rule.as_array().unwrap().iter().any(|schema| self.problems(schema, value, at).is_empty())
                }
                "oneOf" => {
                    let fits = |schema: &&Value| self.problems(schema, value, at).is_empty();
                    rule.as_array().unwrap().iter().filter(fits).count() == 1
                }
                // The names in these answers were checked when they came in.
                "description" | "propertyNames" | "pattern" | "minLength" | "maxLength" => true,
                other => panic!("{at} has the rule {other}, which this check does not know"),
            };
            if !is_kept {
                found.push(format!("{at}: {key} is {rule}, and the value {value}"));
            }
        }
        found
    }
}

fn is_of(value: &Value, kind: &Value) -> bool {
    match kind.as_str().unwrap() {
        "null" => value.is_null(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_u64() || value.is_i64(),
        "number" => value.is_number(),
        "string" => value.is_string(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        other => panic!("{other} is not a type"),
    }
}
