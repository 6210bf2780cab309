//! Writes answers, accounts and events as text for scripts.

use std::collections::BTreeMap;

use holdfast_ledger::adjust::{Adjustment, AdjustmentReceipt, Standing};
use holdfast_ledger::answer::{Answer, Receipt, Refusal, Rejection, Tier};
use holdfast_ledger::credential::{Credential, CredentialRow, Holder};
use holdfast_ledger::dispute::Dispute;
use holdfast_ledger::event::{EventKind, FORECAST, Progress, REFUSING};
use holdfast_ledger::loss::LimitLoss;
use holdfast_ledger::query::{Drain, EpochStatement, QuotaLine, RolledBack};
use holdfast_ledger::record::{Account, Columns, Lane, Record};
use holdfast_ledger::shadow::{ShadowCounts, ShadowDecision};
use holdfast_ledger::webhook::WebhookRow;
use holdfast_ledger::{Amounts, Book, Unit};

use super::labels::{self, shown};
use super::{shards, time};

pub fn amounts(amounts: &Amounts) -> String {
    let parts: Vec<String> = amounts.iter().map(|(unit, amount)| format!("{unit} {amount}")).collect();
    if parts.is_empty() { "nothing".to_owned() } else { parts.join(", ") }
}

pub fn answer(answer: &Answer) -> String {
    match answer {
        Answer::Reservation(found) => receipt(found),
        Answer::Tombstone { .. } => "tombstone".to_owned(),
        Answer::Published { generation, changed } => {
            format!("generation {generation}{}", if *changed { "" } else { ", unchanged" })
        }
        Answer::Frozen { changed } => if *changed { "frozen" } else { "was frozen already" }.to_owned(),
        Answer::Unfrozen { changed } => if *changed { "unfrozen" } else { "was not frozen" }.to_owned(),
        Answer::Webhook { changed } => if *changed { "webhook changed" } else { "no change" }.to_owned(),
        Answer::Credential { changed } => {
            if *changed { "credential changed" } else { "no change" }.to_owned()
        }
        Answer::Adjusted(receipt) => format!(
            "adjusted: {}; before: {}, generation {}",
            standing(&receipt.after),
            standing(&receipt.before),
            receipt.generation
        ),
        Answer::Ticked { expired, unknown, forgotten, more } => {
            let more = if *more { ", more is due" } else { "" };
            format!("expired {expired}, unknown {unknown}, forgotten {forgotten}{more}")
        }
        Answer::Rules { rules_version } => format!("rules version {rules_version}"),
        Answer::Reversed(done) => {
            let ended = done
                .ended
                .iter()
                .map(|leg| format!("; epoch of {} ended, {} repaid since", leg.lineage, leg.amount));
            let (returned, left) = (amounts(&done.part.returned), amounts(&done.part.left));
            let when = if done.is_new { "" } else { " before" };
            format!("reversed{when}: {returned}; left: {left}{}", ended.collect::<String>())
        }
        Answer::DisputeResolved => "decided".to_owned(),
        Answer::Done { changed } => if *changed { "done" } else { "unchanged" }.to_owned(),
        Answer::Written(written) => super::registry::show(written),
        Answer::ActRecorded => "recorded".to_owned(),
        Answer::TrafficReported => "reported".to_owned(),
        Answer::Refused(found) => refusal(found),
        other => shards::answer(other).unwrap(),
    }
}

fn standing(standing: &Standing) -> String {
    let number = |amount: Option<u64>| amount.map_or("null".to_owned(), |amount| amount.to_string());
    format!(
        "used {}, held {}, limit {}, remaining {}, debt {}",
        standing.used,
        standing.held,
        number(standing.limit_amount),
        number(standing.remaining),
        standing.debt
    ) + &lasting(standing.lasting)
}

fn lasting(amount: u64) -> String {
    if amount > 0 { format!(", lasting {amount}") } else { String::new() }
}

fn adjusted(receipt: &AdjustmentReceipt) -> String {
    let what = match receipt.command.what {
        Adjustment::Grant(amount) => format!("granted {amount}"),
        Adjustment::Take(amount) => format!("took {amount}"),
        Adjustment::GrantLasting(amount) => format!("granted {amount} lasting"),
        Adjustment::TakeLasting(amount) => format!("took {amount} lasting"),
        Adjustment::Charge(amount) => format!("charged {amount}"),
        Adjustment::Correct(amount) => format!("corrected {amount}"),
        Adjustment::SetUsed(used) => format!("set used to {used}"),
        Adjustment::Boost { amount, until_ms } => {
            format!("boosted by {amount} until {}", time::show(until_ms))
        }
        Adjustment::EndBoost { .. } => "ended a boost".to_owned(),
    };
    let command = &receipt.command;
    format!("adjusted {}: {what}, by {}: {}", receipt.lineage(), command.actor, command.reason)
}

pub fn receipt(receipt: &Receipt) -> String {
    let mut text =
        format!("{} {} {}", receipt.state.as_str(), receipt.tier.as_str(), amounts(&receipt.reserved));
    let extras = receipt.extras.as_deref().cloned().unwrap_or_default();
    if !extras.asked.is_empty() {
        text += &format!(" of {}", amounts(&extras.asked));
    }
    if let Some(hold) = &extras.budget_hold {
        let maximum = if hold.needs_maximum { " with a maximum" } else { "" };
        text += &format!(", on budgets {}{maximum}", amounts(&hold.amounts));
    }
    text += &format!(", generation {}", receipt.generation);
    text += &shown(&receipt.hold.labels);
    if let Some(key) = &extras.key {
        text += &format!(", key {key}");
    }
    if let Some(decision) = &receipt.shadow {
        text += &format!(", in shadow ({})", self::decision(decision));
    }
    match (&receipt.actual, receipt.ended_at_ms) {
        (Some(actual), Some(ended)) => {
            let word = if extras.estimate.is_some() { "estimated" } else { "used" };
            text += &format!(", {word} {}, ended {}", amounts(actual), time::show(ended));
            if !receipt.debt.is_empty() {
                text += &format!(", debt {}", amounts(&receipt.debt));
            }
        }
        (None, Some(ended)) => text += &format!(", ended {}", time::show(ended)),
        _ => text += &format!(", until {}", time::show(receipt.expires_at_ms)),
    }
    if let Some(actor) = &extras.resolved_by {
        text += &format!(", by {actor}'s word");
    }
    let marks = [
        (extras.by_gateway, ", a gateway's"),
        (extras.reported, ", reported"),
        (extras.slots_returned, ", slots returned"),
        (extras.settled_as_held, ", as held"),
    ];
    text.extend(marks.iter().filter(|(is_set, _)| *is_set).map(|(_, words)| *words));
    if let Some(excess) = &extras.disputed {
        text +=
            &format!(", disputed: global {}, tenant {}", amounts(&excess.global), amounts(&excess.tenant));
    }
    if let Some(correction) = receipt.correction() {
        let at = time::show(correction.at_ms);
        text += &format!(", corrected to {} {at}", amounts(&correction.actual));
        if !correction.debt.is_empty() {
            text += &format!(", debt then {}", amounts(&correction.debt));
        }
    }
    text
}

fn decision(decision: &ShadowDecision) -> String {
    match decision {
        ShadowDecision::Admitted { tier } => format!("would be admitted {}", tier.as_str()),
        ShadowDecision::Rejected(found) => format!("would be {}", rejection(found)),
        ShadowDecision::Undecided(why) => format!("undecided: {}", why.as_str()),
    }
}

pub fn shadow_counts(counts: &ShadowCounts) -> String {
    let [normal, light, heavy] = counts.admitted;
    let rejected: Vec<String> =
        counts.rejected.iter().map(|(limit, times)| format!("{limit} {times}")).collect();
    format!(
        "{} since {}: normal {normal}, light {light}, heavy {heavy}, rejected [{}], undecided {}",
        counts.route,
        time::show(counts.since_ms),
        rejected.join(", "),
        counts.undecided
    )
}

pub fn refusal(refusal: &Refusal) -> String {
    match refusal {
        Refusal::InLine(_) => unreachable!("only a leader has lines"),
        Refusal::Invalid { field, problem } => format!("invalid {field}: {problem}"),
        Refusal::Conflict { state } => format!("conflict: {}", state.as_str()),
        Refusal::WrongState { state } => format!("wrong state: {}", state.as_str()),
        Refusal::RunByGateway => "a gateway runs it".to_owned(),
        Refusal::NoDispute => "no dispute".to_owned(),
        Refusal::DisputeGrew { bookings } => format!("the dispute has {bookings} bookings"),
        Refusal::OverShare { ceiling } => format!("over its share: {ceiling}"),
        Refusal::NotFound => "not found".to_owned(),
        Refusal::IdTooOld { floor_ms } => format!("id too old: floor {}", time::show(*floor_ms)),
        Refusal::IdInFuture { latest_ms } => format!("id in future: latest {}", time::show(*latest_ms)),
        Refusal::GenerationMismatch { generation } => {
            format!("generation mismatch: {generation} is active")
        }
        Refusal::Destructive { losses } => {
            let losses: Vec<String> = losses.iter().map(loss).collect();
            format!("destructive: {}", losses.join("; "))
        }
        Refusal::AdjustmentConflict => "conflict: adjustment".to_owned(),
        Refusal::EpochClosed { running_start_ms } => {
            let running = running_start_ms.map_or("continuous".to_owned(), time::show);
            format!("epoch closed: {running} runs")
        }
        Refusal::Reversal(obstacle) => format!("refused: {obstacle:?}"),
        Refusal::NeedsRules { need, in_force } => format!("unsupported: {need}; {in_force} is active"),
        Refusal::NotRegistered => "not registered".to_owned(),
        Refusal::Fenced { boot_epoch } => format!("fenced: boot epoch {boot_epoch}"),
        Refusal::ForeignShard => "foreign shard".to_owned(),
        Refusal::NoShard => "no shard".to_owned(),
        Refusal::ShardConflict { state } => format!("conflict: shard {}", state.as_str()),
        Refusal::Overloaded { ceiling } => format!("overloaded: {ceiling}"),
        Refusal::Rejected(found) => rejection(found),
        Refusal::RejectedFor { rejection: found, lineage } => rejection(found) + &shown(&lineage.labels()),
        Refusal::TooManyValues { label, most } => format!("too many values: {most} of {label}"),
    }
}

pub fn drain(drain: &Drain) -> String {
    let RolledBack { restored, first } = drain.rolled_back;
    let mut text =
        format!("{} rolled {first} to {} back to {restored}", drain.generation, drain.generation - 1);
    if drain.is_done() {
        return text + ": nothing is open";
    }
    let Drain { reserved, started, usage_unknown, .. } = drain;
    text += &format!(": reserved {reserved}, started {started}, unknown {usage_unknown}, held");
    for (unit, held) in Unit::ALL.iter().zip(drain.held).filter(|(_, held)| *held > 0) {
        text += &format!(" {unit} {held}");
    }
    for (limit, debt) in &drain.debts {
        text += &format!(", debt of {limit} {} on {}", debt.debt, debt.lineages);
    }
    text
}

pub fn loss(loss: &LimitLoss) -> String {
    format!("{} {loss}", loss.limit)
}

fn rejection(found: &Rejection) -> String {
    let reset = found.reset_at_ms.map_or("no reset".to_owned(), |at| format!("reset {}", time::show(at)));
    let retry = found.retry_after_ms.map_or("no retry".to_owned(), |ms| format!("retry after {ms} ms"));
    format!(
        "rejected: {} by {} ({} {}), {reset}, {retry}",
        found.reason.as_str(),
        found.limit,
        found.level.as_str(),
        found.unit
    )
}

fn columns(columns: &Columns) -> String {
    let came = [
        ("opening", columns.opening),
        ("refilled", columns.refilled),
        ("granted", columns.granted),
        ("corrected", columns.corrected),
        ("shards_back", columns.shards_back),
        ("moved_in", columns.moved_in),
        ("rule_raise", columns.rule_raise),
        ("forgiven", columns.forgiven),
        ("issued", columns.overdraft_issued),
    ];
    let went = [
        ("reserved", columns.reserved),
        ("spent", columns.spent),
        ("to_shards", columns.to_shards),
        ("carried_forward", columns.carried_forward),
        ("forfeited", columns.forfeited),
        ("repaid", columns.overdraft_repaid),
        ("disputed", columns.disputed),
        ("confirmed", columns.confirmed),
        ("voided", columns.voided),
    ];
    let list = |parts: &[(&str, u128)]| {
        let shown: Vec<String> = parts
            .iter()
            .filter(|(_, amount)| *amount > 0)
            .map(|(name, amount)| format!("{name} {amount}"))
            .collect();
        shown.join(", ")
    };
    let went = list(&went);
    let went = if went.is_empty() { went } else { format!(", {went}") };
    format!("{} | available {}{went}", list(&came), columns.available)
}

fn account(account: &Account) -> String {
    let epoch = account.epoch_start_ms.map_or(String::new(), |at| format!(" {}", time::show(at)));
    format!("g{}{epoch}: {}", account.generation, columns(&account.columns))
}

/// Every account of the book as a line, by lineage and number.
pub fn accounts(book: &mut Book) -> BTreeMap<(String, u32), String> {
    let snapshot = book.snapshot();
    let mut lineage_keys = BTreeMap::new();
    let mut shown = BTreeMap::new();
    for record in snapshot.records() {
        match record {
            Record::Lineage(row_index, row) => {
                let debt = if row.debt > 0 { format!(", lineage debt {}", row.debt) } else { String::new() };
                let line = format!("{}{debt}", account(&row.current));
                shown.insert((row.key.to_string(), row.current.number), line);
                lineage_keys.insert(row_index, row.key.to_string());
            }
            Record::ClosedAccount(_, row) => {
                let key = lineage_keys.get(&row.lineage).cloned().unwrap();
                shown.insert((key, row.account.number), format!("{} (closed)", account(&row.account)));
            }
            _ => {}
        }
    }
    shown
}

pub fn event(kind: &EventKind) -> String {
    match kind {
        // The events of `notify`, with their amounts.
        EventKind::Crossed { lineage, percent, tier: Tier::Normal, progress: Some(progress), .. } => {
            let Progress { unit, currency, used, allowed, runs_out_ms, .. } = progress.as_ref();
            let what = match *percent {
                FORECAST => "forecast".to_owned(),
                REFUSING => "refusing".to_owned(),
                _ => format!("crossed {percent}%"),
            };
            let unit = currency.as_ref().map_or_else(|| unit.to_string(), |code| format!("{unit} {code}"));
            let runs_out =
                runs_out_ms.map_or_else(String::new, |at_ms| format!(", runs out {}", time::show(at_ms)));
            format!("{what}, {lineage}: {used} of {allowed} {unit}{runs_out}")
        }
        EventKind::Crossed { lineage, percent, tier, .. } => {
            format!("crossed {percent}% {}, {lineage}", tier.as_str())
        }
        EventKind::Indebted { lineage, .. } => format!("indebted {lineage}"),
        EventKind::Repaid { lineage } => format!("repaid {lineage}"),
        EventKind::Forgiven { lineage, amount } => format!("forgiven {amount}, {lineage}"),
        EventKind::BoostEnded { lineage, .. } => format!("boost ended {lineage}"),
        EventKind::Breached { scope, labels, lane, unit, limit, frozen, .. } => {
            let past =
                limit.as_ref().map_or("the execution cap".to_owned(), |limit| format!("the debt of {limit}"));
            let shadow = if *lane == Lane::Shadow { " in shadow" } else { "" };
            let frozen = frozen.as_str();
            format!("breached {past} in {unit}{shadow}, {scope}{}, frozen {frozen}", shown(labels))
        }
        EventKind::Dispute(event) => {
            let by =
                event.actor.as_ref().map_or(String::new(), |actor| format!(" by {actor}: {}", event.reason));
            format!("dispute {:?}, {}, {}{by}", event.step, event.tenant, amounts(&event.amounts))
        }
        EventKind::Unfrozen { scope, labels, actor, reason } => {
            format!("unfrozen {scope}{} by {actor}: {reason}", shown(labels))
        }
        EventKind::UnknownResolved { tenant, user, route, actor, reason, .. } => {
            let user = user.as_ref().map_or(String::new(), |user| format!(" {user}"));
            format!("unknown resolved, {tenant}{user} on {route} by {actor}: {reason}")
        }
        EventKind::Frozen { scope, labels, actor, reason } => {
            format!("frozen {scope}{} by {actor}: {reason}", shown(labels))
        }
        EventKind::Adjusted(receipt) => adjusted(receipt),
        EventKind::PlanPublished { generation, forced, actor } => {
            let forced = if *forced { ", forced" } else { "" };
            format!("published {generation} by {actor}{forced}")
        }
        EventKind::RolledBack { generation, restored, first, actor } => {
            format!("rolled back {first} to {} by {generation}, to {restored} by {actor}", generation - 1)
        }
        EventKind::WebhookSet { tenant, removed, actor } => {
            let did = if *removed { "removed" } else { "set" };
            format!("webhook {did} {tenant} by {actor}")
        }
        EventKind::CredentialSet { id, tenant, removed, change, actor, .. } => {
            let did = if *removed { "removed" } else { "set" };
            let whose = tenant.as_ref().map_or("an operator", |tenant| tenant.as_str());
            let change = change.map(|change| format!(": {change:?}")).unwrap_or_default();
            format!("credential {did} {id} of {whose} by {actor}{change}")
        }
        EventKind::Acted(act) => format!("{} by {}: {}", act.kind, act.actor, act.what.replace('\n', " | ")),
        EventKind::RulesRaised { rules_version, actor } => format!("rules {rules_version} by {actor}"),
        EventKind::TenantSet { generation, tenant, actor } => {
            format!("tenant set {tenant}, {generation} by {actor}")
        }
        EventKind::AmountSet(version) => format!("amount {}", labels::amount(version)),
        EventKind::TenantLabelsSet { generation, tenant, labels, .. } => {
            format!("labels of {tenant}{}, generation {generation}", shown(labels))
        }
        other => shards::event(other).unwrap(),
    }
}

pub fn dispute(book: &Book, dispute: &Dispute) -> String {
    let user = dispute.user.as_ref().map_or(String::new(), |user| format!("/{user}"));
    let legs: Vec<String> =
        book.disputed_amounts(dispute).iter().map(|leg| format!("{} {}", leg.lineage, leg.amount)).collect();
    format!("{}{user}, {} bookings: {}", dispute.tenant, dispute.bookings, legs.join(", "))
}

pub fn webhook(row: &WebhookRow) -> String {
    let WebhookRow { tenant, webhook, cursor, set_at_ms, actor } = row;
    format!("{tenant}: {webhook:?}, delivered up to {cursor}, set {} by {actor}", time::show(*set_at_ms))
}

pub fn credential(row: &CredentialRow) -> String {
    let CredentialRow { id, credential, created_at_ms, set_at_ms, actor, options } = row;
    let Credential { secret_hash: _, holder, label, expires_at_ms } = credential;
    let whose = match holder {
        Holder::Tenant { tenant, user: Some(user) } => format!("{tenant}/{user}"),
        Holder::Tenant { tenant, user: None } => tenant.to_string(),
        Holder::Operator => "an operator".to_owned(),
        Holder::Gateway => "a gateway".to_owned(),
        Holder::Observer => "an observer".to_owned(),
        Holder::Admin => "an admin".to_owned(),
    };
    let (created, set) = (time::show(*created_at_ms), time::show(*set_at_ms));
    let until = expires_at_ms.map_or("ever".to_owned(), time::show);
    let marks = [(options.forward_only, ", forward only"), (options.names_users, ", names users")];
    let only =
        marks.map(|(is_set, words)| if is_set { words } else { "" }).concat() + &shown(&options.labels);
    format!("{id}: {whose}{only}, {label:?}, created {created}, set {set} by {actor}, for {until}")
}

pub fn statement(found: &EpochStatement) -> String {
    format!(
        "{} {}: used {}, held {}, generation {}: {}",
        found.lineage,
        time::show(found.epoch_start_ms),
        found.used,
        found.held,
        found.generation,
        columns(&found.columns)
    )
}

pub fn quota(line: &QuotaLine) -> String {
    let number = |amount: Option<u64>| amount.map_or("null".to_owned(), |amount| amount.to_string());
    let mut text = format!(
        "{}{} ({} {}): used {}, held {}, limit {}, remaining {}, ratio {}.{:04}%, {}",
        line.limit,
        shown(&line.labels),
        line.level.as_str(),
        line.unit,
        line.used,
        line.held,
        number(line.limit_amount),
        number(line.remaining),
        line.ratio_ppm / 10_000,
        line.ratio_ppm % 10_000,
        line.tier.as_str()
    );
    text += &lasting(line.lasting);
    if line.in_shards > 0 {
        text += &format!(", in shards {}", line.in_shards);
    }
    if line.disputed > 0 {
        text += &format!(", disputed {}", line.disputed);
    }
    if line.debt > 0 {
        text += &format!(", debt {}", line.debt);
    }
    if line.suspended {
        text += ", suspended";
    }
    if line.frozen {
        text += ", frozen";
    }
    let reset = line.reset_at_ms.map_or("none".to_owned(), time::show);
    text + &format!(", reset {reset}, generation {}", line.generation)
}
