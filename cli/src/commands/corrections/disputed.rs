//! `holdfast disputed`: lists disputed usage, and lets an operator confirm or void it.

use holdfast_client::{CallError, Client, ErrorReason};
use holdfast_ledger::dispute::{ResolveDispute, Verdict};
use holdfast_ledger::ids::{ActorName, ReservationId, TenantId};
use holdfast_proto::convert::labels::tenant_flag;
use holdfast_proto::json;
use holdfast_proto::v1;
use holdfast_review::twins;
use serde_json::json;

use super::CALLS_AT_ONCE;
use crate::calls::{self, named_actor};
use crate::commands::labels::{LabelArgs, has_all};
use crate::commands::money;
use crate::failure::{Failure, Outcome};
use crate::listing::Listing;
use crate::output::{document, format_count, progress};
use crate::settings::Settings;
use crate::show::{Money, dispute_rows};

/// Commands on disputed usage.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the disputes that wait for a decision
    #[command(mut_arg("labels", |arg| arg.help("Only disputes on an account with this label, for example department=research; may be repeated")))]
    List {
        /// Only disputes of this tenant
        #[arg(long)]
        tenant: Option<TenantId>,
        #[command(flatten)]
        labels: LabelArgs,
    },
    /// The usage was real: book it on the shared limits too, even if they then refuse everybody
    Confirm {
        /// The dispute's id
        id: ReservationId,
        /// The number of its bookings that `disputed list` shows; refuse if it has another number
        #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
        bookings: u64,
        /// How you know it; recorded
        #[arg(long)]
        reason: String,
    },
    /// The usage was not real: the shared limits never book it. The debt and the freeze of its own tenant or user stay
    #[command(group(clap::ArgGroup::new("which").required(true).args(["id", "tenant"])))]
    Void {
        /// The dispute's id
        id: Option<ReservationId>,
        /// Instead of an id: all disputes of this tenant
        #[arg(long)]
        tenant: Option<TenantId>,
        /// How you know it; recorded
        #[arg(long)]
        reason: String,
    },
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    let client = calls::client(settings)?;
    match command {
        Command::List { tenant, labels } => {
            list(settings, &client, tenant.as_ref(), &labels.to_wire()?).await
        }
        Command::Confirm { id, bookings, reason } => confirm(settings, &client, id, bookings, reason).await,
        Command::Void { id: Some(id), reason, .. } => {
            let dispute = find(&client, id).await?;
            let resolve = ResolveDispute { id, verdict: Verdict::Void, actor: named_actor()?, reason };
            let answer = client.resolve_dispute(&resolve).await;
            answer.map_err(|error| calls::failure(&format!("disputed void {id}"), error))?;
            show_voided(settings, &[dispute])
        }
        Command::Void { id: None, tenant, reason } => {
            let mut voided = Vec::new();
            match void_all(&client, tenant.as_ref(), &reason, &mut voided).await {
                Ok(()) => show_voided(settings, &voided),
                Err(failure) if voided.is_empty() => Err(failure),
                Err(failure) => {
                    let done = format_count(voided.len(), "dispute");
                    Err(failure.advise(format!("Voided so far: {done}. Repeat the command for the rest.")))
                }
            }
        }
    }
}

/// The page after an id, with the disputes of one tenant or of all.
async fn read_page(
    client: &Client,
    tenant: Option<&TenantId>,
    after: &str,
) -> Outcome<v1::ListDisputesResponse> {
    let mut page =
        client.disputes_page(after).await.map_err(|error| calls::failure("disputed list", error))?;
    page.disputes.retain(|dispute| tenant.is_none_or(|tenant| dispute.tenant == tenant.as_str()));
    Ok(page)
}

async fn find(client: &Client, id: ReservationId) -> Outcome<v1::Dispute> {
    // Disputes are listed in the order of their ids. So the page after `id - 1` begins with this dispute, if it exists.
    let previous_id =
        id.0.checked_sub(1).map(|previous_id| ReservationId(previous_id).to_string()).unwrap_or_default();
    let first = read_page(client, None, &previous_id).await?.disputes.into_iter().next();
    first.filter(|dispute| dispute.id == id.to_string()).ok_or_else(|| {
        let failure = Failure::failed(format!("no dispute {id} waits for a decision"));
        Failure { reason: Some(ErrorReason::NotFound), ..failure }
            .advise("`holdfast disputed list` shows those that wait, and `holdfast events` the decisions.")
    })
}

async fn list(
    settings: &Settings,
    client: &Client,
    tenant: Option<&TenantId>,
    labels: &[v1::Label],
) -> Outcome {
    let titles = ["dispute", "since", "tenant", "user", "route", "bookings", "limit", "disputed"];
    let mut list = Listing::new(settings.output, "disputes", titles);
    let mut after = String::new();
    let mut money = Money::default();
    loop {
        let v1::ListDisputesResponse { revision, mut disputes, next } =
            read_page(client, tenant, &after).await?;
        disputes.retain(|dispute| {
            let mut subjects = dispute.amounts.iter().filter_map(|amount| amount.subject.as_ref());
            labels.is_empty() || subjects.any(|subject| has_all(&subject.labels, labels))
        });
        let units = disputes.iter().flat_map(|dispute| &dispute.amounts).map(|amount| amount.unit);
        money = money::load_page_format(settings, client, money, units).await;
        for dispute in &disputes {
            list.add(|| json::Dispute::of(dispute), dispute_rows(dispute, &money));
        }
        after = next;
        if !list.end_page()? || after.is_empty() {
            return list.end(document! { revision }, "no usage is disputed\n", "");
        }
    }
}

async fn confirm(
    settings: &Settings,
    client: &Client,
    id: ReservationId,
    bookings: u64,
    reason: String,
) -> Outcome {
    let dispute = find(client, id).await?;
    let resolve =
        ResolveDispute { id, verdict: Verdict::Confirm { bookings }, actor: named_actor()?, reason };
    let answer = client.resolve_dispute(&resolve).await.map_err(|error| {
        let has_grown = error.reason() == Some(ErrorReason::Conflict);
        let failure = calls::failure(&format!("disputed confirm {id}"), error);
        if !has_grown {
            return failure;
        }
        // If the count that was read equals the refused count, the dispute has grown since the read. Its current count
        // is then unknown.
        let number = if dispute.bookings == bookings { "N".to_owned() } else { dispute.bookings.to_string() };
        failure.advise(format!(
            "Nothing was changed. Check its amounts with `holdfast disputed list{}`. If all of it is real, repeat the \
             command with `--bookings {number}`.",
            tenant_flag(&dispute.tenant)
        ))
    })?;
    let document = document! { confirmed: [json::Dispute::of(&dispute)], revision: answer.revision };
    settings
        .output
        .show(&document, || format!("dispute {id} confirmed: the shared limits have booked its usage\n"))
}

async fn void_all(
    client: &Client,
    tenant: Option<&TenantId>,
    reason: &str,
    voided: &mut Vec<v1::Dispute>,
) -> Outcome {
    let actor = named_actor()?;
    let bar = progress("disputes voided");
    let mut after = String::new();
    loop {
        let v1::ListDisputesResponse { disputes, next, .. } = read_page(client, tenant, &after).await?;
        for batch in disputes.chunks(CALLS_AT_ONCE) {
            void_batch(client, batch, &actor, reason, voided).await?;
            bar.set_position(voided.len() as u64);
        }
        after = next;
        if after.is_empty() {
            break;
        }
    }
    if voided.is_empty()
        && let Some(tenant) = tenant
        && let Some(refusal) = twins::find_tenant_refusal(client, tenant.as_str()).await
    {
        return Err(Failure::usage(format!("disputed void: {refusal}")));
    }
    Ok(())
}

/// Voids these disputes concurrently, and adds each success to `voided`.
async fn void_batch(
    client: &Client,
    batch: &[v1::Dispute],
    actor: &ActorName,
    reason: &str,
    voided: &mut Vec<v1::Dispute>,
) -> Outcome {
    let mut requests = Vec::new();
    for dispute in batch {
        let id =
            dispute.id.parse().map_err(|error| Failure::failed(format!("the id of a dispute {error}")))?;
        let resolve =
            ResolveDispute { id, verdict: Verdict::Void, actor: actor.clone(), reason: reason.to_owned() };
        let client = client.clone();
        requests.push(async move { client.resolve_dispute(&resolve).await });
    }
    // Record every success of this batch before returning its first error.
    let mut outcome = Ok(());
    for (dispute, answer) in batch.iter().zip(calls::run_concurrently(requests.into_iter()).await?) {
        match answer {
            Ok(_) => voided.push(dispute.clone()),
            // Another operator, or a correction, was faster.
            Err(CallError::Rejected(failure)) if failure.reason == ErrorReason::NotFound => {}
            Err(error) => {
                outcome = outcome.and(Err(calls::failure(&format!("disputed void {}", dispute.id), error)));
            }
        }
    }
    outcome
}

fn show_voided(settings: &Settings, voided: &[v1::Dispute]) -> Outcome {
    let advice = suggest_refund(voided);
    let documents: Vec<_> = voided.iter().map(json::Dispute::of).collect();
    settings.output.show(&json!({"voided": documents, "advice": advice}), || {
        format!("{} voided\n{}", format_count(voided.len(), "dispute"), advice.clone().unwrap_or_default())
    })
}

/// The command that takes back the rest of the usage.
fn suggest_refund(voided: &[v1::Dispute]) -> Option<String> {
    let id = match voided {
        [] => return None,
        [only] if only.bookings == 1 => &only.id,
        _ => "ID",
    };
    Some(format!(
        "The subject's own debt and its freeze stay, and so does the usage that was not disputed.\n\
         This command takes back a whole booking, and says how to lift the freeze:\n  \
         holdfast usage reverse {id} --reason TEXT\n"
    ))
}
