//! Formats the result of `holdfast explain`: the limits that apply to a request, and the decision that it would get.

use holdfast_proto::json::explained_refusal;
use holdfast_proto::json::words::reason;
use holdfast_proto::v1::explain_response::Decision;
use holdfast_proto::{Failure, v1};

use super::Money;
use super::subject::owner_text;
use super::words::{format_duration, name, tier};
use crate::output::Rows;

/// As text: the limits that apply, widest first, then the others, then the decision.
pub fn explanation_text(answer: &v1::ExplainResponse, money: &Money) -> String {
    let mut rows = Rows::new(["limit", "for", "amount", "from", "left", "asked", "resets", "verdict"]);
    for limit in &answer.limits {
        let subject = limit.subject.clone().unwrap_or_default();
        let balance = limit.quota.clone().unwrap_or_default();
        let amount = |amount| money.amount(balance.unit, amount);
        let unlimited = || "unlimited".to_owned();
        let reset_ms = balance.reset_at_ms.filter(|at_ms| *at_ms > answer.at_ms);
        let is_waited_for =
            answer.stop.as_ref().is_some_and(|stop| stop.wait_max_ms > 0 && stop.limit == subject.limit);
        rows.add([
            subject.limit.clone(),
            owner_text(&subject),
            balance.limit.map_or_else(unlimited, |of| money.with_unit(balance.unit, of)),
            source_text(limit, &subject),
            balance.remaining.map_or_else(unlimited, amount),
            limit.asked.map(amount).unwrap_or_default(),
            reset_ms.map(|at_ms| format!("in {}", format_duration(at_ms - answer.at_ms))).unwrap_or_default(),
            // `refuses` is the number of a reason, or 0 if the limit does not refuse.
            match (limit.refuses, limit.asked) {
                _ if is_waited_for => "WAITS".to_owned(),
                (0, Some(_)) => "fits".to_owned(),
                (0, None) => "not asked".to_owned(),
                // Only the quota of a further upstream can refuse while the request waits at one.
                _ if answer
                    .stop
                    .as_ref()
                    .is_some_and(|stop| stop.wait_max_ms > 0 && stop.upstream.is_some()) =>
                {
                    "FULL".to_owned()
                }
                (why, _) => format!("REFUSES: {}", reason(why)),
            },
        ]);
    }
    let mut text = if answer.limits.is_empty() { "No limit applies.\n".to_owned() } else { rows.text() };
    if !answer.skipped.is_empty() {
        let mut rows = Rows::new(["does not apply", "why"]);
        for skipped in &answer.skipped {
            rows.add_fact(&skipped.limit, skipped.why.clone());
        }
        text += &format!("\n{}", rows.text());
    }
    format!("{text}\n{}", decision_text(answer))
}

/// Where the limit's amount comes from: the plan, a tenant's record that a command has set, or `holdfast limit set`.
fn source_text(limit: &v1::ExplainedLimit, subject: &v1::LimitSubject) -> String {
    use v1::AmountSource as Source;
    let text = match (limit.source(), &limit.set) {
        (Source::Set, Some(set)) => {
            let wider = set.subject.as_ref().filter(|set_for| *set_for != subject);
            let wider = wider.map(|set_for| format!(" for {}", owner_text(set_for))).unwrap_or_default();
            format!("set by {}{wider}", set.actor)
        }
        (Source::Limit, _) => "plan".to_owned(),
        (Source::DefaultUser, _) => "plan: default for users".to_owned(),
        (Source::Tier, _) => format!("plan: tier {}", name(limit.tier())),
        (Source::TenantInPlan, _) => "plan: tenant".to_owned(),
        (Source::UserInPlan, _) => "plan: user".to_owned(),
        (Source::TenantRecord, _) => "record: tenant".to_owned(),
        (Source::UserInRecord, _) => "record: user".to_owned(),
        (Source::Set | Source::Unspecified, _) => String::new(),
    };
    if limit.quota.as_ref().is_some_and(|balance| !balance.boosts.is_empty()) {
        text + ", and a boost"
    } else {
        text
    }
}

fn stop_text(stop: &v1::ExplainedStop) -> String {
    let limit = match &stop.upstream {
        Some(upstream) => format!("quota {} of the upstream {}", stop.limit, name(upstream)),
        None => format!("limit {}", stop.limit),
    };
    if stop.wait_max_ms == 0 {
        return format!("The {limit} is full.\n");
    }
    let line = match stop.waiting {
        0 => String::new(),
        count => format!(" In line now: {count}, the first for {}.", format_duration(stop.longest_wait_ms)),
    };
    format!(
        "The request would wait for the {limit}, for at most {}.{line}\n",
        format_duration(stop.wait_max_ms)
    )
}

fn decision_text(answer: &v1::ExplainResponse) -> String {
    let mut text = answer.stop.as_ref().map(stop_text).unwrap_or_default();
    let may_wait = answer.stop.as_ref().is_some_and(|stop| stop.wait_max_ms > 0);
    text += &match (&answer.decision, explained_refusal(answer)) {
        (Some(Decision::Admitted(tier_number)), _) => {
            let request = if answer.stop.is_some() { "At another upstream, it" } else { "The request" };
            format!("{request} would be admitted, with the tier {}.\n", tier(*tier_number))
        }
        (_, Some(Failure { reason, message, facts })) => {
            // The balance does not know when its line ends.
            let has_line = answer.stop.as_ref().is_some_and(|stop| stop.waiting > 0);
            let wait = facts
                .retry_after_ms
                .filter(|_| !has_line)
                .map(|ms| format!("It can be tried again in {}.\n", format_duration(ms)));
            let request = if may_wait { "A request that does not wait" } else { "The request" };
            format!("{request} would be refused ({reason}): {message}\n{}", wait.unwrap_or_default())
        }
        _ => String::new(),
    };
    if answer.shadow {
        text += "This is the decision of the shadow lane, which refuses nothing.\n";
    }
    text
}
