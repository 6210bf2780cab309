//! Signs an operator in at the console with the one-time link that `holdfast console` makes.
//!
//! The link contains a short-lived admin key. The sign-in gives this key a new secret. So the link stops working at all
//! gateways, and only the browser's cookie has the new secret.

use axum::http::StatusCode;
use holdfast_client::admission::engine::policy::CredentialCache;
use holdfast_client::{CallError, Client, KeyError};
use holdfast_proto::access::Role;
use holdfast_proto::ledger::command::RemoveCredential;
use holdfast_proto::ledger::credential::Holder;

use super::JsonApi;
use crate::answer::ErrorAnswer;
use crate::identity::Visitor;
use crate::limits::{KEY_SESSION_LIFE, LINK_LABEL, LINK_SESSION_LABEL};

fn used_link_error() -> ErrorAnswer {
    ErrorAnswer::unauthenticated(
        "this link was used already or has expired; `holdfast console` makes a new one",
    )
}

/// Returns the secret of the session. `gateway_client`: the gateway's client.
pub(super) async fn redeem(visitor: &Visitor, gateway_client: &Client) -> Result<String, ErrorAnswer> {
    let convert_error = |error: KeyError| match error {
        KeyError::Call(CallError::Unavailable(_) | CallError::Unknown(_)) => ErrorAnswer::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "limiter_unavailable",
            "the ledger does not answer; open the link again later",
        ),
        _ => used_link_error(),
    };
    let (Ok(id), Ok(actor)) = (visitor.name().parse(), visitor.name().parse()) else {
        return Err(used_link_error());
    };
    let client = visitor.client(gateway_client)?;
    let mut key = client.key(&id).await.map_err(|error| convert_error(error.into()))?;
    // Accept only keys that were made for a link. Otherwise anybody with a key could send a link that signs its reader
    // in as the sender.
    if key.holder != Holder::Admin || key.description != LINK_LABEL {
        return Err(used_link_error());
    }
    key.description = LINK_SESSION_LABEL.to_owned();
    key.expires_at_ms = Some(client.ledger_ms() + KEY_SESSION_LIFE.as_secs() * 1_000);
    Ok(client.issue_key(&key, actor).await.map_err(convert_error)?.secret)
}

/// Removes the key of a session that a link has begun. Other keys stay: their holders have entered them, and use them elsewhere too.
pub(super) async fn end(api: &JsonApi, secret: &str) -> Option<()> {
    let visitor = api
        .credentials
        .visitor_by_secret(secret)
        .await
        .ok()
        .filter(|visitor| visitor.role() == Some(Role::Operator))?;
    let client = visitor.client(&api.client).ok()?;
    let id = visitor.name().parse().ok()?;
    client
        .key(&id)
        .await
        .ok()
        .filter(|key| key.holder == Holder::Admin && key.description == LINK_SESSION_LABEL)?;
    if let Err(error) =
        client.remove_credential(&RemoveCredential { id, actor: visitor.name().parse().ok()? }).await
    {
        tracing::warn!(%error, key = visitor.name(), "the key of a session was not removed, so only the browser forgets it");
    }
    api.credentials.forget(&[visitor.name()].into(), &[].into());
    Some(())
}
