//! The check of `holdfast doctor` for what keeps all requests from an upstream: failures, a missing or refused credential, and a
//! provider's quota or another global limit that is closed by debt or by lost slots. A limit that is only busy is no finding.
//! The check also finds a provider quota whose upstream no gateway has.

use std::collections::BTreeSet;

use holdfast_client::{CallError, Client, v1};
use holdfast_ledger::plan::Plan;
use holdfast_proto::convert::labels::subject_flags;

use super::Observations;
use super::findings::Findings;
use super::findings::Level::{self, Problem, Unchecked, Warning};
use super::page::Page;
use super::sources::Source;
use crate::calls;
use crate::commands::labels::if_there;
use crate::commands::reservation::find_gateway;
use crate::failure::Outcome;
use crate::output::group_digits;
use crate::settings::Settings;
use crate::show::{format_rough_duration, one_line};

/// A limit that opens by itself within this time is only busy, ms.
const BUSY_MS_MAX: u64 = 60_000;

const OF_IDENTITIES: &str = "Its log says why (docs/operate/alerts.md#holdfastgatewaycredential).";

const OF_FAILURES: &str = "Its log and the console's Models page say why. Check the upstream and its `url`.";

const OF_KEYS: &str = "Check the upstream's `api_key_env`, `api_key_file` or `identity`, its own headers, and its account. The finding ends when a request succeeds.";

const OF_QUOTA_NAMES: &str =
    "Compare its `match.upstream` with the upstreams' names on the console's Models page.";

/// The balances of the global level that admit nothing now.
#[derive(Default)]
pub struct FullBalances {
    at_ms: u64,
    /// Whether their plan has prices of models.
    has_prices: bool,
    /// Each with whether it is a provider's quota.
    balances: Vec<(v1::QuotaLine, bool)>,
    /// The open reservations that hold slots. Read only if a limit on slots is full.
    holders: Vec<v1::Receipt>,
}

/// Needs no quorum.
pub async fn find_full_balances(settings: &Settings) -> Outcome<FullBalances> {
    read(&calls::client(settings)?.with_stale_reads()).await.map_err(|error| calls::failure("doctor", error))
}

async fn read(client: &Client) -> Result<FullBalances, CallError> {
    let document = if_there(client.plan(None).await)?.map(|answer| answer.document).unwrap_or_default();
    let Ok(plan) = Plan::parse(&document) else { return Ok(FullBalances::default()) };
    let is_quota = |line: &v1::QuotaLine| {
        plan.limits.iter().any(|limit| limit.id.as_str() == line.limit_id && limit.is_upstream_limit())
    };
    let quota = client.quota_global(&Default::default()).await?;
    let mut full =
        FullBalances { at_ms: quota.at_ms, has_prices: plan.prices.is_some(), ..FullBalances::default() };
    // A balance with labels is that of a group.
    for line in quota.lines.into_iter().filter(|line| line.remaining == Some(0) && line.labels.is_empty()) {
        let is_quota = is_quota(&line);
        full.balances.push((line, is_quota));
    }
    let mut next = full.balances.iter().any(|(line, _)| line.unit() == v1::Unit::Slots).then(String::new);
    while let Some(after) = next {
        let page = client.open_reservations_page(None, &after).await?;
        full.holders.extend(page.receipts.into_iter().filter(|receipt| {
            receipt.legs.iter().any(|leg| leg.unit() == v1::Unit::Slots)
                && !receipt.extras.as_ref().is_some_and(|extras| extras.slots_returned)
        }));
        next = Some(page.next).filter(|next| !next.is_empty());
    }
    Ok(full)
}

pub fn check(observed: &Observations, findings: &mut Findings) {
    check_gateways(observed, findings);
    for (limit, pattern) in list_unmatched_quotas(observed.gateways.iter().filter_map(Source::page)) {
        let text = format!(
            "The provider's quota {limit} is meant for the upstream {pattern:?}, which no gateway has. So it limits nothing there."
        );
        findings.add(Warning, text, OF_QUOTA_NAMES);
    }
    let full = match &observed.full_balances {
        Ok(full) => full,
        Err(failure) => return findings.add(Unchecked, &failure.problem, "See the check `quorum`."),
    };
    if full.has_prices {
        check_for_provider(observed, findings);
    }
    for (line, is_quota) in &full.balances {
        let kind = if *is_quota { "provider's quota" } else { "global limit" };
        let title = format!("The {kind} {}", one_line(&name_balance(line)));
        if line.unit() == v1::Unit::Slots {
            check_slots(observed, full, line, &title, findings);
        } else {
            // A spent budget of the company may be intended.
            check_debt(line, full.at_ms, if *is_quota { Problem } else { Warning }, &title, findings);
        }
    }
}

/// The limit and the pattern of each quota that all these gateways report. Gateways may have different upstreams.
fn list_unmatched_quotas<'a>(pages: impl Iterator<Item = &'a Page>) -> BTreeSet<(&'a str, &'a str)> {
    let read_quotas = |page: &'a Page| -> BTreeSet<_> {
        let quotas = page.all("holdfast_gateway_quota_unmatched");
        quotas.map(|quota| (quota.label("limit"), quota.label("pattern"))).collect()
    };
    pages.map(read_quotas).reduce(|common, next| &common & &next).unwrap_or_default()
}

fn check_for_provider(observed: &Observations, findings: &mut Findings) {
    let mut counts =
        observed.gateways.iter().map(|gateway| gateway.page()?.value("holdfast_gateway_upstreams"));
    if !observed.gateways.is_empty() && counts.all(|count| count.is_some_and(|count| count <= 0.0)) {
        let text = "The plan has prices, but no gateway has a provider, so chats get 404.";
        findings.add(
            Warning,
            text,
            "Add one (docs/guides/upstreams.md), unless only your own programs call models.",
        );
    }
}

fn check_gateways(observed: &Observations, findings: &mut Findings) {
    for (who, page) in findings.pages(&observed.gateways) {
        let expiries = page.all("holdfast_gateway_identity_expiry_timestamp_seconds");
        for missing in expiries.filter(|expiry| expiry.value <= 0.0) {
            let upstream = missing.label("upstream");
            let text = format!("It has no credential for the upstream {upstream:?}, so requests there fail.");
            findings.add_about(who, Problem, text, OF_IDENTITIES);
        }
        // Earlier releases lack these metrics.
        for failing in page.all("holdfast_gateway_upstream_failing").filter(|failing| failing.value > 0.0) {
            let text =
                format!("Its last requests to the upstream {:?} have all failed.", failing.label("upstream"));
            findings.add_about(who, Warning, text, OF_FAILURES);
        }
        let refusals = page.all("holdfast_gateway_upstream_credential_refused");
        for refused in refusals.filter(|refused| refused.value > 0.0) {
            let upstream = refused.label("upstream");
            let text = format!(
                "The upstream {upstream:?} refuses its requests: the credential is missing or wrong, or the account cannot pay."
            );
            findings.add_about(who, Problem, text, OF_KEYS);
        }
    }
}

/// The arguments that name a balance for `holdfast adjust`.
fn name_balance(line: &v1::QuotaLine) -> String {
    let v1::QuotaLine { route, model, region, .. } = line.clone();
    format!(
        "{}{}",
        line.limit_id,
        subject_flags(&v1::LimitSubject { route, model, region, ..Default::default() })
    )
}

/// How long a balance stays in debt, ms. `None`: for ever.
fn estimate_debt_ms(line: &v1::QuotaLine, at_ms: u64) -> Option<u64> {
    let until_reset_ms = line.reset_at_ms?.saturating_sub(at_ms);
    if line.epoch_start_ms.is_some() {
        return Some(until_reset_ms);
    }
    // A bucket resets when its refill has repaid the debt, and has then filled it.
    let refill = u128::from(line.debt) + u128::from(line.used);
    u64::try_from((u128::from(until_reset_ms) * u128::from(line.debt)).checked_div(refill)?).ok()
}

fn check_debt(line: &v1::QuotaLine, at_ms: u64, level: Level, title: &str, findings: &mut Findings) {
    let debt_ms = estimate_debt_ms(line, at_ms);
    if line.debt == 0 || debt_ms.is_some_and(|ms| ms <= BUSY_MS_MAX) {
        return;
    }
    let duration = debt_ms.map(|ms| format!(" for about {}", format_rough_duration(ms))).unwrap_or_default();
    // The command takes money with its currency.
    let (debt, advice) = match line.unit() {
        v1::Unit::Micros => ("debt".to_owned(), "`holdfast quota --global` shows the debt. A grant repays it (docs/reference/ledger-rules.md#what-operators-book).".to_owned()),
        _ => (
            format!("a debt of {}", group_digits(line.debt)),
            format!(
                "If the usage was wrong, or there is room for more, run `holdfast adjust {} --grant {} --reason reopen`.",
                one_line(&name_balance(line)),
                line.debt
            ),
        ),
    };
    findings.add(level, format!("{title} is closed by {debt}{duration}."), &advice);
}

/// Reports a full limit whose slots are held for requests that nobody will end soon.
fn check_slots(
    observed: &Observations,
    full: &FullBalances,
    line: &v1::QuotaLine,
    title: &str,
    findings: &mut Findings,
) {
    let known = &observed.programs.all.gateways;
    // A gateway may follow a member that has not answered.
    let knows_all =
        observed.programs.failed.is_empty() && observed.call.members.iter().all(|reply| reply.answer.is_ok());
    let is_gone =
        |name: &str| knows_all && !known.iter().any(|gateway| gateway.connected && gateway.name == name);
    let mut gone = None;
    let mut lost = 0;
    let mut alive = 0;
    for receipt in &full.holders {
        let slots: u64 =
            receipt.legs.iter().filter(|leg| leg.limit == line.limit_id).map(|leg| leg.amount).sum();
        let is_stuck = receipt.state() == v1::ReservationState::Started
            && receipt.expires_at_ms > full.at_ms.saturating_add(BUSY_MS_MAX);
        let lost_gateway = find_gateway(receipt).filter(|name| slots > 0 && is_stuck && is_gone(name));
        gone = gone.or(lost_gateway);
        if lost_gateway.is_some() || receipt.state() == v1::ReservationState::UsageUnknown {
            lost += slots;
        } else {
            alive += slots;
        }
    }
    if lost == 0 {
        return;
    }
    let advice = match gone {
        Some(name) => format!(
            "Start the gateway {} again with its data directory. If that is lost, see docs/operate/runbook.md#unknown-usage.",
            one_line(name)
        ),
        None => "`holdfast unknown list` shows them. Resolve them (docs/operate/runbook.md#unknown-usage)."
            .to_owned(),
    };
    // A receipt does not say which model's balance it holds, so both numbers are of the whole limit.
    let text =
        format!("{title} is full. Lost requests hold {lost} of the limit's {} slots in use.", lost + alive);
    findings.add(if alive == 0 { Problem } else { Warning }, text, &advice);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_that_one_gateway_matches_is_no_finding() {
        let line =
            |name: &str| format!("holdfast_gateway_quota_unmatched{{limit=\"tpm\",pattern=\"{name}\"}} 1\n");
        let pages = [Page::read(&(line("us") + &line("opnai"))), Page::read(&(line("eu") + &line("opnai")))];
        assert_eq!(list_unmatched_quotas(pages.iter()), BTreeSet::from([("tpm", "opnai")]));
    }

    #[test]
    fn a_bucket_opens_when_its_debt_is_repaid_and_not_when_it_is_full() {
        let bucket =
            v1::QuotaLine { used: 1_000, debt: 10, reset_at_ms: Some(1_010_000), ..Default::default() };
        assert_eq!(estimate_debt_ms(&bucket, 0), Some(10_000));
        assert_eq!(
            estimate_debt_ms(&v1::QuotaLine { epoch_start_ms: Some(0), ..bucket }, 0),
            Some(1_010_000)
        );
    }
}
