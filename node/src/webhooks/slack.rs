//! An event as a message for people, in the form that Slack's incoming webhooks take, or as plain text for other chats.

use holdfast_ledger::credential::expiring::ExpiringKey;
use holdfast_ledger::event::{Act, Event, EventKind, FORECAST, Progress, REFUSING};
use holdfast_ledger::plan::{Plan, Wording};
use holdfast_ledger::record::FreezeKind;
use holdfast_ledger::unit::{Amounts, Unit};
use holdfast_ledger::usage::refund::Refund;
use holdfast_ledger::webhook::WebhookFormat;
use holdfast_proto::convert::events::{encode_worded_event, raise_command};
use holdfast_proto::json::words::grouped_wide;
use holdfast_proto::money::{MICROS_IN_ONE, short_decimal};
use holdfast_proto::v1;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::json;

use super::slack_text::Text;

/// In an epoch up to this length, a date has the time of day too, ms.
const SHORT_EPOCH_MS: u64 = 3 * 86_400_000;

/// The body of the request. `plan` is the active one. `has_missed`: earlier events may have been lost.
pub(super) fn body(
    format: WebhookFormat,
    event: &Event,
    plan: Option<&Plan>,
    wording: &Wording,
    has_missed: bool,
) -> String {
    let mut text = message(event, plan, wording);
    if has_missed {
        text.push_words("\nEarlier alerts may be missing here. The usage record has all events.");
    }
    if format == WebhookFormat::Text {
        // Google Chat refuses a message with unknown fields.
        return json!({"text": text.without_entities()}).to_string();
    }
    // Slack shows the block, and uses `text` for notifications. Other chat servers show only `text`.
    let section =
        json!({"type": "section", "text": {"type": "mrkdwn", "text": text.block(), "verbatim": true}});
    json!({"text": text.plain(), "blocks": [section], "unfurl_links": false, "unfurl_media": false})
        .to_string()
}

fn message(event: &Event, plan: Option<&Plan>, wording: &Wording) -> Text {
    let wire = encode_worded_event(event, wording);
    let currency = plan.and_then(|plan| plan.currency.as_deref());
    let titled = |title: &str| heading(title, &wire);
    if let (EventKind::Acted(act), Some(refund)) = (&event.kind, Refund::of(&event.kind)) {
        let mut text = titled("Refund").with_words(&format!(
            "{}. ",
            format_amounts(wording, &refund.returned, refund.currency.as_deref())
        ));
        text.push_words("By ").push_name(act.actor.as_str()).push_words(": ").push_name(&refund.reason);
        return text;
    }
    if ExpiringKey::from_event(&event.kind).is_some() {
        let mut text = titled("A key expires soon");
        text.push_name(&wire.text)
            .push_words(". Its expiry can be changed in the console, or with `holdfast key expiry`.");
        return text;
    }
    match &event.kind {
        // `percent` is the threshold that was crossed, or one of the special values `FORECAST` and `REFUSING`.
        EventKind::Crossed { lineage, epoch_start_ms, percent, progress, .. } => {
            let mut text = titled(&match *percent {
                FORECAST => "Forecast".into(),
                REFUSING => "Requests are refused".into(),
                _ => format!("{percent} % used"),
            });
            if let Some(progress) = progress {
                let calendar = plan.and_then(|plan| plan.limit(&lineage.limit)?.shape.calendar());
                let zone = calendar.and_then(|calendar| TimeZone::get(&calendar.zone).ok());
                if *percent == REFUSING {
                    let left = format_amount(
                        wording,
                        progress.unit,
                        progress.allowed.saturating_sub(progress.used),
                        progress.currency.as_deref(),
                    );
                    text.push_words(&format!("Left: {left}. Spent or held: "));
                }
                text.push_words(&progress_text(
                    wording,
                    progress,
                    *epoch_start_ms,
                    &zone.unwrap_or(TimeZone::UTC),
                ));
            }
            if *percent == REFUSING {
                text.push_words("\nTo raise the budget, use the console or run ")
                    .push_command(&raise_command(lineage));
            }
            text
        }
        EventKind::Indebted { .. } => {
            titled("In debt").with_words("Requests are refused until the debt is repaid.")
        }
        EventKind::Repaid { .. } => titled("Debt repaid").with_words("This limit admits requests again."),
        EventKind::Breached { limit: Some(_), .. } => {
            titled("Breach").with_words("A request went past the largest debt.")
        }
        EventKind::Breached { limit: None, .. } => {
            titled("Breach").with_words("A request went past the execution hard cap.")
        }
        EventKind::Frozen { scope, actor, reason, .. } | EventKind::Unfrozen { scope, actor, reason, .. } => {
            let mut text = titled(match (&event.kind, scope.kind) {
                (EventKind::Frozen { .. }, FreezeKind::Close) => "Closed",
                (EventKind::Frozen { .. }, _) => "Frozen",
                (_, FreezeKind::Close) => "Reopened",
                _ => "Unfrozen",
            });
            text.push_words("By ").push_name(actor.as_str()).push_words(": ").push_name(reason);
            text
        }
        EventKind::Dispute(dispute) => {
            let disputed = format_amounts(wording, &dispute.amounts, currency);
            titled("Disputed usage").with_words(&format!("An operator must confirm or void {disputed}."))
        }
        EventKind::Shard(shard) => {
            let unknown = format_amounts(wording, &shard.unknown, currency);
            titled("Emergency shard lost")
                .with_words(&format!("Nobody reported its usage. Counted as used: {unknown}."))
        }
        EventKind::WebhookSet { actor, .. } => {
            let mut text = titled("Alerts of Holdfast arrive here");
            text.push_words("Set by ").push_name(actor.as_str());
            text
        }
        EventKind::Acted(act) => describe_act(act, &wire),
        EventKind::RulesRaised { rules_version, actor } => {
            let mut text = titled("Upgrade finished");
            text.push_words("By ")
                .push_name(actor.as_str())
                .push_words(&format!(": rules version {rules_version} is active."));
            text
        }
        // A chat gets other events only if they were already queued when the webhook was changed to a chat format.
        _ => {
            let mut text = titled(&wire.kind);
            text.push_name(&wire.text);
            text
        }
    }
}

fn describe_act(act: &Act, wire: &v1::Event) -> Text {
    // Make a title from the kind: `SOME_KIND` becomes `Some kind`.
    let words = act.kind.replace('_', " ");
    let (first, rest) = words.split_at_checked(1).unwrap_or_default();
    let title = format!("{first}{}", rest.to_lowercase());
    // The usual heading would read as if the whole platform were down.
    if act.kind.starts_with("UPSTREAM_") || act.kind == "LEDGER_OUTAGE" {
        let mut text = Text::default();
        text.push_title(&title).push_words(": ").push_name(&act.what);
        return text;
    }
    let mut text = heading(&title, wire);
    text.push_words("By ").push_name(act.actor.as_str()).push_words(": ").push_name(&act.what);
    text
}

/// The first line: what happened, to which limit, and whose it is.
fn heading(title: &str, event: &v1::Event) -> Text {
    let mut text = Text::default();
    text.push_title(title).push_words(": ");
    if let Some(limit) = &event.limit {
        text.push_name(limit).push_words(" of ");
    }
    fn name_if_set<'a>((what, name): (&'a str, &'a Option<String>)) -> Option<(&'a str, &'a str)> {
        Some((what, name.as_deref()?))
    }
    let owner_names = [("tenant", &event.tenant), ("user", &event.user)].into_iter().filter_map(name_if_set);
    let labels = event.labels.iter().map(|label| (label.name.as_str(), label.value.as_str()));
    let request_names = [("route", &event.route), ("model", &event.model), ("region", &event.region)];
    let mut comma = "";
    if event.tenant.is_none() && event.labels.is_empty() {
        text.push_words("the whole platform");
        comma = ", ";
    }
    for (what, name) in owner_names.chain(labels).chain(request_names.into_iter().filter_map(name_if_set)) {
        text.push_words(comma).push_words(what).push_words(" ").push_name(name);
        comma = ", ";
    }
    text.push_words("\n");
    text
}

/// `80.00 EUR of 100.00 EUR. At this pace it runs out on 21 December. It resets on 1 January.`
fn progress_text(
    wording: &Wording,
    progress: &Progress,
    epoch_start_ms: Option<u64>,
    zone: &TimeZone,
) -> String {
    let shown = |number| format_amount(wording, progress.unit, number, progress.currency.as_deref());
    let mut text = format!("{} of {}.", shown(progress.used), shown(progress.allowed));
    let is_short = |(start_ms, end_ms): (u64, u64)| end_ms.saturating_sub(start_ms) <= SHORT_EPOCH_MS;
    let date_format = if epoch_start_ms.zip(progress.epoch_end_ms).is_some_and(is_short) {
        "%-d %B at %H:%M %Z"
    } else {
        "%-d %B"
    };
    let dates = [("At this pace it runs out", progress.runs_out_ms), ("It resets", progress.epoch_end_ms)];
    for (what, at_ms) in dates {
        if let Some(at) = at_ms.and_then(|at_ms| Timestamp::from_millisecond(i64::try_from(at_ms).ok()?).ok())
        {
            text += &format!(" {what} on {}.", at.to_zoned_datetime(zone.clone()).strftime(date_format));
        }
    }
    text
}

fn format_amounts(wording: &Wording, amounts: &Amounts, currency: Option<&str>) -> String {
    amounts
        .iter()
        .map(|(unit, number)| format_amount(wording, unit, number, currency))
        .collect::<Vec<_>>()
        .join(", ")
}

/// `50 000 tokens`, `1 250.50 EUR`. Money is cut to hundredths, unless it is less than 1.
fn format_amount(wording: &Wording, unit: Unit, number: u64, currency: Option<&str>) -> String {
    let (Unit::Micros, Some(currency)) = (unit, currency) else {
        return format!("{} {}", grouped_wide(number.into()), wording.name_unit(unit));
    };
    let text = short_decimal(if number < MICROS_IN_ONE { number } else { number - number % 10_000 });
    let decimals = text.trim_start_matches(|digit| digit != '.');
    format!("{}{decimals} {currency}", grouped_wide((number / MICROS_IN_ONE).into()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn money_is_money() {
        let shown = [0, 1_200, 999_999, 1_250_509_999]
            .map(|number| format_amount(&Wording::USUAL, Unit::Micros, number, Some("EUR")));
        assert_eq!(shown, ["0.00 EUR", "0.0012 EUR", "0.999999 EUR", "1 250.50 EUR"]);
        assert_eq!(format_amount(&Wording::USUAL, Unit::Tokens, 1_050_000, Some("EUR")), "1 050 000 tokens");
        let mut named = Wording::USUAL;
        named.unit_name = Some("credits".into());
        assert_eq!(format_amount(&named, Unit::Tokens, 80, None), "80 credits");
    }

    #[test]
    fn dates_are_those_of_the_limits_zone() {
        let ms = |text: &str| u64::try_from(text.parse::<Timestamp>().unwrap().as_millisecond()).ok();
        let progress = Progress {
            unit: Unit::Tokens,
            currency: None,
            used: 8,
            allowed: 10,
            epoch_end_ms: ms("2026-12-31T15:00:00Z"),
            runs_out_ms: ms("2026-12-20T16:30:00Z"),
        };
        let tokyo = TimeZone::get("Asia/Tokyo").unwrap();
        assert_eq!(
            progress_text(&Wording::USUAL, &progress, ms("2026-11-30T15:00:00Z"), &tokyo),
            "8 tokens of 10 tokens. At this pace it runs out on 21 December. It resets on 1 January."
        );
        let of_a_day = Progress { runs_out_ms: None, ..progress };
        assert_eq!(
            progress_text(&Wording::USUAL, &of_a_day, ms("2026-12-30T15:00:00Z"), &tokyo),
            "8 tokens of 10 tokens. It resets on 1 January at 00:00 JST."
        );
    }
}
