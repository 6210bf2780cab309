//! The checks of `holdfast doctor`. Each one reads what was collected from the nodes and gateways, and adds findings
//! with advice. docs/operate/alerts.md lists them.
//!
//! A *page* holds the Prometheus metrics of one node or gateway. The roll call (`call`) has each cluster member's
//! status, or the reason why it gave none. A member's *notes* are plain sentences; the checks sort them by the
//! documentation file that they mention.
//!
//! `Findings::pages` and `Findings::value` add an `Unchecked` finding for anything that they cannot read. Metrics that
//! may be absent are read directly from the page.

use std::collections::BTreeMap;

use holdfast_gateway::limits::CLOCK_OFF_MAX;
use holdfast_tls::limits::END_NOTICE;

use super::Observations;
use super::findings::Level::{Problem, Unchecked, Warning};
use super::findings::{Check, Findings};
use super::sources::GATEWAY_BUILD;
use crate::commands::cluster::{status, upgrade};
use crate::open_files;
use crate::output::group_digits;
use crate::show::{format_rough_duration, one_line, wall_clock_ms};

/// All checks, in the order of the output.
pub const ALL: [Check; 17] = [
    ("quorum", check_quorum),
    ("gateways", check_gateways),
    ("metrics", check_metrics),
    ("clocks", check_clocks),
    ("disks", check_disks),
    ("certificates", check_certificates),
    ("versions", check_versions),
    ("reloads", check_reloads),
    ("backups", check_backups),
    ("ceilings", check_ceilings),
    ("access", check_access),
    ("names", super::names::check),
    ("records", super::orphans::check),
    ("models", super::models::check),
    ("prices", super::prices::check),
    ("usage", check_usage),
    ("upstreams", super::upstreams::check),
];

/// Members answer at slightly different moments, so a small lag means nothing. In log entries.
const LAG_MAX: u64 = 10_000;

// The next five thresholds are the same as in scripts/ops/alerts.yaml.
const CEILING_FULL: f64 = 0.8;
const UNKNOWN_AGE_MAX_S: f64 = 3_600.0;
const UNSETTLED_AGE_MAX_S: f64 = 900.0;
/// Without a schedule: a backup each day, and an hour to take it.
const BACKUP_AGE_MAX_S: f64 = 25.0 * 3_600.0;
/// With a schedule: how long a backup may take, beyond two intervals.
const BACKUP_GRACE_S: f64 = 600.0;

/// Every sentence of a member about its certificates names this page. Earlier releases have it in another folder.
const TLS_PAGE: &str = "/tls.md";

/// The page that a leader names when it cannot commit.
const STALL_PAGE: &str = "runbook.md#nothing-is-committed";

/// The advice for outdated programs.
const UPGRADE: &str = "Start them with the newest program (docs/operate/upgrades.md).";

fn format_seconds(seconds: f64) -> String {
    format_rough_duration((seconds.abs() * 1_000.0) as u64)
}

/// Notes the members that gave no status as unchecked.
fn note_absent(observed: &Observations, findings: &mut Findings) {
    for reply in observed.call.members.iter().filter(|reply| reply.answer.is_err()) {
        findings.add_about(
            &format!("node {}", reply.member.id),
            Unchecked,
            "It gives no status.",
            "See the check `quorum`.",
        );
    }
}

fn check_quorum(observed: &Observations, findings: &mut Findings) {
    let call = &observed.call;
    if let Some(note) = call.describe_other_clusters() {
        findings.add(Problem, note, "See docs/operate/backups.md#restore.");
    }
    if let Some(note) = status::leader_note(call) {
        findings.add(Problem, note, "See docs/operate/alerts.md#holdfastnoquorum.");
    }
    for note in status::group_member_messages(call, |status| &status.notes) {
        if note.contains(STALL_PAGE) {
            findings.add(Problem, note, "Check the network between the nodes, and their disks.");
        }
    }
    for note in status::list_address_notes(call) {
        findings.add(
            Problem,
            note,
            "If it has not moved, check its `client.advertise` and the network to that address.",
        );
    }
    for note in status::list_slow_link_notes(call) {
        findings.add(Problem, note, "`holdfast status --json` has all round trips, in each node's `links`.");
    }
    super::elections::check(observed, findings);
    check_tunnels(observed, findings);
    check_each_member(observed, findings);
    let voters = call.attendance().voters;
    if voters < 3 && !(voters == 1 && observed.is_one_server) {
        let text = format!("With {voters} voting, the cluster cannot lose a node.");
        findings.add(Warning, text, "Run three nodes (docs/operate/runbook.md#grow-and-shrink).");
    }
}

/// Reports members that forward the connections of clients to the leader.
fn check_tunnels(observed: &Observations, findings: &mut Findings) {
    for (who, page) in findings.pages(&observed.nodes) {
        // Earlier releases have no tunnels.
        if let Some(tunnels) = page.value("holdfast_tunnels_open").filter(|tunnels| *tunnels > 0.0) {
            let text =
                format!("It carries tunnels for clients that do not reach the leader ({tunnels} open).");
            findings.add_about(
                who,
                Warning,
                text,
                "See docs/operate/runbook.md#a-client-does-not-reach-the-leader.",
            );
        }
    }
}

/// Reports members that give no status, do not reach the leader, or lag behind.
fn check_each_member(observed: &Observations, findings: &mut Findings) {
    let call = &observed.call;
    let highest_index = call.present().map(|(_, present)| present.status.last_index).max();
    for reply in &call.members {
        let who = format!("node {}", reply.member.id);
        match &reply.answer {
            Err(failure) if reply.refuses() => {
                let advice = failure.advice.as_deref().unwrap_or("See docs/operate/access.md.");
                findings.add(Unchecked, &failure.problem, advice);
            }
            Err(failure) if call.present().any(|(_, present)| present.leader == Some(reply.member.id)) => {
                let advice = "Other nodes hear it as their leader, so check the network between this machine and it \
                              (docs/operate/runbook.md#a-client-does-not-reach-the-leader).";
                findings.add(Problem, &failure.problem, advice);
            }
            Err(failure) => {
                let advice = match call.leader() {
                    Some(_) => {
                        "Start it. If its disk is lost, replace it (docs/operate/runbook.md#replace-a-dead-node)."
                    }
                    None => {
                        "Start it. If most disks are lost, see docs/operate/backups.md#the-last-survivor."
                    }
                };
                findings.add(Problem, &failure.problem, advice);
            }
            Ok(present) if present.leader.is_none() && call.leader().is_some() => {
                findings.add_about(
                    &who,
                    Problem,
                    "It does not reach the leader.",
                    "See docs/operate/alerts.md#holdfastmembercutoff.",
                );
            }
            Ok(present) if status::lag(present, highest_index) > LAG_MAX => {
                let text = format!(
                    "It is {} log entries behind.",
                    group_digits(status::lag(present, highest_index))
                );
                findings.add_about(&who, Warning, text, "See docs/operate/alerts.md#holdfastmemberbehind.");
            }
            Ok(_) => {}
        }
    }
}

fn check_gateways(observed: &Observations, findings: &mut Findings) {
    const DOWN: &str = "See docs/operate/alerts.md#holdfastgatewaydown.";
    let known_gateways = &observed.programs.all.gateways;
    // A gateway that has moved is also known under its old address.
    let is_connected = |name: &str| known_gateways.iter().any(|other| other.connected && other.name == name);
    for gone in known_gateways.iter().filter(|gateway| !is_connected(&gateway.name)) {
        let who = format!("gateway {} at {}", gone.name, gone.address);
        findings.add_about(&who, Warning, "It has left the cluster within the last minute.", DOWN);
    }
    if known_gateways.is_empty() && observed.gateways.is_empty() && observed.programs.failed.is_empty() {
        findings.add(Warning, "No gateway is connected to a node that answers.", DOWN);
    }
    if !observed.programs.failed.is_empty() || observed.call.members.iter().any(|reply| reply.answer.is_err())
    {
        findings.add(
            Unchecked,
            "Not all nodes have said which gateways follow them.",
            "See the checks `quorum` and `versions`.",
        );
    }
    for source in &observed.gateways {
        if let Some(why) = source.read.as_ref().ok().and_then(|read| read.unready.as_ref()) {
            let advice = "Its log says why (docs/operate/alerts.md#holdfastgatewaywithoutledger).";
            findings.add_about(&source.who, Problem, format!("Its /readyz says: {why}."), advice);
        }
    }
    for (who, page) in findings.pages(&observed.gateways) {
        if findings.positive_value(who, page, "holdfast_gateway_shards_fenced").is_some() {
            findings.add_about(
                who,
                Problem,
                "Another gateway has the same name.",
                "Give each gateway its own `name`.",
            );
        }
    }
    super::shards::check(observed, findings);
}

fn check_metrics(observed: &Observations, findings: &mut Findings) {
    for source in observed.nodes.iter().chain(&observed.gateways) {
        if let Err(error) = &source.read {
            findings.add_about(&source.who, Unchecked, &error.why, &error.advice);
        }
    }
}

fn check_clocks(observed: &Observations, findings: &mut Findings) {
    note_absent(observed, findings);
    for note in status::clock_notes(&observed.call) {
        findings.add(Problem, note, "See docs/operate/runbook.md#wrong-clock.");
    }
    for (member, _) in observed.call.present().filter(|(_, present)| present.status.clock_off_ms.is_none()) {
        let text = "Too few nodes answer it, so it cannot compare its clock with theirs.";
        findings.add_about(
            &format!("node {}", member.id),
            Unchecked,
            text,
            "See the check `quorum`, and repeat this command when a node leads.",
        );
    }
    for (who, page) in findings.pages(&observed.gateways) {
        let ahead_s = findings.value(who, page, "holdfast_gateway_clock_ahead_seconds");
        if let Some(ahead_s) = ahead_s.filter(|ahead_s| ahead_s.abs() > CLOCK_OFF_MAX.as_secs_f64()) {
            let side = if ahead_s > 0.0 { "ahead of" } else { "behind" };
            let text = format!("Its clock is {} {side} the ledger's.", format_seconds(ahead_s));
            findings.add_about(who, Problem, text, "Check the time service of its machine.");
        }
    }
}

fn check_disks(observed: &Observations, findings: &mut Findings) {
    for (member, present) in
        observed.call.present().filter(|(_, present)| !present.status.lacks_why.is_empty())
    {
        let advice = "See docs/operate/runbook.md#a-disk-was-put-back-to-an-older-copy.";
        findings.add(Problem, format!("Node {}: {}.", member.id, present.status.lacks_why), advice);
    }
    for note in status::group_member_messages(&observed.call, |status| &status.notes) {
        if ![TLS_PAGE, STALL_PAGE, super::record::MISSING_PAGE].iter().any(|page| note.contains(page)) {
            findings.add(Problem, note, "See docs/operate/runbook.md#what-status-says.");
        }
    }
    for (who, page) in findings.pages(&observed.nodes) {
        let free_bytes = findings.value(who, page, "holdfast_disk_free_bytes").unwrap_or(0.0);
        if findings.positive_value(who, page, "holdfast_disk_low").is_some() {
            let text =
                format!("The disk is nearly full: {} MB are free.", group_digits((free_bytes / 1e6) as u64));
            findings.add_about(who, Problem, text, "Make room (docs/operate/runbook.md#full-disk).");
        }
        // Earlier releases have no usage record.
        if page.value("holdfast_usage_removed_early_total").is_some_and(|removed| removed > 0.0) {
            let text = "It has removed rows of the usage record before their time.";
            findings.add_about(who, Warning, text, "See docs/operate/alerts.md#holdfastusagerecordfull.");
        }
    }
}

fn check_certificates(observed: &Observations, findings: &mut Findings) {
    const RENEW: &str = "`holdfast cert` makes the new file (docs/operate/tls.md#renew-them).";
    note_absent(observed, findings);
    for note in status::group_member_messages(&observed.call, |status| &status.notes) {
        if note.contains(TLS_PAGE) {
            findings.add(Problem, note, RENEW);
        }
    }
    if let Some(notice) = &observed.own_certificate {
        findings.add_about("this command", Warning, format!("{notice}."), RENEW);
    }
    for (who, page) in findings.pages(&observed.gateways) {
        let expiries = page.all("holdfast_gateway_certificate_expires_seconds");
        for expiry in expiries.filter(|expiry| expiry.value <= END_NOTICE.as_secs_f64()) {
            let what = if expiry.label("certificate") == "own" { "certificate" } else { "CA" };
            let side = if expiry.label("shown_to") == "ledger" { "the ledger" } else { "callers" };
            let when = if expiry.value > 0.0 {
                format!("ends in {}", format_seconds(expiry.value))
            } else {
                "has ended".to_owned()
            };
            findings.add_about(who, Problem, format!("Its {what} for {side} {when}."), RENEW);
        }
        if findings.positive_value(who, page, "holdfast_gateway_revocation_list_outdated").is_some() {
            let text = "Its list of revoked certificates cannot be used, or has ended.";
            findings.add_about(who, Problem, text, "Copy ca.crl again (docs/operate/tls.md#revoke-them).");
        }
    }
}

fn check_versions(observed: &Observations, findings: &mut Findings) {
    note_absent(observed, findings);
    for (id, failure) in &observed.programs.failed {
        let advice = failure.advice.as_deref().unwrap_or("See `holdfast upgrade status`.");
        findings.add_about(&format!("node {id}"), Unchecked, &failure.problem, advice);
    }
    check_program_versions(observed, findings);
    check_rules_version(observed, findings);
}

/// Reports programs whose versions differ, and gateways that cannot read the active plan.
fn check_program_versions(observed: &Observations, findings: &mut Findings) {
    let mut names_by_version: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (member, present) in observed.call.present() {
        names_by_version
            .entry(present.status.version.clone())
            .or_default()
            .push(format!("node {}", member.id));
    }
    for (who, page) in findings.pages(&observed.gateways) {
        if let Some(version) =
            findings.value(who, page, GATEWAY_BUILD).and(page.label(GATEWAY_BUILD, "version"))
        {
            names_by_version.entry(one_line(version)).or_default().push(who.to_owned());
        }
        if findings.positive_value(who, page, "holdfast_gateway_plan_unreadable").is_some() {
            let text = "It cannot read the active plan, and follows an older one.";
            findings.add_about(who, Problem, text, "Start it with the program that the nodes have.");
        }
    }
    if names_by_version.len() > 1 {
        let each: Vec<_> = names_by_version
            .iter()
            .map(|(version, names)| format!("{version} on {}", names.join(", ")))
            .collect();
        findings.add(Warning, format!("The programs differ: {}.", each.join("; ")), UPGRADE);
    }
}

/// Reports programs that lack the newest rules version, or else an upgrade that can be finished.
fn check_rules_version(observed: &Observations, findings: &mut Findings) {
    let upgrade_status = &observed.programs.all;
    let outdated = upgrade::list_outdated_programs(upgrade_status);
    if !outdated.is_empty() {
        findings.add(
            Warning,
            format!("These do not support rules version {}: {}.", upgrade_status.newest, outdated.join(", ")),
            UPGRADE,
        );
    } else if upgrade_status.rules_version > 0
        && upgrade_status.members.len() == observed.call.members.len()
        && upgrade::can_finish(upgrade_status)
    {
        let text = format!(
            "Rules version {} is active, and all support version {}.",
            upgrade_status.rules_version, upgrade_status.newest
        );
        findings.add(Warning, text, "Run `holdfast upgrade finish` when you no longer want to go back.");
    }
}

fn check_reloads(observed: &Observations, findings: &mut Findings) {
    for (sources, prefix) in [(&observed.nodes, "holdfast"), (&observed.gateways, "holdfast_gateway")] {
        for (who, page) in findings.pages(sources) {
            // Earlier releases do not reload.
            if page
                .value(&format!("{prefix}_config_last_reload_successful"))
                .is_some_and(|success| success < 1.0)
            {
                let text = "Its last reload has failed, and its next start may fail too.";
                findings.add_about(
                    who,
                    Problem,
                    text,
                    "Its log says why (docs/operate/alerts.md#holdfastreloadfailed).",
                );
            }
        }
    }
}

fn check_backups(observed: &Observations, findings: &mut Findings) {
    const FAILS: &str = "Its log says why (docs/operate/alerts.md#holdfastbackupsfail).";
    let now_s = wall_clock_ms() as f64 / 1_000.0;
    // For each member that reports on backups: whether it has a schedule or a recent backup.
    let mut has_backups = Vec::new();
    for (who, page) in findings.pages(&observed.nodes) {
        let Some(last_s) = findings.value(who, page, "holdfast_backup_last_success_timestamp_seconds") else {
            continue;
        };
        let age_s = now_s - last_s;
        let interval_s = findings.positive_value(who, page, "holdfast_backup_interval_seconds");
        has_backups.push(interval_s.is_some() || age_s <= BACKUP_AGE_MAX_S);
        let Some(interval_s) = interval_s else { continue };
        if page.value("holdfast_backup_lacks_usage").is_some_and(|lacks| lacks > 0.0) {
            let text = "Its backups lack the usage record, so a restore would lose the data for billing.";
            findings.add_about(
                who,
                Warning,
                text,
                "Set `backup.usage_files = true`. If that is set, the node's log has the reason.",
            );
        }

        // The time 0 means that the member has no backup.
        let last_backup_text = if last_s > 0.0 {
            format!("The last one is {} old.", format_seconds(age_s))
        } else {
            "It has none.".to_owned()
        };
        if age_s > interval_s
            && findings.positive_value(who, page, "holdfast_backup_failures_total").is_some()
        {
            findings.add_about(who, Problem, format!("Its backups fail. {last_backup_text}"), FAILS);
        } else if last_s <= 0.0 {
            findings.add_about(
                who,
                Warning,
                "It has not written its first backup yet.",
                "Repeat this command in some minutes.",
            );
        } else if age_s > 2.0 * interval_s + BACKUP_GRACE_S {
            let text =
                format!("It should write a backup every {}. {last_backup_text}", format_seconds(interval_s));
            findings.add_about(who, Problem, text, FAILS);
        }
    }
    if !has_backups.is_empty() && !has_backups.contains(&true) {
        let text = "No node that was checked has a schedule for backups, or a backup of the last day.";
        findings.add(Problem, text, "Set `backup.dir` (docs/operate/alerts.md#holdfastnobackup).");
    }
}

/// Reports ceilings that are nearly full, and limits on open files that restrict the connections.
fn check_ceilings(observed: &Observations, findings: &mut Findings) {
    for (sources, prefix, connections_ceiling, file_budget) in [
        (&observed.nodes, "holdfast", "queue.connections_max", open_files::NODE),
        (&observed.gateways, "holdfast_gateway", "connections", open_files::GATEWAY),
    ] {
        let used_metric = format!("{prefix}_ceiling_used");
        let max_metric = format!("{prefix}_ceiling_max");
        for (who, page) in findings.pages(sources) {
            // Called only to add a finding if the metric is missing.
            findings.value(who, page, &used_metric);
            // Earlier releases do not tell their limit.
            if let Some(limit) = page.value(&format!("{prefix}_open_files_max"))
                && let Some(connections_max) = page.value_with(&max_metric, "ceiling", connections_ceiling)
                && connections_max as u64 >= file_budget.connections_max(limit as u64)
            {
                let text = format!(
                    "Its limit on open files is {limit}, so it takes only {connections_max} connections."
                );
                findings.add_about(who, Warning, text, open_files::ADVICE);
            }
            for used in page.all(&used_metric) {
                let name = used.label("ceiling");
                let share = page.value_with(&max_metric, "ceiling", name).map_or(0.0, |max| used.value / max);
                // The ceilings of caches and of traffic reports refuse no request.
                if share >= CEILING_FULL && !name.starts_with("replay_") && !name.starts_with("traffic_") {
                    let text = format!("The ceiling {} is {:.0} % full.", one_line(name), share * 100.0);
                    findings.add_about(
                        who,
                        Problem,
                        text,
                        "docs/reference/limits.md says who can fill it, and how to raise it.",
                    );
                }
            }
        }
    }
}

fn check_access(observed: &Observations, findings: &mut Findings) {
    const CLOSE: &str = "See docs/operate/access.md#close-a-running-cluster.";
    note_absent(observed, findings);
    for warning in observed.programs.list_access_warnings(&observed.call) {
        findings.add(Problem, warning, CLOSE);
    }
    for note in status::list_open_access_notes(&observed.call) {
        let advice =
            if note.contains(TLS_PAGE) { "See docs/operate/tls.md#make-certificates." } else { CLOSE };
        findings.add(Warning, note, advice);
    }
    // Called only to add a finding for each gateway whose metrics could not be read.
    findings.pages(&observed.gateways);
    let known = &observed.programs.all.gateways;
    for source in &observed.gateways {
        let Ok(read) = &source.read else { continue };
        // The access warnings above already cover a gateway that the members know as exposed.
        let is_already_reported =
            known.iter().any(|known| known.exposed && known.connected && source.name() == Some(&known.name));
        if !is_already_reported
            && findings.positive_value(&source.who, &read.page, "holdfast_gateway_access_open").is_some()
        {
            let text = "Access is open: its metrics, its pages and Envoy's port need no credential.";
            findings.add_about(&source.who, if read.is_local { Warning } else { Problem }, text, CLOSE);
        }
    }
}

fn check_usage(observed: &Observations, findings: &mut Findings) {
    super::record::check(observed, findings);
    check_unknown_and_disputed_usage(observed, findings);
    check_unbooked_usage(observed, findings);
}

/// Reports usage in the ledger that waits for a report or a decision.
fn check_unknown_and_disputed_usage(observed: &Observations, findings: &mut Findings) {
    // All members replicate the same state, so read only the one that has applied the most log entries.
    let pages = observed.nodes.iter().filter_map(|source| Some((source.who.as_str(), source.page()?)));
    match pages.max_by_key(|(_, page)| page.value("holdfast_applied_index").unwrap_or(0.0) as u64) {
        // No node's metrics could be read. Report all nodes as unchecked.
        None => drop(findings.pages(&observed.nodes)),
        Some((who, page)) => {
            let age_s = findings.value(who, page, "holdfast_usage_unknown_age_seconds").unwrap_or(0.0);
            let unknown = page.value_with("holdfast_reservations_open", "state", "USAGE_UNKNOWN");
            if let Some(unknown) = unknown.filter(|unknown| *unknown > 0.0) {
                let text = format!(
                    "Reservations with unknown usage hold capacity: {unknown}, the oldest for {}.",
                    format_seconds(age_s)
                );
                let advice = "`holdfast unknown list` shows them (docs/operate/runbook.md#unknown-usage).";
                findings.add(if age_s > UNKNOWN_AGE_MAX_S { Problem } else { Warning }, text, advice);
            }
            // Earlier releases have no disputes.
            if let Some(disputes) = page.value("holdfast_disputes").filter(|disputes| *disputes > 0.0) {
                let advice = "`holdfast disputed list` shows them (docs/operate/runbook.md#disputed-usage).";
                findings.add(Problem, format!("Disputes wait for a decision: {disputes}."), advice);
            }
        }
    }
}

/// Reports usage that gateways have not booked in the ledger.
fn check_unbooked_usage(observed: &Observations, findings: &mut Findings) {
    for (who, page) in findings.pages(&observed.gateways) {
        let age_s = findings.value(who, page, "holdfast_gateway_unknown_age_seconds");
        if let Some(age_s) = age_s.filter(|age_s| *age_s > UNSETTLED_AGE_MAX_S) {
            let text = format!(
                "The ledger does not know the end of an operation that is {} old.",
                format_seconds(age_s)
            );
            findings.add_about(who, Problem, text, "See docs/operate/alerts.md#holdfastgatewayunsettled.");
        }
        if let Some(lost) = page.value("holdfast_gateway_reports_lost_total").filter(|lost| *lost > 0.0) {
            let text = format!("Reports of usage were not booked since its start: {lost}.");
            findings.add_about(who, Warning, text, "See docs/operate/alerts.md#holdfastgatewayreportslost.");
        }
    }
}
