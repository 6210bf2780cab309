//! Handlers of the admin API that change the limits of one subject. They override the amount of a limit, adjust a
//! balance, or freeze and unfreeze the subject.

use std::sync::Arc;

use holdfast_client::admission::engine::policy::list_freeze_scopes;
use holdfast_client::v1;
use holdfast_proto::convert::operators::checked_reason;
use holdfast_proto::documents;
use holdfast_proto::json::{self, Changed, Instant, LimitAmount, SubjectNames};
use holdfast_proto::ledger::command::{Freeze, Unfreeze};
use holdfast_proto::ledger::labels::{LineageId, SetAmount};
use holdfast_proto::ledger::plan::{Limit, Override, Plan};
use holdfast_proto::ledger::query::BalanceChange;
use holdfast_proto::ledger::{Adjust, Adjustment};
use schemars::JsonSchema;
use serde::Deserialize;

use super::balances::Balance;
use super::call::{Call, page};
use super::fields::{self, LabelValues, Name, Quantity, Subject, instant_ms, name};
use super::problem::{Answer, Problem};
use crate::limits::RECORD_PAGE_TIME;
use holdfast_review::{effects, gains};

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
// `..name: T` puts the fields of the document `T` into the same JSON object.
documents! {
    /// An amount that was set for one subject
    pub(super) struct SubjectAmount::of(entry: &v1::AmountEntry, subject: &v1::LimitSubject, amount: Override) {
        ..amount: LimitAmount = LimitAmount::of(amount),
        subject: SubjectNames = SubjectNames::of(subject),
        set_at: Instant = Instant(entry.set_at_ms),
        actor: String = entry.actor.clone(),
        generation: u64 = entry.generation,
    }
}

page!(SetAmounts { amounts: SubjectAmount });

pub(super) async fn amounts(call: &Call) -> Answer<SetAmounts> {
    let filter = call.subject()?;
    let (client, after) = call.paging()?;
    let began = std::time::Instant::now();
    let mut page = client.amounts_page(&filter, &after).await?;
    // A node examines only a limited number of amounts for each page.
    while page.amounts.is_empty() && !page.next.is_empty() && began.elapsed() < RECORD_PAGE_TIME {
        page = client.amounts_page(&filter, &page.next).await?;
    }
    let amount = |entry: &v1::AmountEntry| {
        Some(SubjectAmount::of(entry, entry.subject.as_ref()?, Override::try_from(entry.amount?).ok()?))
    };
    Ok(SetAmounts::of(page.amounts.iter().filter_map(amount), &page.next))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewAmount {
    subject: Subject,
    amount: Quantity,
    burst: Option<Quantity>,
}

impl NewAmount {
    fn read(self, plan: &Plan) -> Result<(LineageId, Override), Problem> {
        let subject = self.subject.read()?;
        let amount = fields::rule(&subject.limit, &self.amount, self.burst.as_ref(), plan)?;
        Ok((subject, amount))
    }
}

pub(super) async fn set_amount(call: &Call, body: NewAmount) -> Answer<Changed> {
    let plan = call.require_plan().await?;
    let (subject, amount) = body.read(&plan)?;
    let mut changed = change_amount(call, subject.clone(), Some(amount)).await?;
    // A subject may stand for many balances. Then there is no answer.
    let after = call.client.preview_change(&subject, None).await.ok().and_then(|answer| answer.quota);
    let too_high = holdfast_review::above_a_wider_budget(&call.client, &plan, &subject, amount).await;
    changed.warning = effects::warn_of_amount(&plan, &subject)
        .or_else(|| effects::warn_of_period(&plan, &after?))
        .or(too_high);
    Ok(changed)
}

pub(super) async fn preview_amount(call: &Call, body: NewAmount) -> Answer<Balance> {
    let (subject, amount) = body.read(&*call.require_plan().await?)?;
    preview(call, &subject, BalanceChange::Amount(amount)).await
}

async fn preview(call: &Call, subject: &LineageId, change: BalanceChange) -> Answer<Balance> {
    let answer = call.client.preview_change(subject, Some(change)).await?;
    let tenant = subject.tenant.as_ref().map(|tenant| tenant.as_str());
    Ok(Balance::of(tenant, &answer.quota.unwrap_or_default(), answer.at_ms))
}

pub(super) async fn remove_amount(call: &Call) -> Answer<Changed> {
    let subject = LineageId::try_from(&call.subject()?)?;
    let warning = match call.plan().await? {
        Some((_, plan)) => gains::warn_of_removed_amount(&call.client, &plan, &subject).await,
        None => None,
    };
    let mut changed = change_amount(call, subject, None).await?;
    changed.warning = warning;
    Ok(changed)
}

async fn change_amount(call: &Call, subject: LineageId, amount: Option<Override>) -> Answer<Changed> {
    let set = SetAmount { subject: Arc::new(subject), amount, actor: call.actor()? };
    Ok(Changed::published(&call.client.set_amount(&set).await?))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewAdjustment {
    id: Option<Name>,
    /// The same as the header `Idempotency-Key`
    key: Option<String>,
    subject: Subject,
    reason: String,
    #[schemars(with = "Option<Instant>")]
    epoch: Option<String>,
    grant: Option<Quantity>,
    take: Option<Quantity>,
    lasting: Option<Lasting>,
    charge: Option<Quantity>,
    correct: Option<Quantity>,
    set_used: Option<Quantity>,
    boost: Option<Quantity>,
    #[schemars(with = "Option<Instant>")]
    until: Option<String>,
    end_boost: Option<Name>,
}

/// Whether a grant or a take is of credits that never expire. `"auto"`: if the limit accepts them
#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "lasting must be true, false or \"auto\"")]
enum Lasting {
    Stated(bool),
    Auto(Auto),
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Auto {
    Auto,
}

impl NewAdjustment {
    fn read(&self, plan: &Plan) -> Result<(LineageId, Adjustment), Problem> {
        let subject = self.subject.read()?;
        let unit = fields::unit_of(&subject.limit, plan)?;
        let amount = |field, value: &Option<Quantity>| {
            value.as_ref().map(|value| fields::amount(field, value, unit, plan)).transpose()
        };

        // Read every kind of adjustment. The body must have exactly one of them.
        let boost = match (amount("boost", &self.boost)?, instant_ms("until", self.until.as_deref())?) {
            (Some(amount), Some(until_ms)) => Some(Adjustment::Boost { amount, until_ms }),
            (None, None) => None,
            _ => return Err("boost and until go only together".into()),
        };
        let kinds = [
            amount("grant", &self.grant)?.map(Adjustment::Grant),
            amount("take", &self.take)?.map(Adjustment::Take),
            amount("charge", &self.charge)?.map(Adjustment::Charge),
            amount("correct", &self.correct)?.map(Adjustment::Correct),
            amount("set_used", &self.set_used)?.map(Adjustment::SetUsed),
            boost,
            self.end_boost
                .as_ref()
                .map(|id| name("end_boost", id))
                .transpose()?
                .map(|boost| Adjustment::EndBoost { boost }),
        ];
        let [what] = kinds.into_iter().flatten().collect::<Vec<_>>()[..] else {
            return Err(
                "send exactly one of grant, take, charge, correct, set_used, boost and end_boost".into()
            );
        };
        let is_lasting = match self.lasting {
            Some(Lasting::Stated(is_lasting)) => is_lasting,
            Some(Lasting::Auto(Auto::Auto)) => plan.limit(&subject.limit).is_some_and(Limit::takes_credits),
            None => false,
        };
        let what =
            if is_lasting { what.to_lasting().ok_or("lasting goes only with grant or take")? } else { what };
        Ok((subject, what))
    }
}

pub(super) async fn preview_adjustment(call: &Call, body: NewAdjustment) -> Answer<Balance> {
    if body.id.is_some() || body.key.is_some() || body.epoch.is_some() {
        return Err("a preview is for a new change in the running period: leave out id, key and epoch".into());
    }
    let (subject, what) = body.read(&*call.require_plan().await?)?;
    preview(call, &subject, BalanceChange::Adjustment(what)).await
}

pub(super) async fn adjust(call: &Call, body: NewAdjustment) -> Answer<json::Adjustment> {
    let (subject, what) = body.read(&*call.require_plan().await?)?;
    let adjust = Adjust {
        id: call.choose_change_id(body.id.as_deref(), body.key.as_deref(), subject.tenant.as_ref())?,
        lineage: Arc::new(subject.key()),
        epoch_start_ms: instant_ms("epoch", body.epoch.as_deref())?,
        what,
        actor: call.actor()?,
        reason: checked_reason(&body.reason)?,
        labels: subject.labels(),
    };
    let answer = call.client.adjust(&adjust).await;
    let answer =
        answer.map_err(|error| Problem::from_repeatable_change(error, adjust.id, body.id.is_none()))?;
    Ok(json::Adjustment::of(answer.revision, &answer.adjustment.unwrap_or_default()))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewFreeze {
    tenant: Name,
    user: Option<Name>,
    /// `*`: all routes, also those of later plans
    route: Name,
    model: Option<Name>,
    region: Option<Name>,
    labels: LabelValues,
    /// With the route `*`: the freeze that the removal of a person has made in this tenant
    kind: Option<FreezeKind>,
    reason: String,
}

/// A close has its own operations.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum FreezeKind {
    Person,
}

/// The freeze in a body, and a client with its labels.
fn read_freeze(call: &Call, body: NewFreeze) -> Result<Freeze, Problem> {
    let NewFreeze { tenant: Name(tenant), route: Name(route), labels, reason, .. } = body;
    let [user, model, region] = [body.user, body.model, body.region].map(|name| Some(name?.0));
    let actor = call.actor()?.to_string();
    let kind =
        body.kind.map_or(v1::FreezeKind::Unspecified, |FreezeKind::Person| v1::FreezeKind::Person).into();
    let wire =
        v1::FreezeRequest { tenant, user, route, model, region, kind, actor, reason, labels: Vec::new() };
    Ok(Freeze { labels: fields::labels(&labels)?, ..Freeze::try_from(&wire)? })
}

/// The same freeze for each name of its model.
async fn for_each_name(call: &Call, freeze: Freeze) -> Result<Vec<Freeze>, Problem> {
    let plan = if freeze.scope.model.is_some() { call.plan().await? } else { None };
    let scopes = list_freeze_scopes(plan.as_ref().map(|(_, plan)| &**plan), &freeze.scope);
    Ok(scopes.into_iter().map(|scope| Freeze { scope, ..freeze.clone() }).collect())
}

pub(super) async fn freeze(call: &Call, body: NewFreeze) -> Answer<Changed> {
    let freeze = read_freeze(call, body)?;
    let warning = match call.plan().await? {
        Some((_, plan)) => effects::warn_of_freeze(&call.client, &plan, &freeze.scope, &freeze.labels).await,
        None => None,
    };
    let mut result = Changed::of(false, 0);
    for freeze in for_each_name(call, freeze).await? {
        let answer = call.client.freeze(&freeze).await?;
        result = Changed::of(result.changed || answer.changed, answer.revision);
    }
    result.warning = warning;
    Ok(result)
}

pub(super) async fn unfreeze(call: &Call, body: NewFreeze) -> Answer<Changed> {
    let freeze = read_freeze(call, body)?;
    let mut result = Changed::of(false, 0);
    for Freeze { scope, actor, reason, labels } in for_each_name(call, freeze.clone()).await? {
        let answer = call.client.unfreeze(&Unfreeze { scope, actor, reason, labels }).await?;
        result = Changed::of(result.changed || answer.changed, answer.revision);
    }
    result.warning = effects::warn_after_unfreeze(&call.client, &freeze.scope, &freeze.labels).await;
    Ok(result)
}
