//! The words of scripts for labels. `with=run:r1,cost-centre:cc-100` are the labels that a command names, and `of=key:k1` those of
//! its credential.

use std::sync::Arc;

use holdfast_ledger::command::{SetCredential, SetKey};
use holdfast_ledger::credential::KeyOptions;
use holdfast_ledger::labels::{
    AmountSource, AmountVersion, Explanation, HiddenChanges, LineageId, SetAmount, SetTenantLabels,
};
use holdfast_ledger::plan::Override;
use holdfast_ledger::record::{Lane, LineageKey};
use holdfast_ledger::{Command, Labels, SentLabels};

use super::script::Words;
use super::show;

fn pairs<'a>(words: &'a Words, option: &str) -> impl Iterator<Item = (&'a str, &'a str)> {
    words
        .option(option)
        .into_iter()
        .flat_map(|list| list.split(','))
        .map(|pair| pair.split_once(':').unwrap())
}

pub fn named(words: &Words) -> Labels {
    Labels::new(pairs(words, "with")).unwrap()
}

pub fn sent(words: &Words) -> SentLabels {
    SentLabels { named: named(words), of_credential: Labels::new(pairs(words, "of")).unwrap() }
}

/// The limit, with `tenant=`, `user=`, `route=`, `model=`, `region=` and `lane=`.
pub fn key(limit: &str, words: &Words) -> LineageKey {
    LineageKey {
        limit: limit.parse().unwrap(),
        tenant: words.option("tenant").map(|name| name.parse().unwrap()),
        user: words.option("user").map(|name| name.parse().unwrap()),
        route: words.option("route").map(|name| name.parse().unwrap()),
        model: words.option("model").map(|name| name.parse().unwrap()),
        region: words.option("region").map(|name| name.parse().unwrap()),
        lane: if words.option("lane") == Some("shadow") { Lane::Shadow } else { Lane::Enforced },
    }
}

fn read_amount(text: &str) -> Option<Override> {
    match text {
        "none" => None,
        "unlimited" => Some(Override::Unlimited),
        amount => Some(Override::Amount { amount: amount.replace('_', "").parse().unwrap(), burst: None }),
    }
}

/// `amount LIMIT 50|unlimited|none tenant=acme with=…` and `labels TENANT with=… unset=NAME`.
pub fn command(words: &Words) -> Option<Command> {
    let actor = "ops".parse().unwrap();
    match words.verb.as_str() {
        "amount" => {
            let subject = Arc::new(LineageId::new(&key(&words.plain[0], words), &named(words)));
            Some(Command::SetAmount(SetAmount { subject, amount: read_amount(&words.plain[1]), actor }))
        }
        "labels" => {
            let (tenant, unset) = (words.plain[0].parse().unwrap(), words.option("unset").map(str::to_owned));
            let set =
                SetTenantLabels { tenant, set: named(words), unset: unset.into_iter().collect(), actor };
            Some(Command::SetTenantLabels(Box::new(set)))
        }
        _ => None,
    }
}

/// A credential with `forward_only=`, `names_users=`, `labels=project:atlas` or `amounts=LIMIT:50`, if it has one of them.
pub fn credential(set: SetCredential, words: &Words) -> Command {
    let options = KeyOptions {
        forward_only: words.option("forward_only").is_some(),
        names_users: words.option("names_users").is_some(),
        labels: Labels::new(pairs(words, "labels")).unwrap(),
        makes_keys: words.option("makes_keys").map(str::to_owned),
        parent: None,
    };
    let key = SetKey { set, options, amounts: key_amounts(words) };
    if key.options == KeyOptions::default() && key.amounts.is_empty() {
        Command::SetCredential(key.set)
    } else {
        Command::SetKey(Box::new(key))
    }
}

/// `amounts=LIMIT:50`
pub fn key_amounts(words: &Words) -> Vec<(holdfast_ledger::ids::LimitId, Override)> {
    pairs(words, "amounts")
        .map(|(limit, amount)| (limit.parse().unwrap(), read_amount(amount).unwrap()))
        .collect()
}

/// Labels after other words.
pub fn shown(labels: &Labels) -> String {
    if labels.is_empty() { String::new() } else { format!(" [{labels}]") }
}

fn amount_text(amount: Option<Override>) -> String {
    match amount {
        None => "none".to_owned(),
        Some(Override::Unlimited) => "unlimited".to_owned(),
        Some(Override::Amount { amount, .. }) => amount.to_string(),
    }
}

pub fn amount(version: &AmountVersion) -> String {
    format!("{}: {}, generation {}", version.subject, amount_text(version.amount), version.generation)
}

pub fn explanation(found: &Explanation) -> Vec<String> {
    let decision =
        found.decision.as_ref().map_or_else(show::refusal, |tier| format!("admitted {}", tier.as_str()));
    let limits = found.limits.iter().map(|limit| {
        let source = match &limit.source {
            AmountSource::Set(version) => format!("the amount of {}", version.subject),
            other => format!("{other:?}"),
        };
        let refuses = limit.refuses.map_or(String::new(), |reason| format!(", refuses: {}", reason.as_str()));
        let (left, of) = (limit.line.remaining, limit.line.limit_amount);
        format!("  {}: {left:?} of {of:?} left, from {source}{refuses}", limit.lineage)
    });
    let skipped = found.skipped.iter().map(|(limit, why)| format!("  not {limit}: {why}"));
    [format!("{decision}{}", shown(&found.labels))].into_iter().chain(limits).chain(skipped).collect()
}

pub fn hidden(found: &HiddenChanges) -> Vec<String> {
    let amounts = found.amounts.iter().map(|change| {
        let [before, after, stays] =
            [change.before, Some(change.after), Some(change.in_force)].map(amount_text);
        let by = if change.by_record { "its record" } else { "its amount" };
        format!("{}: {before} -> {after}, but {by} keeps {stays}", change.subject)
    });
    let labels = found.labels.iter().map(|change| {
        format!("{} {}: -> {:?}, but stays {}", change.tenant, change.label, change.after, change.in_force)
    });
    let lines: Vec<String> = amounts.chain(labels).collect();
    if lines.is_empty() { vec!["none".to_owned()] } else { lines }
}
