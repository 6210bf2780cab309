//! Handlers of the admin API that read, edit, check, compare, publish and roll back plans.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use holdfast_client::{CallError, v1};
use holdfast_proto::documents;
use holdfast_proto::json::{
    Changed, Differences, Findings, Hidden, PlanHead, PlanStatus, change_text, value,
};
use holdfast_proto::ledger::plan::{Plan, PlanError};
use schemars::JsonSchema;
use serde::Deserialize;

use super::call::{Call, unsupported};
use super::condition::CurrentVersion;
use super::effect::{Stopped, list_stopped_balances};
use super::fields::optional_name;
use super::problem::{Answer, Problem, allow_not_found};
use super::reply::TaggedReply;
use holdfast_review::edit::{write_value, write_word};
use holdfast_review::{ReplacementWarnings, Review, problems};

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
// `..name: T` puts the fields of the document `T` into the same JSON object.
documents! {
    #[schemars(rename = "Plan")]
    pub(super) struct StoredPlan::of(head: &v1::PlanHead, document: String) {
        ..head: PlanHead = PlanHead::of(head),
        document: String = document,
        etag: String = etag(head.generation),
    }

    pub(super) struct Plans::of(heads: &[v1::PlanHead]) {
        plans: Vec<PlanHead> = heads.iter().map(PlanHead::of).collect(),
    }

    pub(super) struct EditedPlan::of(document: String) {
        document: String = document,
    }

    pub(super) struct PlanCheck::of(problems: &[PlanError], warnings: &[PlanError]) {
        ok: bool = problems.is_empty(),
        problems: Findings = Findings::of(problems),
        warnings: Findings = Findings::of(warnings),
    }

    pub(super) struct PlanDiff::of(diff: &v1::DiffPlansResponse, effect: Vec<Stopped>, warnings: &[PlanError]) {
        ..differences: Differences = Differences::of(diff),
        ..hidden: Hidden = Hidden::of(diff),
        effect: Vec<Stopped> = effect,
        /// The side effects of the change, such as an earlier publish that it undoes, or a freeze that it ends
        warnings: Findings = Findings::of(warnings),
    }
}

/// The tag is the generation that the plan's publish has made. Later changes of amounts and records leave it as it is.
fn etag(generation: u64) -> String {
    format!("\"{generation}\"")
}

pub(super) async fn get(call: &Call) -> Answer<TaggedReply<StoredPlan>> {
    let generation = optional_name("generation", call.part.as_deref())?;
    let answer = call.client.plan(generation).await?;
    let plan = StoredPlan::of(&answer.head.unwrap_or_default(), answer.document);
    Ok(TaggedReply { etag: plan.etag.clone(), document: plan })
}

pub(super) async fn list(call: &Call) -> Answer<Plans> {
    Ok(Plans::of(&call.client.plans().await?.plans))
}

pub(super) async fn status(call: &Call) -> Answer<PlanStatus> {
    Ok(PlanStatus::of(&call.client.plan_status().await?))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PlanDocument {
    document: String,
}

pub(super) async fn check(_: &Call, PlanDocument { document }: PlanDocument) -> Answer<PlanCheck> {
    let (problems, warnings) = run_blocking(move || {
        (
            problems(&document),
            Review::of(&document)
                .map(|review| review.warnings(&crate::llm::describe_for_review()))
                .unwrap_or_default(),
        )
    })
    .await?;
    Ok(PlanCheck::of(&problems, &warnings))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PlanEdit {
    document: String,
    /// The keys that lead to a mapping
    path: Vec<String>,
    /// The new values of some of its keys
    set: BTreeMap<String, Written>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "each value of `set` must be a text, or a list or mapping of texts")]
enum Written {
    Text(String),
    List(Vec<String>),
    Mapping(BTreeMap<String, String>),
}

/// No plan has a deeper mapping.
const EDIT_DEPTH_MAX: usize = 8;

pub(super) async fn edit(_: &Call, PlanEdit { document, path, set }: PlanEdit) -> Answer<EditedPlan> {
    if set.is_empty() || path.len() > EDIT_DEPTH_MAX {
        return Err(format!("`set` needs an entry, and `path` may have at most {EDIT_DEPTH_MAX} keys").into());
    }
    parse_valid_plan(&document).await?;
    let write = |value: Written| match value {
        Written::Text(text) => write_value(&text),
        Written::List(all) => {
            format!("[{}]", Vec::from_iter(all.iter().map(|one| write_value(one))).join(", "))
        }
        Written::Mapping(all) => {
            let entries = all.iter().map(|(key, text)| format!("{}: {}", write_word(key), write_value(text)));
            format!("{{ {} }}", Vec::from_iter(entries).join(", "))
        }
    };
    let mut values = set.into_iter().map(|(key, value)| (key, write(value))).collect();
    let edited = run_blocking(move || {
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        Review::of(&document)?.edit(&document, &path, &mut values)
    });
    let edited =
        edited.await?.ok_or("this place of the plan cannot be changed here; edit the plan's text")?;
    parse_valid_plan(&edited).await?;
    Ok(EditedPlan::of(edited))
}

/// The review of a large plan takes too long for a thread that forwards requests.
pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let stopping = |_| {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, "gateway_busy", "the gateway is stopping; try again")
    };
    tokio::task::spawn_blocking(work).await.map_err(stopping)
}

/// Refuses a document that has problems.
async fn parse_valid_plan(document: &str) -> Result<Plan, Problem> {
    let document = document.to_owned();
    let plan = run_blocking(move || match problems(&document) {
        none if none.is_empty() => Plan::parse(&document),
        errors => Err(errors),
    });
    plan.await?.map_err(|errors: Vec<PlanError>| {
        let detail = format!(
            "the plan has problems; the first: {}",
            errors.first().map(ToString::to_string).unwrap_or_default()
        );
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "invalid_plan", detail)
            .with("problems", value(Findings::of(&errors)))
    })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Comparison {
    document: Option<String>,
    from: Option<u64>,
    to: Option<u64>,
}

pub(super) async fn diff(call: &Call, Comparison { document, from, to }: Comparison) -> Answer<PlanDiff> {
    use v1::plan_ref::Plan::{Document, Generation};
    let (after, target) = match (document.clone(), to) {
        (Some(document), None) => (parse_valid_plan(&document).await?, Document(document)),
        (None, Some(to)) => (load_plan(call, to).await?, Generation(to)),
        _ => return Err("send either `document` or `to`".into()),
    };
    // Generation 0 means the active plan.
    let from = from.unwrap_or(0);
    if from == 0 && allow_not_found(call.client.plan(None).await)?.is_none() {
        let first =
            v1::PlanChange { path: "document".into(), before: None, after: Some("the first plan".into()) };
        return Ok(PlanDiff::of(
            &v1::DiffPlansResponse { changes: vec![first], ..Default::default() },
            Vec::new(),
            &[],
        ));
    }
    let before = load_plan(call, from).await?;
    let side = |plan| v1::PlanRef { plan: Some(plan) };
    let mut diff = call.client.diff_plans(side(Generation(from)), side(target.clone())).await?;
    let effect =
        if from == 0 { list_stopped_balances(call, &before, &after, &diff).await? } else { Vec::new() };
    for v1::PlanChange { path, before: old, after: new } in &mut diff.changes {
        for (value, plan) in [(old, &before), (new, &after)] {
            *value = value.as_deref().map(|value| change_text(path, value, Some(plan)));
        }
    }
    let warnings = run_blocking(move || Some(Review::of(&document?)?.list_edit_warnings(&before))).await?;
    let mut warnings = warnings.unwrap_or_default();
    if from == 0 && !diff.same_content {
        let mut replacement = ReplacementWarnings::find(&call.client, target).await;
        diff.losses.append(&mut replacement.lost);
        warnings.extend(replacement.findings());
    }
    Ok(PlanDiff::of(&diff, effect, &warnings))
}

/// The plan of a generation; 0: the active one.
async fn load_plan(call: &Call, generation: u64) -> Result<Plan, Problem> {
    let document = call.client.plan(Some(generation).filter(|generation| *generation > 0)).await?.document;
    run_blocking(move || Plan::parse(&document))
        .await?
        .map_err(|_| unsupported("this gateway cannot read that plan; upgrade it"))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewPlan {
    document: String,
    force: Option<bool>,
}

pub(super) async fn apply(call: &Call, NewPlan { document, force }: NewPlan) -> Answer<TaggedReply<Changed>> {
    let actor = call.actor()?;
    parse_valid_plan(&document).await?;
    let force = force.unwrap_or(false);
    publish(call, v1::plan_ref::Plan::Document(document.clone()), force, |generation| {
        call.client.publish_plan(&document, Some(generation), force, actor.as_str())
    })
    .await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Rollback {
    to: u64,
}

pub(super) async fn roll_back(call: &Call, Rollback { to }: Rollback) -> Answer<TaggedReply<Changed>> {
    let actor = call.actor()?;
    publish(call, v1::plan_ref::Plan::Generation(to), false, |generation| {
        call.client.roll_back_plan(to, Some(generation), actor.as_str())
    })
    .await
}

/// Activates a plan. It replaces the whole plan, so the caller must say which one it has seen.
async fn publish<W: Future<Output = Result<v1::PublishResponse, CallError>>>(
    call: &Call,
    next: v1::plan_ref::Plan,
    force: bool,
    write: impl Fn(u64) -> W,
) -> Answer<TaggedReply<Changed>> {
    if !call.has_condition() {
        let detail =
            "send If-Match with the ETag of GET /api/admin/plan, or for the first plan If-None-Match: *";
        return Err(Problem::new(StatusCode::PRECONDITION_REQUIRED, "condition_needed", detail));
    }
    let replacement = ReplacementWarnings::find(&call.client, next).await;
    if !force && let Some(lost) = replacement.describe_lost().first() {
        let detail = format!("the plan {lost}. If you want that, publish its document with `force`");
        return Err(Problem::new(StatusCode::CONFLICT, "destructive", &detail));
    }
    let warnings = replacement.sentences();
    let read = || async {
        let known = call.client.plans().await?;
        Ok(CurrentVersion {
            generation: known.generation,
            etag: known.plans.first().map(|head| etag(head.generation)),
        })
    };
    let (answer, before) = call.change_if("the active plan", read, write).await?;
    // If the publish has changed nothing, the plan keeps its earlier tag.
    let tag = before.filter(|_| !answer.changed).unwrap_or_else(|| etag(answer.generation));
    let mut changed = Changed::published(&answer);
    changed.etag = Some(tag.clone());
    changed.warning = (!warnings.is_empty()).then(|| warnings.join("\n"));
    Ok(TaggedReply { etag: tag, document: changed })
}
