//! The built-in plan with which `holdfast up` and `holdfast plan init` begin.

use holdfast_client::{CallError, Client, v1};
use holdfast_ledger::rules::MAKERS_GUESSES;

use crate::prices::marks::{read_marks, write_marks};

pub const PLAN: &str = include_str!("../../../../plans/up.yaml");

/// Publishes it in a form that the active rules version accepts. `finish` makes the last change to its text.
pub async fn publish(
    client: &Client,
    expected_generation: Option<u64>,
    actor: &str,
    finish: impl Fn(&str) -> String,
) -> Result<v1::PublishResponse, CallError> {
    let published = client.publish_plan(&finish(PLAN), expected_generation, false, actor).await;
    // The previous release may have founded the cluster. A new cluster has its rules version only after its first
    // command, so it cannot be asked in advance.
    if published.is_err()
        && let Ok(active) = client.rules_in_force().await
        && active < MAKERS_GUESSES
    {
        return client.publish_plan(&finish(&downgrade_plan()), expected_generation, false, actor).await;
    }
    published
}

/// The first plan without the keys that the previous release does not know.
fn downgrade_plan() -> String {
    // `from` is the last key of its line.
    let without_dates = |line: &str| {
        line.split_once(", from: {").map_or(format!("{line}\n"), |(price, _)| format!("{price} }}\n"))
    };
    let text = String::from_iter(PLAN.lines().map(without_dates)).replace("    only: makers\n", "");
    write_marks(&text, &read_marks(PLAN))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_ledger::plan::Price;

    use super::*;

    #[test]
    fn the_first_plan_has_the_same_prices_under_earlier_rules() {
        let plan = holdfast_ledger::Plan::parse(PLAN).unwrap();
        let earlier = holdfast_ledger::Plan::parse(&downgrade_plan()).unwrap();
        let present = |price: &Price| Price { later: Default::default(), ..price.clone() };
        let [models, earlier_models] =
            [&plan, &earlier].map(|plan| plan.prices.as_ref().unwrap().models.values());
        assert!(models.map(|price| present(price)).eq(earlier_models.map(|price| present(price))));
        assert_eq!(plan.needs.0.unwrap().rules_version, MAKERS_GUESSES);
        assert!(earlier.needs.0.unwrap().rules_version < MAKERS_GUESSES);
    }
}
