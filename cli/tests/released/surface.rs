//! Compares this build's commands, flags, wire messages, calls and routes with a recorded list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use serde_json::Value;

use super::common::program;

/// Items (flags, fields, methods) by owner (a command, a message, a path).
type Rows = BTreeMap<String, BTreeSet<String>>;

/// The items of this build, by their kind. They are listed only once, since that starts the program for each command.
static KINDS: LazyLock<[(&str, Rows); 3]> =
    LazyLock::new(|| [("commands", commands()), ("messages", messages()), ("routes", routes())]);

/// The surface of this build, in the form in which it is recorded.
pub fn of_this_build() -> Value {
    KINDS.iter().map(|(kind, now)| (*kind, serde_json::json!(now))).collect()
}

/// Items of the recorded surface that this build no longer has.
pub fn gone(recorded: &Value) -> Vec<String> {
    let mut gone = Vec::new();
    assert!(KINDS.iter().any(|(kind, _)| recorded[kind].is_object()), "{recorded}");
    for (kind, now) in KINDS.iter() {
        let Some(owners) = recorded[kind].as_object() else { continue };
        assert!(!owners.is_empty());
        for (owner, rows) in owners {
            let rows = rows.as_array().unwrap().iter().map(|row| row.as_str().unwrap());
            match now.get(owner) {
                None => gone.push(format!("{kind}: {owner}")),
                Some(now) => {
                    let missing = rows.filter(|row| !now.contains(*row));
                    gone.extend(missing.map(|row| format!("{kind}: {owner}: {row}")));
                }
            }
        }
    }
    gone
}

fn commands() -> Rows {
    let mut found = Rows::new();
    let mut open = vec![Vec::new()];
    while let Some(words) = open.pop() {
        let output = program().args(&words).arg("--help").output().unwrap();
        let help = String::from_utf8(output.stdout).unwrap();
        let flags = help.lines().filter_map(flag).map(str::to_owned).collect();
        let name = if words.is_empty() { "holdfast".to_owned() } else { words.join(" ") };
        found.insert(name, flags);
        let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
        for line in listed.take_while(|line| line.is_empty() || line.starts_with("  ")) {
            let name = line.strip_prefix("  ").and_then(|line| line.split(' ').next()).unwrap_or("");
            // The titles of groups begin with a capital.
            if name.starts_with(char::is_lowercase) && name != "help" {
                open.push(words.iter().cloned().chain([name.to_owned()]).collect());
            }
        }
    }
    found
}

/// `      --json …` or `  -h, --help …`
fn flag(line: &str) -> Option<&str> {
    let line = line.strip_prefix("  ")?.trim_start();
    let line =
        if line.starts_with("--") { line } else { line.strip_prefix('-')?.get(1..)?.strip_prefix(", ")? };
    line.starts_with("--").then(|| line.split([' ', '=', '[']).next()).flatten()
}

fn messages() -> Rows {
    let mut found = Rows::new();
    let files = FileDescriptorSet::decode(holdfast_proto::FILE_DESCRIPTOR_SET).unwrap().file;
    for file in files.iter().filter(|file| file.package().starts_with("holdfast.")) {
        file.message_type.iter().for_each(|message| add_message("", message, &mut found));
        file.enum_type.iter().for_each(|of| add_enum("", of, &mut found));
        for service in &file.service {
            let streamed =
                |is: bool, name: &str| if is { format!("stream {}", last(name)) } else { last(name) };
            let calls = service.method.iter().map(|call| {
                let asks = streamed(call.client_streaming(), call.input_type());
                let answers = streamed(call.server_streaming(), call.output_type());
                format!("{} {asks} {answers}", call.name())
            });
            found.insert(service.name().to_owned(), calls.collect());
        }
    }
    found
}

fn add_message(within: &str, message: &DescriptorProto, found: &mut Rows) {
    let name = format!("{within}{}", message.name());
    let fields = message.field.iter().map(|field| {
        format!("{} {} {}", field.number(), field.name(), type_name(field, &message.nested_type))
    });
    found.insert(name.clone(), fields.collect());
    let within = format!("{name}.");
    message.nested_type.iter().for_each(|nested| add_message(&within, nested, found));
    message.enum_type.iter().for_each(|of| add_enum(&within, of, found));
}

fn add_enum(within: &str, of: &EnumDescriptorProto, found: &mut Rows) {
    let values = of.value.iter().map(|value| format!("{} {}", value.number(), value.name()));
    found.insert(format!("{within}{}", of.name()), values.collect());
}

/// The type's name as in the `.proto` file.
fn type_name(field: &FieldDescriptorProto, nested: &[DescriptorProto]) -> String {
    let name = last(field.type_name());
    let entry = nested.iter().find(|nested| {
        field.label() == Label::Repeated
            && nested.name() == name
            && nested.options.as_ref().is_some_and(|options| options.map_entry())
    });
    if let Some(entry) = entry {
        let part = |at: usize| type_name(&entry.field[at], &[]);
        return format!("map<{}, {}>", part(0), part(1));
    }
    match field.r#type() {
        Type::Message | Type::Enum | Type::Group => name,
        scalar => scalar.as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase(),
    }
}

fn last(name: &str) -> String {
    name.rsplit('.').next().unwrap_or(name).to_owned()
}

fn routes() -> Rows {
    let described = holdfast_gateway::openapi();
    let methods = |path: &Value| path.as_object().unwrap().keys().cloned().collect();
    let paths = described["paths"].as_object().unwrap().iter();
    paths.map(|(path, of)| (path.clone(), methods(of))).collect()
}
