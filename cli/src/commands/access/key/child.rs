//! `holdfast key create-child`: a parent key makes a short-lived key for one task.

use holdfast_client::{CallError, Client, IssuedKey, KeyError, v1};
use holdfast_ledger::ids::CredentialId;

use crate::calls;
use crate::failure::{Failure, Kind, Outcome};
use crate::output::document;
use crate::parse;
use crate::settings::Settings;
use crate::show::instant;

const EXAMPLES: &str = "Examples:
  holdfast key create-child boss.t7 --budget \"task-cap=2 USD\" --expires-in 10m";

/// Options of `key create-child`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    /// The child's id: the parent's id, a dot, and a name
    id: CredentialId,
    /// The child's own amount of a limit whose scope has the children's label; may be repeated
    #[arg(long, value_name = "LIMIT=AMOUNT", value_parser = parse_budget)]
    budget: Vec<v1::WrittenAmount>,
    /// How long the child is valid, from now [default: 1h]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms)]
    expires_in: Option<u64>,
}

/// The node reads the amount, since a parent cannot read the plan.
fn parse_budget(text: &str) -> Result<v1::WrittenAmount, String> {
    let (limit, amount) = text.split_once('=').ok_or("write LIMIT=AMOUNT, for example \"task-cap=2 USD\"")?;
    Ok(v1::WrittenAmount { limit: limit.trim().to_owned(), amount: amount.trim().to_owned() })
}

pub async fn create(settings: &Settings, client: &Client, Args { id, budget, expires_in }: Args) -> Outcome {
    let expires_at_ms = calls::ledger_time_after(client, expires_in).await;
    let issued = client.issue_child_key(&id, expires_at_ms, budget).await.map_err(|error| match error {
        KeyError::Exists => {
            Failure::new(Kind::Refused, format!("another key has the id {id}")).advise("Use another name.")
        }
        KeyError::Call(error @ CallError::Unknown(_)) => {
            calls::failure(&format!("key {id}"), error).advise("Create it again.")
        }
        error => super::failure(&id, error),
    });
    let IssuedKey { secret, entry, revision, .. } = issued?;
    let object = document! { id: entry.id, secret, revision, parent: entry.parent, expires_at: entry.expires_at_ms.map(instant) };
    // Standard output has the secret only, for scripts.
    settings.output.show(&object, || format!("{secret}\n"))
}
