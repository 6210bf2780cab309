//! Warns of what is lost when a plan replaces the active one: earlier publishes that it undoes, freezes that it ends, names
//! that are in use, and restrictions of tenants. It also warns of new names that look like known ones.
//! Everything that publishes or compares a whole plan asks here.

use futures_util::future::try_join_all;
use holdfast_client::{CallError, Client, v1};
use holdfast_proto::ledger::limits::{PLAN_BYTES_MAX, PLANS_KEPT_MIN};
use holdfast_proto::ledger::plan::{Limit, Period, Plan, PlanError};
use holdfast_proto::words::Word;

use super::freezes::{describe_ended_freezes, may_end_freezes};
use super::orphans::describe_new_orphans;
use super::twins::warn_of_plan;
use super::undoing::{Publication, describe_undone};
use super::{gains, if_there};

/// Roughly the most bytes of earlier plans that one review reads.
const HISTORY_BYTES_MAX: usize = 4 * PLAN_BYTES_MAX;

/// The warnings about replacing the active plan. Each text continues a sentence that begins with "the plan".
#[derive(Debug, Default)]
pub struct ReplacementWarnings {
    /// Earlier publishes that it undoes.
    pub undone: Vec<String>,
    /// Tiers, overrides, labels and freezes that stop applying. They apply again under the earlier plan.
    pub lifted: Vec<String>,
    /// Balances that no plan brings back.
    pub lost: Vec<v1::LimitLoss>,
    others: Vec<String>,
}

impl ReplacementWarnings {
    /// Call this before `next` is published. A failed read becomes a warning, since it must not stop a publish.
    pub async fn find(client: &Client, next: v1::plan_ref::Plan) -> ReplacementWarnings {
        list_problems(client, next).await.unwrap_or_else(|error| ReplacementWarnings {
            others: vec![format!(
                "may undo an earlier change or end a freeze; the check has failed: {error}"
            )],
            ..ReplacementWarnings::default()
        })
    }

    /// The texts of `lost`.
    pub fn describe_lost(&self) -> Vec<String> {
        self.lost.iter().map(|loss| format!("ends {}, which {}", loss.limit, loss.text)).collect()
    }

    fn list(&self) -> Vec<String> {
        [&self.undone[..], &self.describe_lost(), &self.lifted, &self.others].concat()
    }

    /// The warnings as findings about the whole document.
    pub fn findings(&self) -> Vec<PlanError> {
        self.list()
            .into_iter()
            .map(|problem| PlanError { line: 1, path: "document".to_owned(), problem })
            .collect()
    }

    /// The warnings as text.
    pub fn sentences(&self) -> Vec<String> {
        self.list().iter().map(|problem| format!("the plan {problem}")).collect()
    }
}

/// The lifetime budgets that get a period or another kind. Unlike other budgets, they may hold credits that were paid for.
fn list_ended_lifetimes(before: &Plan, after: &Plan) -> Vec<v1::LimitLoss> {
    let is_lifetime =
        |limit: &Limit| limit.shape.calendar().is_some_and(|calendar| calendar.period == Period::Lifetime);
    let ends =
        |limit: &&Limit| is_lifetime(limit) && after.limit(&limit.id).is_some_and(|next| !is_lifetime(next));
    let describe = |limit: &Limit| v1::LimitLoss {
        limit: limit.id.to_string(),
        unit: limit.unit.number(),
        text: "is a lifetime budget: all its usage and grants are lost, also after a rollback".to_owned(),
        ..Default::default()
    };
    before.limits.iter().filter(ends).map(describe).collect()
}

async fn list_problems(client: &Client, next: v1::plan_ref::Plan) -> Result<ReplacementWarnings, CallError> {
    let Some(stored) = if_there(client.plan(None).await)? else { return Ok(ReplacementWarnings::default()) };
    let next = match next {
        v1::plan_ref::Plan::Document(document) => document,
        v1::plan_ref::Plan::Generation(0) => return Ok(ReplacementWarnings::default()),
        v1::plan_ref::Plan::Generation(generation) => match if_there(client.plan(Some(generation)).await)? {
            Some(earlier) => earlier.document,
            None => return Ok(ReplacementWarnings::default()),
        },
    };
    if next == stored.document {
        return Ok(ReplacementWarnings::default());
    }
    let mut head = stored.head.unwrap_or_default();
    let earlier = load_earlier_plans(client, head.generation, stored.document.len()).await?;
    let document = stored.document;
    let compared = run_blocking(move || {
        let active = Plan::parse(&document).ok()?;
        let next = Plan::parse(&next).ok()?;
        let mut history = Vec::new();
        for older in earlier {
            let Ok(parsed) = Plan::parse(&older.document) else { break };
            let newer = std::mem::replace(&mut head, older.head.unwrap_or_default());
            history.push(Publication { head: newer, way_back: active.diff(&parsed) });
        }
        Some((describe_undone(&active.diff(&next), &history), active, next))
    });
    let Some((undone, before, after)) = compared.await else { return Ok(ReplacementWarnings::default()) };
    let lost = list_ended_lifetimes(&before, &after);
    let mut lifted = describe_new_orphans(client, &before, &after).await?;
    let mut others = Vec::from_iter(warn_of_plan(client, &before, &after).await);
    others.extend(gains::warn_of_plan(client, &before, &after).await);
    if may_end_freezes(&before, &after) {
        let freezes = if_there(client.list_freezes(None).await)?.unwrap_or_default();
        let ended = run_blocking(move || Some(describe_ended_freezes(&freezes, &before, &after)));
        lifted.extend(ended.await.unwrap_or_default());
    }
    Ok(ReplacementWarnings { undone, lifted, lost, others })
}

/// The plans before the active one, newest first.
async fn load_earlier_plans(
    client: &Client,
    active_generation: u64,
    active_bytes: usize,
) -> Result<Vec<v1::GetPlanResponse>, CallError> {
    let count = (HISTORY_BYTES_MAX / active_bytes.max(1)).min(PLANS_KEPT_MIN - 1);
    let mut reads = Vec::new();
    for head in client.plans().await?.plans {
        let generation = head.generation;
        if generation < active_generation && reads.len() < count {
            reads.push(async move { if_there(client.plan(Some(generation)).await) });
        }
    }
    Ok(try_join_all(reads).await?.into_iter().flatten().collect())
}

/// Large plans take too long for a thread that forwards requests. `None` also if the runtime is stopping.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> Option<T> + Send + 'static) -> Option<T> {
    tokio::task::spawn_blocking(work).await.ok()?
}
