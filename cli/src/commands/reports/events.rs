//! `holdfast events`: the events of the cluster, in order of their sequence numbers.

use holdfast_proto::json;
use holdfast_proto::v1;

use crate::calls;
use crate::commands::labels::{LabelArgs, has_all};
use crate::commands::money;
use crate::failure::Outcome;
use crate::settings::Settings;
use crate::show::{Money, instant, join_with_space, labels_text, name, one_line};

/// Options of `events`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("labels", |arg| arg.help("Only events with this label, for example key=ci; may be repeated")))]
pub struct Args {
    /// Start at this sequence number [default: the oldest event that is kept]
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    from: u64,
    /// With --follow: only events from now on
    #[arg(long, requires = "follow", conflicts_with = "from")]
    new: bool,
    /// Keep running and show new events as they happen
    #[arg(long)]
    follow: bool,
    /// Only events of this tenant
    #[arg(long)]
    tenant: Option<String>,
    #[command(flatten)]
    labels: LabelArgs,
}

/// Shows one event per line; with `--json` one document per line.
pub async fn run(settings: &Settings, args: Args) -> Outcome {
    let labels = args.labels.to_wire()?;
    let client = calls::client(settings)?;
    let tenant = args.tenant.as_deref();
    let mut events = if args.new {
        client.new_events(tenant).await.map_err(|error| calls::failure("events", error))?
    } else {
        client.events(args.from, args.follow, tenant)
    };
    let mut money = None;
    loop {
        match events.next().await.map_err(|error| calls::failure("events", error))? {
            None => return Ok(()),
            Some(found) => {
                if found.iter().any(|event| event.kind == "PLAN_PUBLISHED") {
                    // The plan may have another currency.
                    money = None;
                }
                if money.is_none() && found.iter().any(|event| super::has_money(&event.kind, &event.text)) {
                    money = Some(money::load_table_format(settings, &client, true).await);
                }
                for event in found.iter().filter(|event| has_all(&event.labels, &labels)) {
                    let shown = || line(event, money.as_ref().unwrap_or(&Money::default()));
                    if !settings.output.show_one(&json::Event::of(event), shown)? {
                        return Ok(());
                    }
                }
            }
        }
    }
}

/// Columns have fixed widths, since a line is printed before later ones are known.
fn line(event: &v1::Event, money: &Money) -> String {
    let v1::Event { sequence, kind, text, limit, .. } = event;
    let text = one_line(
        &limit
            .as_ref()
            .map_or_else(|| money.rewrite_text(text), |limit| money.rewrite_event_text(limit, text)),
    );
    let about = [limit, &event.tenant, &event.user].into_iter().flatten();
    let about = about.map(|text| name(text)).collect::<Vec<_>>().join(" ");
    let about = join_with_space(&about, &labels_text(&event.labels));
    format!("{sequence:>8}  {:<24}  {kind:<18}  {about:<28}  {text}\n", instant(event.at_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_begin_in_one_column() {
        let event = |at_ms, kind: &str, limit: Option<&str>, tenant: Option<&str>| v1::Event {
            at_ms,
            kind: kind.into(),
            limit: limit.map(str::to_owned),
            tenant: tenant.map(str::to_owned),
            text: "detail".into(),
            ..Default::default()
        };
        for event in [
            event(1_000, "CROSSED", Some("tenant-tokens-month"), Some("acme")),
            event(1_001, "CREDENTIAL_REMOVED", None, Some("acme")),
            event(1_001, "PLAN_PUBLISHED", None, None),
        ] {
            let line = line(&event, &Money::default());
            assert_eq!(line.find("detail"), Some(86), "{line}");
        }
    }
}
