//! Commands on usage: who has used what, and usage that needs an operator.

pub mod disputed;
pub mod events;
pub mod history;
pub mod quota;
pub mod report;
pub mod resolve_many;
pub mod statements;
pub mod top;
pub mod unknown;

use holdfast_ledger::ids::GatewayName;
use holdfast_proto::v1;
use indicatif::{ProgressBar, ProgressStyle};

/// Calls that a command on many entries has under way. They share log entries, and leave room for other clients.
const CALLS_AT_ONCE: usize = 64;

/// Whether this gateway has started the reservation: its operation ids are `NAME/ID`.
pub(super) fn is_run_by(receipt: &v1::Receipt, gateway: &GatewayName) -> bool {
    let rest = receipt.operation.as_ref().and_then(|operation| operation.strip_prefix(gateway.as_str()));
    rest.is_some_and(|rest| rest.starts_with('/'))
}

/// Whether the text of an event may have money, which needs the plan.
fn has_money(kind: &str, text: &str) -> bool {
    kind == "AMOUNT_SET" || text.contains(" micros")
}

/// A counter on standard error, which goes away when it is dropped. It is hidden if that is not a terminal.
pub(super) fn progress(what: &'static str) -> ProgressBar {
    let bar = ProgressBar::no_length().with_message(what);
    if let Ok(style) = ProgressStyle::with_template("{human_pos} {msg} {elapsed}") {
        bar.set_style(style);
    }
    bar
}

/// `1 dispute`, `2 disputes`.
pub(super) fn counted(count: usize, what: &str) -> String {
    format!("{} {what}{}", crate::output::grouped(count as u64), if count == 1 { "" } else { "s" })
}
