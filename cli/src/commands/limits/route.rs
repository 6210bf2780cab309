//! `holdfast route`: freezes and unfreezes a route for a tenant, a user or a label.

use holdfast_client::admission::engine::policy::list_freeze_scopes;
use holdfast_client::{CallError, Client, Labels};
use holdfast_ledger::command::{Freeze, Unfreeze};
use holdfast_ledger::ids::{ModelName, RegionName, RouteName, TenantId, UserId};
use holdfast_ledger::record::FreezeScope;
use holdfast_proto::json;
use holdfast_review::effects::{warn_after_unfreeze, warn_of_freeze};

use crate::calls::{self, named_actor};
use crate::commands::labels::LabelArgs;
use crate::commands::{choices, warnings};
use crate::failure::{Failure, Outcome};
use crate::settings::Settings;

/// Commands on routes.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Refuse all new reservations of a tenant, a user, a key or a run on a route until it is unfrozen; started ones continue
    Freeze(Subject),
    /// Lift a freeze, whether an operator or a breach caused it
    Unfreeze(Subject),
}

/// The subject of the freeze, and the reason.
#[derive(Debug, clap::Args)]
#[command(mut_arg("labels", |arg| arg.help("Only requests with this label of the caller or its key, for example key=ci or run=r1. Such a freeze is lifted only with this flag")))]
pub struct Subject {
    /// The plan's route, or '*' for all routes, also those of later plans
    route: RouteName,
    /// The tenant
    #[arg(long)]
    tenant: TenantId,
    /// The user [default: the whole tenant]. A freeze of a user is lifted only with this flag
    #[arg(long)]
    user: Option<UserId>,
    /// Only this model. A dated name or another spelling also stands for the name that the plan lists [default: all models]
    #[arg(long)]
    model: Option<ModelName>,
    /// Only this region [default: all regions]
    #[arg(long)]
    region: Option<RegionName>,
    #[command(flatten)]
    labels: LabelArgs,
    /// Why you do it; recorded
    #[arg(long)]
    reason: String,
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    let is_freeze = matches!(command, Command::Freeze(_));
    let (Command::Freeze(subject) | Command::Unfreeze(subject)) = command;
    let Subject { route, tenant, user, model, region, labels, reason } = subject;
    let scope = FreezeScope { model, region, ..FreezeScope::of_route(tenant, user, route) };
    let labels = labels.read()?;
    let client = calls::client(settings)?;
    let actor = named_actor()?;
    let (what, changed_text, unchanged_text) = if is_freeze {
        ("route freeze", "frozen", "frozen already")
    } else {
        (
            "route unfreeze",
            "no longer frozen",
            "not frozen under exactly these names; `holdfast quota TENANT --user USER` shows the freezes with their routes and labels. \
             Only `tenant reopen` ends a close, and only `person unfreeze` the freeze of a person",
        )
    };
    let plan = calls::read_plan_if_allowed(&client).await?;
    let mut result = json::Changed::of(false, 0);
    let mut text = String::new();
    // A model may have another name in the plan's prices, so one command can affect several freezes.
    for scope in list_freeze_scopes(plan.as_ref(), &scope) {
        let freeze = Freeze { scope, actor: actor.clone(), reason: reason.clone(), labels: labels.clone() };
        let (changed, revision) = match send(&client, is_freeze, &freeze).await {
            Ok(answer) => answer,
            Err(error) => return Err(explain_error(&client, what, &freeze.scope, error).await),
        };
        result = json::Changed::of(result.changed || changed, revision);
        let subject = subject_text(&freeze.scope, &labels);
        text += &if changed {
            format!("{subject} is {changed_text}\n")
        } else {
            format!("nothing changed: {subject} was {unchanged_text}\n")
        };
    }
    let warning = if !is_freeze {
        warn_after_unfreeze(&client, &scope, &labels)
            .await
            .map(|warning| format!("{warning}; lift it with --model"))
    } else if let Some(plan) = &plan {
        warn_of_freeze(&client, plan, &scope, &labels).await
    } else {
        None
    };
    warnings::show(settings, &result, warning.as_slice(), || text)
}

/// Sets or lifts a freeze. Returns whether that has changed anything, and the revision.
async fn send(client: &Client, is_freeze: bool, freeze: &Freeze) -> Result<(bool, u64), CallError> {
    if is_freeze {
        return client.freeze(freeze).await.map(|done| (done.changed, done.revision));
    }
    let Freeze { scope, actor, reason, labels } = freeze.clone();
    client
        .unfreeze(&Unfreeze { scope, actor, reason, labels })
        .await
        .map(|done| (done.changed, done.revision))
}

async fn explain_error(client: &Client, what: &str, scope: &FreezeScope, error: CallError) -> Failure {
    let advice = match &error {
        CallError::Invalid(_) => choices::advise_on_route(client, &scope.route).await,
        _ => None,
    };
    advice.into_iter().fold(calls::failure(what, error), Failure::advise)
}

/// For example `research/ada on chat.generate`, so that a wrong name is noticed.
fn subject_text(scope: &FreezeScope, labels: &Labels) -> String {
    let FreezeScope { tenant, user, model, region, .. } = scope;
    let mut text = format!("{tenant:?}");
    text.extend(user.iter().map(|user| format!("/{user:?}")));
    text.extend((!labels.is_empty()).then(|| format!(" {labels}")));
    text += &scope.only_route().map_or_else(|| " on all routes".to_owned(), |route| format!(" on {route:?}"));
    text.extend(model.iter().map(|model| format!(" {model:?}")));
    text.extend(region.iter().map(|region| format!(" {region:?}")));
    text
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_answer_names_whom_and_what_is_frozen() {
        let scope = FreezeScope {
            tenant: "acme".parse().unwrap(),
            user: Some("Zoë M".parse().unwrap()),
            route: "chat.generate".parse().unwrap(),
            model: Some("large".parse().unwrap()),
            region: None,
            kind: Default::default(),
        };
        assert_eq!(subject_text(&scope, &Labels::NONE), "acme/\"Zoë M\" on chat.generate large");
    }
}
