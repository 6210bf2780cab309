//! Formats subjects of limits, with their labels and amounts.

use holdfast_ledger::plan::{Level, Limit, Override};
pub use holdfast_proto::json::override_in;
use holdfast_proto::v1;

use super::Money;
use super::words::{level, name};

/// `key=ci run="nightly build"`.
pub fn labels_text(labels: &[v1::Label]) -> String {
    keys_text([], labels)
}

/// Names, then labels.
pub fn keys_text<const N: usize>(names: [&Option<String>; N], labels: &[v1::Label]) -> String {
    let names = names.into_iter().flatten().map(|key| name(key));
    let labels = labels.iter().map(|label| format!("{}={}", label.name, name(&label.value)));
    names.chain(labels).collect::<Vec<_>>().join(" ")
}

/// A text and more of it after a space. Either may be empty.
pub fn join_with_space(first: &str, second: &str) -> String {
    let space = if first.is_empty() || second.is_empty() { "" } else { " " };
    [first, space, second].concat()
}

/// A limit with the route, model, region and labels that it is keyed by: `run-cap [run=r1]`.
pub fn limit_text(subject: &v1::LimitSubject) -> String {
    match keys_text([&subject.route, &subject.model, &subject.region], &subject.labels) {
        none if none.is_empty() => subject.limit.clone(),
        keys => format!("{} [{keys}]", subject.limit),
    }
}

/// Whose balance it is: `web/ada model=large run=r1`, `department=research`, `everybody`.
pub fn owner_text(subject: &v1::LimitSubject) -> String {
    let v1::LimitSubject { limit: _, tenant, user, route, model, region, labels } = subject;
    let who = [tenant, user].into_iter().flatten().map(|part| name(part)).collect::<Vec<_>>().join("/");
    let keys = [("route", route), ("model", model), ("region", region)].into_iter();
    let keys = keys.filter_map(|(key, value)| Some(format!("{key}={}", name(value.as_ref()?))));
    match join_with_space(&keys.fold(who, |text, key| join_with_space(&text, &key)), &labels_text(labels)) {
        none if none.is_empty() => "everybody".to_owned(),
        text => text,
    }
}

/// The level of a limit for people: `global`, `group`, `tenant`, `user`, or the labels below the tenant, such as `run`.
pub fn level_of_limit(limit: &Limit) -> String {
    level_text(limit.scope.level, limit.labels.iter().map(String::as_str))
}

/// As [`level_of_limit`]. On the wire, a group is of the global level and all below a tenant is of the user level.
pub fn level_of_balance(balance: &v1::QuotaLine) -> String {
    let owner = match () {
        () if balance.labels.is_empty() => return level(balance.level),
        () if balance.level() == v1::Level::Global => Level::Global,
        () if balance.user.is_some() => Level::User,
        () => Level::Tenant,
    };
    level_text(owner, balance.labels.iter().map(|label| label.name.as_str()))
}

fn level_text<'a>(owner: Level, labels: impl Iterator<Item = &'a str>) -> String {
    let labels = labels.collect::<Vec<_>>().join("+");
    match owner {
        _ if labels.is_empty() => owner.as_str().to_owned(),
        Level::Global => "group".to_owned(),
        Level::Tenant => labels,
        Level::User => format!("user+{labels}"),
    }
}

/// An amount of a limit: `50 USD`, `10 (burst 40)`, `unlimited`.
pub fn override_text(limit: &str, amount: Override, money: &Money) -> String {
    let shown = |amount| money.format_limit_amount(limit, amount);
    match amount {
        Override::Amount { amount, burst: Some(burst) } => {
            format!("{} (burst {})", shown(amount), shown(burst))
        }
        Override::Amount { amount, burst: None } => shown(amount),
        Override::Unlimited => "unlimited".to_owned(),
    }
}
