//! The plan's name for tokens, in tables and arguments. A run of the program talks to one cluster, so the name is read at
//! most once, and then holds for the whole process, as a locale does.

use std::sync::OnceLock;

use holdfast_ledger::Unit;
use holdfast_ledger::plan::Wording;
use holdfast_proto::json::words;
use holdfast_proto::v1;

static NAME: OnceLock<Option<String>> = OnceLock::new();

/// Notes the `unit_name` of the active plan.
pub fn remember(name: Option<String>) {
    NAME.get_or_init(|| name);
}

pub fn is_known() -> bool {
    NAME.get().is_some()
}

/// Whether the plan has its own name for tokens.
pub fn is_own() -> bool {
    NAME.get().is_some_and(Option::is_some)
}

/// What people call tokens.
pub fn of_tokens() -> &'static str {
    NAME.get().and_then(Option::as_deref).unwrap_or(Unit::Tokens.as_str())
}

/// What people call the unit with this protobuf number.
pub fn of(number: i32) -> String {
    if number == v1::Unit::Tokens as i32 { of_tokens().to_owned() } else { words::unit(number) }
}

/// A stored text of the ledger, with the plan's name.
pub fn rename_in(text: &str) -> String {
    let mut wording = Wording::USUAL;
    wording.unit_name = NAME.get().cloned().flatten();
    wording.rename_in(text)
}
