//! The table of mutants, and a check that each one has a switch in the patch.

use std::collections::BTreeSet;

/// A deliberate bug in the ledger or the client.
pub struct Mutant {
    /// Its name.
    pub name: &'static str,
    /// What it breaks.
    pub breaks: &'static str,
}

const fn mutant(name: &'static str, breaks: &'static str) -> Mutant {
    Mutant { name, breaks }
}

/// All mutants.
pub const MUTANTS: &[Mutant] = &[
    mutant("skip-user-level", "limits of the user level are not checked"),
    mutant("users-share", "all users of a tenant have one balance"),
    mutant("models-share", "all models have one balance, although the limit is keyed by the model"),
    mutant("no-model-matches", "a request without a model fits every `match` of models"),
    mutant("all-models-freeze", "a breach on the limit of one model freezes all models"),
    mutant("money-is-not-spent", "a settlement names its cost in the receipt, and books none"),
    mutant("runs-share", "all runs of a tenant have one balance"),
    mutant("moves-are-not-seen", "a request that came before stays in the group that its tenant has left"),
    mutant("widest-amount-counts", "of several amounts for a lineage, the widest one counts"),
    mutant("values-end-in-use", "`idle` counts from the first use of a value, not from the last"),
    mutant("callers-narrow-freezes", "a breach freezes only one run, so its caller goes on with another"),
    mutant("settle-twice", "a repeated settlement returns the unused units to a bucket again"),
    mutant("settle-any-content", "a second settlement with other content is accepted as a repetition"),
    mutant("overrun-is-free", "usage beyond the hold is not booked"),
    mutant("less-for-at-most", "`<` instead of `<=`: the last unit is never admitted"),
    mutant("ladder-one-percent-late", "tiers begin one percent too late"),
    mutant("wait-without-debt", "the wait for a bucket ignores that debt is repaid first"),
    mutant("debt-elsewhere-is-ignored", "the ledger ignores debt in units that the request lacks"),
    mutant("debt-dies-with-its-epoch", "debt always ends with its epoch"),
    mutant("refill-before-repaying", "a bucket in debt refills before the debt is repaid"),
    mutant("fractions-are-lost", "a refill drops the remainder of its division"),
    mutant("all-goes-over", "all unused units are carried over into the next epoch"),
    mutant("publish-starts-afresh", "a changed rule starts a new epoch, so earlier usage is forgotten"),
    mutant("refunds-stay-behind", "units that return to a closed account do not reach its successor"),
    mutant("expiry-keeps-the-units", "an expired hold does not return its units"),
    mutant("unknown-is-unused", "an operation without a settlement counts as unused after its deadline"),
    mutant("start-after-the-hold", "a reservation can be started after its hold has expired"),
    mutant("start-binds-anybody", "a second operation can start a reservation that runs already"),
    mutant("release-what-runs", "a started reservation can be released"),
    mutant("release-once-only", "a repeated release is refused"),
    mutant("renew-shortens", "a renewal can shorten the hold or the deadline"),
    mutant("no-tombstone", "a release of an unknown id leaves no tombstone"),
    mutant("any-request-under-an-id", "another request with a known id gets the receipt of the first one"),
    mutant("old-ids-are-new", "an id below the oldest accepted time is accepted as new"),
    mutant("ids-from-any-future", "the time of an id may be any time in the future"),
    mutant("no-freeze", "a breach freezes nobody"),
    mutant("slots-are-spent", "slots do not return after use"),
    mutant("clock-goes-back", "the book's clock goes back if the leader's clock is behind"),
    mutant("restore-without-timers", "holds that were restored from a snapshot never expire"),
    mutant("restore-thaws", "freezes are lost when a snapshot is restored"),
    mutant("minimum-gives-all", "a reserve with a minimum always gets the full amount"),
    mutant("estimate-is-nothing", "in an estimated settlement, units without a report count as unused"),
    mutant("corrected-twice", "an estimate can be corrected more than once"),
    mutant("adjusted-twice", "a repeated adjustment is booked again"),
    mutant("reversed-twice", "a second reversal takes back the whole booking again"),
    mutant("resolve-what-runs", "an operator can resolve an operation whose usage is not unknown"),
    mutant("freeze-by-word-only", "an operator's freeze is confirmed but not stored"),
    mutant("grants-outlive-their-epoch", "an operator's grant is repeated in every epoch"),
    mutant("roll-back-to-nothing", "a roll-back is confirmed but changes nothing"),
    mutant(
        "keys-are-not-looked-up",
        "idempotency keys are ignored: a repeated request makes a second reservation",
    ),
    mutant(
        "any-request-under-a-key",
        "another request with a known idempotency key gets the reservation of the first one",
    ),
    mutant(
        "keys-of-all-tenants",
        "a tenant gets the reservation of another tenant with the same idempotency key",
    ),
    mutant("restore-without-keys", "idempotency keys are lost when a snapshot is restored"),
    mutant(
        "forgets-too-early",
        "an ended reservation is forgotten when its id is too old, even if it has just ended",
    ),
    mutant("boosts-never-end", "a boost does not end"),
    mutant("boosts-of-one-epoch", "a boost ends with the accounting epoch that it began in"),
    mutant("set-used-adds", "an operator's new value of the usage is added to the old one"),
    mutant("wait-past-a-grant", "a wait ignores that a boost or a grant may end before the request fits"),
    mutant("wait-of-twice-as-long", "a refusal gives a longer wait than necessary"),
    mutant("last-limit-is-named", "if several limits refuse, the answer names the last one"),
    mutant("shadow-freezes", "a breach in the shadow lane freezes its subject"),
    mutant(
        "shadow-degrades",
        "a request in the shadow lane gets the tier of that lane, so the gateway degrades it",
    ),
    mutant(
        "lanes-share-balances",
        "reservations of the shadow lane are held on balances of the enforced lane",
    ),
    mutant("alerts-repeat", "every booking past a threshold creates an alert, not only the first one"),
    mutant("repaid-in-silence", "there is no event when a debt is repaid"),
    mutant("time-tells-nobody", "events that time causes are delayed until the next request"),
    mutant("events-share-numbers", "two events of one command have the same number"),
    mutant("callers-end-anything", "a caller can change a reservation that a gateway runs"),
    mutant(
        "callers-release-anything",
        "a caller can release a reservation that a gateway has not started yet",
    ),
    mutant("gateways-leave-no-mark", "a reservation of a gateway is stored like that of a caller"),
    mutant("excess-is-booked", "shared limits book the excess of a breach as usage"),
    mutant("many-small-are-believed", "shared limits book any number of reports just under `execution_max`"),
    mutant("reported-twice", "a report that comes again under its id is booked again"),
    mutant("reported-twice-by-key", "a report that comes again under its key is booked again"),
    mutant("no-shares", "one tenant can fill a ceiling of the book"),
    mutant("unknown-is-never-settled", "`settle_unknown_after` has no effect"),
    mutant("shards-are-minted", "a shard gets capacity that was not taken from a limit"),
    mutant("any-start-has-shards", "an earlier process of a gateway still gets shards"),
    mutant("any-journal-closes", "a gateway can close a shard with a journal from before the last extension"),
    mutant("unknown-shards-come-back", "unknown usage of a shard counts as unused"),
    mutant("shards-close-twice", "a repeated close returns the unused units again"),
    mutant("operators-need-not-wait", "an operator can close a shard that a gateway may still use"),
    mutant("shards-never-end", "client: a shard is used after it has expired"),
    mutant("ids-are-not-closed", "client: a refusal is reported while an earlier attempt has no answer"),
    mutant("first-come-first-served", "client: slots are given in the order of arrival, not by weight"),
    mutant("weights-are-ignored", "client: every tenant has the same weight"),
    mutant(
        "released-as-asked",
        "client: a reservation that an idempotency key found is released under the new id",
    ),
    mutant("lost-is-undone", "client: an attempt without an answer counts as one without effect"),
    mutant("resumed-as-new", "client: a resumed call forgets that earlier attempts may still take effect"),
    mutant("reconciled-at-once", "client: an end counts as confirmed although the ledger did not answer"),
    mutant(
        "unknown-ids-stay-open",
        "client: an operation leaves the journal while its reserve may still come",
    ),
    mutant("ends-are-given-up", "client: a settlement is not repeated if the ledger does not answer in time"),
];

/// The patch that adds the switches to a copy of the sources.
const PATCH: &str = include_str!("../../mutants.patch");

/// Names that are in the table or in the patch, but not in both.
pub fn unmatched() -> Vec<String> {
    let added = PATCH.lines().filter(|line| line.starts_with('+'));
    let switches: BTreeSet<&str> = added
        .flat_map(|line| line.split("mutants::on(\"").skip(1))
        .filter_map(|rest| rest.split('"').next())
        .collect();
    let names = MUTANTS.iter().map(|mutant| mutant.name).collect();
    switches.symmetric_difference(&names).map(|name| (*name).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mutant_has_a_switch() {
        assert_eq!(unmatched(), Vec::<String>::new());
    }
}
