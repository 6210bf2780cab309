//! Commands that show who has used what, and what has happened.

pub mod events;
pub mod history;
pub mod quota;
pub mod statements;
pub mod top;
pub mod usage;
pub mod webhook;

/// Whether the text of an event may have money, which needs the plan.
fn has_money(kind: &str, text: &str) -> bool {
    kind == "AMOUNT_SET" || text.contains(" micros")
}
