//! Asks the gateways for a request that the usage record lacks. Each gateway keeps the last errors that its callers have got.

use holdfast_client::{Client, ReservationId};
use serde_json::Value;

use crate::commands::cluster::doctor::sources::{Reader, Url};
use crate::failure::Outcome;
use crate::settings::Settings;
use crate::show::one_line;

/// What the gateways know of an id.
#[derive(Default)]
pub(super) struct ErrorSearch {
    /// The admin API's document of the error, with the name of its gateway.
    pub(super) found: Option<Value>,
    /// A sentence for each gateway that does not have it.
    pub(super) misses: Vec<String>,
}

/// Asks the named gateways, and those that the cluster knows.
pub(super) async fn search(
    settings: &Settings,
    client: &Client,
    named: &[Url],
    id: ReservationId,
) -> Outcome<ErrorSearch> {
    let mut named = named.to_vec();
    named.extend(settings.own_gateway.as_deref().and_then(|url| Url::parse(url).ok()));
    // A tenant's key may not list the gateways.
    let known = client.upgrade_status().await.map(|status| status.gateways).unwrap_or_default();
    let pages = Reader::new(settings)?.ask_gateways(&named, &known, &format!("/api/admin/errors/{id}")).await;
    let mut search = ErrorSearch::default();
    for (url, page) in pages {
        let document: Value = match page {
            Ok(page) => serde_json::from_str(&page).unwrap_or_default(),
            Err(why) => {
                search.misses.push(format!("{url} could not be searched: {}.", one_line(&why)));
                continue;
            }
        };
        match document["errors"][0].as_object().cloned() {
            Some(mut error) => {
                error.insert("gateway".to_owned(), document["gateway"].clone());
                search.found = Some(Value::Object(error));
            }
            None => search.misses.push(format!("{url} has no recent error with this id.")),
        }
    }
    Ok(search)
}

/// The error for people, with a line for each fact that it has.
pub(super) fn format_error(error: &Value) -> String {
    let mut text = "The request got an error, and has no row in the usage record.\n\n".to_owned();
    for fact in ["id", "at", "gateway", "tenant", "user", "request", "status", "code", "message"] {
        let value = match &error[fact] {
            Value::Null => continue,
            Value::String(words) => one_line(words),
            other => other.to_string(),
        };
        text.push_str(&format!("{fact:<9}{value}\n"));
    }
    text
}
