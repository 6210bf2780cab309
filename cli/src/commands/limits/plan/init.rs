//! `holdfast plan init`: the publish of an installer, which never replaces what a person has published.
//!
//! The command ends each of its plans with a *seal*: a comment with the digest of the text above it and of the plan's
//! generation. So it recognises its own plan without any other state, but not a saved copy that a person has published again.
//! The publisher's name would not do, since people and installers may share a certificate.

use std::path::{Path, PathBuf};

use holdfast_client::{Client, v1};
use holdfast_ledger::credential::SecretHash;
use holdfast_proto::json;

use super::{Guards, apply_document, first, get_plan, plans, read_plan, show_publish_result};
use crate::calls::{self, actor};
use crate::commands::warnings;
use crate::failure::{Failure, Kind, Outcome};
use crate::output::document;
use crate::settings::Settings;
use crate::show::{instant, name};

const SEAL: &str = "# `holdfast plan init` may replace this plan while it has the digest ";

/// Options of `plan init`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The plan file; - reads standard input [default: the first plan of `holdfast up`, only if the cluster has none]
    file: Option<PathBuf>,
    /// Fail instead of warning if the file differs from a plan that somebody else has published
    #[arg(long, requires = "file")]
    strict: bool,
    /// The installer's previous plan. An active plan with the same meaning is replaced, whoever has published it
    #[arg(long, requires = "file", value_name = "FILE")]
    replaces: Option<PathBuf>,
}

pub(super) async fn run(settings: &Settings, args: Args) -> Outcome {
    let wanted = args.file.as_deref().map(read_plan).transpose()?;
    let client = calls::client(settings)?;
    let list = plans(&client).await?;
    let generation = list.generation;
    let Some((file, wanted)) = args.file.zip(wanted) else {
        if !list.plans.is_empty() {
            return show_kept(settings, generation, &[]);
        }
        let published =
            first::publish(&client, Some(generation), &actor(), |text| seal(text, generation + 1)).await;
        let answer = published.map_err(|error| calls::failure("plan init", error))?;
        return show_publish_result(settings, &answer, "the first plan");
    };
    if !list.plans.is_empty() {
        let active = get_plan(&client, None).await?;
        let head = active.head.unwrap_or_default();
        let is_sealed = seal(&active.document, head.generation) == active.document;
        if !is_sealed && !is_replaceable(&client, args.replaces.as_deref(), &head).await? {
            return match describe_conflict(&client, &file, wanted, &head).await? {
                Some(conflict) if args.strict => {
                    Err(Failure::new(Kind::Refused, format!("plan init: {conflict}")))
                }
                conflict => show_kept(settings, generation, conflict.as_slice()),
            };
        }
    }
    let guards = Guards { expected_generation: Some(generation), ..Guards::default() };
    apply_document(settings, &file, &seal(&wanted, generation + 1), &guards).await
}

/// `None` if the active plan already says what the file says.
async fn describe_conflict(
    client: &Client,
    file: &Path,
    wanted: String,
    active: &v1::PlanHead,
) -> Outcome<Option<String>> {
    Ok(differs(client, wanted, active).await?.then(|| {
        format!(
            "{} was not published, because {} has changed the plan at {}. Compare them with `holdfast plan diff FILE`, and \
             publish with `holdfast plan apply FILE`",
            file.display(),
            name(&active.actor),
            instant(active.published_at_ms)
        )
    }))
}

/// An invalid previous plan was never published. It must not keep its correction from being published.
async fn is_replaceable(client: &Client, previous: Option<&Path>, active: &v1::PlanHead) -> Outcome<bool> {
    match previous.and_then(|file| read_plan(file).ok()) {
        Some(document) => Ok(!differs(client, document, active).await?),
        None => Ok(false),
    }
}

async fn differs(client: &Client, document: String, active: &v1::PlanHead) -> Outcome<bool> {
    let from = v1::PlanRef { plan: Some(v1::plan_ref::Plan::Generation(active.generation)) };
    let to = v1::PlanRef { plan: Some(v1::plan_ref::Plan::Document(document)) };
    let diff = client.diff_plans(from, to).await.map_err(|error| calls::failure("plan init", error))?;
    Ok(!diff.changes.is_empty())
}

fn show_kept(settings: &Settings, generation: u64, conflicts: &[String]) -> Outcome {
    let answer = v1::PublishResponse { generation, ..Default::default() };
    warnings::show(settings, document! { ..json::Changed::published(&answer), }, conflicts, || {
        format!("the cluster keeps its plan: generation {generation} stays active\n")
    })
}

/// Replaces an earlier seal, as in a file from `plan get`.
fn seal(document: &str, generation: u64) -> String {
    let mut text: String = document.split_inclusive('\n').filter(|line| !line.starts_with(SEAL)).collect();
    if !text.ends_with('\n') {
        text.push('\n');
    }
    let digest = hex::encode(&SecretHash::of(&format!("{text}{generation}")).0[..8]);
    format!("{text}{SEAL}{digest}\n")
}
