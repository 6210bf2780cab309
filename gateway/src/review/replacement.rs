//! Warns of what is lost when a plan replaces the active one: earlier publishes that it undoes, freezes that it ends, names
//! that are in use, and restrictions of tenants. It also warns of new names that look like known ones.
//! Everything that publishes or compares a whole plan asks here.

use futures_util::future::try_join_all;
use holdfast_client::{CallError, Client, v1};
use holdfast_proto::ledger::limits::{PLAN_BYTES_MAX, PLANS_KEPT_MIN};
use holdfast_proto::ledger::plan::{ParsedPlan, PlanError};

use super::freezes::{describe_ended_freezes, list_freezes, may_end_freezes};
use super::orphans::describe_new_orphans;
use super::twins::warn_of_plan;
use super::undoing::{Publication, describe_undone};
use super::{gains, if_there};

/// Roughly the most bytes of earlier plans that one review reads.
const HISTORY_BYTES_MAX: usize = 4 * PLAN_BYTES_MAX;

/// The warnings about replacing the active plan.
#[derive(Debug, Default)]
pub struct ReplacementWarnings {
    /// Each continues a sentence that begins with "the plan".
    problems: Vec<String>,
}

impl ReplacementWarnings {
    /// Call this before `next` is published. A failed read becomes a warning, since it must not stop a publish.
    pub async fn find(client: &Client, next: v1::plan_ref::Plan) -> ReplacementWarnings {
        let problems = list_problems(client, next).await.unwrap_or_else(|error| {
            vec![format!("may undo an earlier change or end a freeze; the check has failed: {error}")]
        });
        ReplacementWarnings { problems }
    }

    /// The warnings as findings about the whole document.
    pub fn findings(&self) -> Vec<PlanError> {
        let finding =
            |problem: &String| PlanError { line: 1, path: "document".to_owned(), problem: problem.clone() };
        self.problems.iter().map(finding).collect()
    }

    /// The warnings as text.
    pub fn sentences(&self) -> Vec<String> {
        self.problems.iter().map(|problem| format!("the plan {problem}")).collect()
    }
}

async fn list_problems(client: &Client, next: v1::plan_ref::Plan) -> Result<Vec<String>, CallError> {
    let Some(stored) = if_there(client.plan(None).await)? else { return Ok(Vec::new()) };
    let next = match next {
        v1::plan_ref::Plan::Document(document) => document,
        v1::plan_ref::Plan::Generation(0) => return Ok(Vec::new()),
        v1::plan_ref::Plan::Generation(generation) => match if_there(client.plan(Some(generation)).await)? {
            Some(earlier) => earlier.document,
            None => return Ok(Vec::new()),
        },
    };
    if next == stored.document {
        return Ok(Vec::new());
    }
    let mut head = stored.head.unwrap_or_default();
    let earlier = load_earlier_plans(client, head.generation, stored.document.len()).await?;
    let document = stored.document;
    let compared = run_blocking(move || {
        let active = ParsedPlan::parse(&document).ok()?;
        let next = ParsedPlan::parse(&next).ok()?;
        let mut history = Vec::new();
        for older in earlier {
            let Ok(parsed) = ParsedPlan::parse(&older.document) else { break };
            let newer = std::mem::replace(&mut head, older.head.unwrap_or_default());
            history.push(Publication { head: newer, way_back: active.diff(&parsed) });
        }
        Some((describe_undone(&active.diff(&next), &history), active, next))
    });
    let Some((mut problems, before, after)) = compared.await else { return Ok(Vec::new()) };
    problems.extend(warn_of_plan(client, before.plan(), after.plan()).await);
    problems.extend(describe_new_orphans(client, before.plan(), after.plan()).await?);
    problems.extend(gains::warn_of_plan(client, before.plan(), after.plan()).await);
    if may_end_freezes(before.plan(), after.plan()) {
        let freezes = if_there(list_freezes(client).await)?.unwrap_or_default();
        let ended = run_blocking(move || Some(describe_ended_freezes(&freezes, before.plan(), after.plan())));
        problems.extend(ended.await.unwrap_or_default());
    }
    Ok(problems)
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
