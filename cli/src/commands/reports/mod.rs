//! Commands that show who has used what, and what has happened.

pub mod events;
pub mod history;
pub mod quota;
pub mod statements;
pub mod top;
pub mod usage;
pub mod webhook;

group! {
    "Reports and events":
    /// Show the usage and the remaining quota of a tenant, a user, a key, a run, the groups or everybody together
    quota(Args) as_client,
    /// Show who uses the most, what each model is used for, and who was refused and why
    top(Args) as_client,
    /// List, add up, export and verify the usage record, which has one row for each booking
    usage(Command) as_client,
    /// Show the usage of accounting epochs that have ended
    statements(Args) as_client,
    /// Show the ended reservations, past events and statements of a tenant, or one ended reservation
    history(Args) as_client,
    /// Show events, and follow new ones
    events(Args) as_client,
    /// Send the events and alerts of the whole platform to a URL or to Slack
    webhook(Command) as_client,
}

/// Whether the text of an event may have money, which needs the plan.
fn has_money(kind: &str, text: &str) -> bool {
    kind == "AMOUNT_SET" || text.contains(" micros")
}
