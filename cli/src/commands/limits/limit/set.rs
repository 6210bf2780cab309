//! `holdfast limit set` and `holdfast limit unset`: give one subject, such as a tenant or a key, its own amount of a
//! limit, or remove that amount. The result shows the balance before and after the change.

use std::sync::Arc;

use holdfast_client::{CallError, Client, v1};
use holdfast_ledger::labels::{LineageId, SetAmount};
use holdfast_ledger::plan::{Level, Override, Plan};
use holdfast_proto::convert::labels::subject_flags;
use holdfast_proto::json;
use holdfast_review::effects::warn_of_amount;
use holdfast_review::effects::warn_of_period;
use holdfast_review::{above_a_wider_budget, gains};

use super::read_own_amounts;
use crate::calls::{self, named_actor, read_plan_if_allowed};
use crate::commands::{choices, money, warnings};
use crate::failure::{Failure, Outcome};
use crate::output::{Rows, document};
use crate::parse::{self, Amount};
use crate::settings::Settings;
use crate::show::{Money, override_text, owner_text};

/// Sets the amount that was typed.
pub async fn set(settings: &Settings, subject: LineageId, typed: &str, burst: Option<Amount>) -> Outcome {
    let typed = parse::amount_or_unlimited(typed).map_err(Failure::usage)?;
    if typed.is_none() && burst.is_some() {
        return Err(Failure::usage("an unlimited amount has no burst; leave out --burst"));
    }
    let client = calls::client(settings)?;
    let plan = read_plan_if_allowed(&client).await?;
    if plan.is_none() && typed.iter().chain(&burst).any(Amount::is_money) {
        let failure = Failure::usage("your credential may not read the plan, which has the currency");
        return Err(failure.advise(
            "Use an operator's key. A lead can use the console, or write the amount in millionths.",
        ));
    }
    let number = |typed: &Option<Amount>| {
        typed
            .as_ref()
            .map(|typed| money::resolve_limit_amount(typed, &subject.limit, plan.as_ref()))
            .transpose()
    };
    let amount = match number(&typed)? {
        Some(amount) => Override::Amount { amount, burst: number(&burst)? },
        None => Override::Unlimited,
    };
    let mut warnings = Vec::new();
    if let Some((plan, tenant)) = plan.as_ref().zip(subject.tenant.as_ref()) {
        warnings.extend(warnings::unknown_tenant(&client, plan, tenant.as_str()).await);
    }
    if let Some(plan) = &plan {
        warnings.extend(warn_of_amount(plan, &subject));
        warnings.extend(above_a_wider_budget(&client, plan, &subject, amount).await);
    }
    let money = Money::new(plan);
    warnings.extend(money::list_currency_warnings(&money, &subject.limit, typed.iter().chain(&burst)));
    change(settings, &client, &money, subject, Some(amount), &warnings).await
}

/// Removes an amount. This is possible also if the plan no longer has the limit.
pub async fn unset(settings: &Settings, subject: LineageId) -> Outcome {
    let client = calls::client(settings)?;
    let money = Money::new(read_plan_if_allowed(&client).await?);
    let mut warnings = Vec::new();
    if let Some(plan) = money.plan() {
        warnings.extend(gains::warn_of_removed_amount(&client, plan, &subject).await);
    }
    change(settings, &client, &money, subject, None, &warnings).await
}

/// Sets the subject's amount, or removes it if `amount` is `None`, and shows the result.
async fn change(
    settings: &Settings,
    client: &Client,
    money: &Money,
    subject: LineageId,
    amount: Option<Override>,
    warnings: &[String],
) -> Outcome {
    let what = format!("limit {} {}", if amount.is_some() { "set" } else { "unset" }, subject.limit);
    let wire = v1::LimitSubject::from(&subject);
    let before = balance(client, money.plan(), &subject).await;
    // Without a balance to show, the result names the subject's earlier amount. `None`: it was not read. `Some(None)`:
    // the subject had no amount of its own.
    let replaced = match before {
        Some(_) => None,
        None => read_own_amounts(client, &[subject.clone()].into())
            .await
            .ok()
            .map(|mut amounts| amounts.remove(&subject)),
    };

    let set = SetAmount { subject: Arc::new(subject.clone()), amount, actor: named_actor()? };
    let answer =
        client.set_amount(&set).await.map_err(|error| explain_failure(&what, error, money, &subject))?;
    let after = if answer.changed { balance(client, money.plan(), &subject).await } else { before.clone() };

    let mut warnings = warnings.to_vec();
    warnings.extend(money.plan().zip(after.as_ref()).and_then(|(plan, after)| warn_of_period(plan, after)));

    let document = document! {
        ..json::Changed::published(&answer),
        ..json::SubjectNames::of(&wire),
        ..amount.map(json::LimitAmount::of),
        before: before.as_ref().map(json::Limit::of),
        after: after.as_ref().map(json::Limit::of),
        replaced?: replaced.map(|earlier| earlier.map(json::LimitAmount::of)),
    };
    warnings::show(settings, document, &warnings, || {
        let amount_text = |amount| override_text(&wire.limit, amount, money);
        let limit_and_owner = format!("{} for {}", wire.limit, owner_text(&wire));
        let generation = answer.generation;
        let head = match (amount, answer.changed) {
            (Some(amount), true) => {
                format!("{limit_and_owner} is {}: generation {generation}\n", amount_text(amount))
            }
            (Some(amount), false) => {
                format!("nothing changed: {limit_and_owner} is {} already\n", amount_text(amount))
            }
            (None, true) => format!("the amount of {limit_and_owner} is removed: generation {generation}\n"),
            (None, false) => return nothing_to_unset(&limit_and_owner, &subject, money),
        };
        head + &match (&before, &after, replaced.filter(|_| answer.changed)) {
            (Some(before), Some(after), _) => format!("\n{}", balances_text(before, after, money)),
            (_, _, Some(Some(earlier))) => format!("It was {}.\n", amount_text(earlier)),
            (_, _, Some(None)) => "It had no amount of its own before.\n".to_owned(),
            _ => String::new(),
        }
    })
}

/// Converts the error of a change, and adds advice if there is any.
fn explain_failure(what: &str, error: CallError, money: &Money, subject: &LineageId) -> Failure {
    let advice = match &error {
        CallError::Invalid(_) => money.plan().and_then(|plan| choices::advise_on_amount(plan, subject)),
        CallError::Unknown(_) => Some("Repeat the command: a second time changes nothing.".to_owned()),
        _ => None,
    };
    advice.into_iter().fold(calls::failure(what, error), Failure::advise)
}

fn nothing_to_unset(whose: &str, subject: &LineageId, money: &Money) -> String {
    let unknown = money.plan().filter(|plan| plan.limit(&subject.limit).is_none());
    let unknown =
        unknown.map(|plan| format!("Also, {}\n", plan.no_limit(&subject.limit))).unwrap_or_default();
    let tenant =
        v1::LimitSubject { tenant: subject.tenant.as_ref().map(ToString::to_string), ..Default::default() };
    format!(
        "nothing changed: no command has set an amount of {whose}\n{unknown}`holdfast limit list{}` shows the amounts that are set.\n",
        subject_flags(&tenant)
    )
}

/// The balance of a subject. `None`: the subject stands for many balances, or the ledger shows none for it.
pub async fn balance(client: &Client, plan: Option<&Plan>, subject: &LineageId) -> Option<v1::QuotaLine> {
    let limit = plan?.limit(&subject.limit).filter(|limit| choices::has_exact_scope(limit, subject))?;
    let labels = subject.labels();
    let wire = v1::LimitSubject::from(subject);
    let quota = match limit.scope.level {
        Level::Global => client.quota_global(&labels).await,
        Level::Tenant | Level::User => client.quota_with(wire.tenant(), wire.user.as_deref(), &labels).await,
    };
    quota.ok()?.lines.into_iter().find(|row| {
        (&row.limit_id, &row.route, &row.model, &row.region, &row.labels)
            == (&wire.limit, &wire.route, &wire.model, &wire.region, &wire.labels)
    })
}

fn balances_text(before: &v1::QuotaLine, after: &v1::QuotaLine, money: &Money) -> String {
    let mut rows = Rows::new(["", "used", "held", "of", "left", "debt"]);
    for (when, row) in [("before", before), ("after", after)] {
        let amount = |amount| money.amount(row.unit, amount);
        let unlimited = || "unlimited".to_owned();
        rows.add([
            when.to_owned(),
            amount(row.used),
            amount(row.held),
            row.limit.map_or_else(unlimited, amount),
            row.remaining.map_or_else(unlimited, amount),
            amount(row.debt),
        ]);
    }
    rows.text()
}
