//! A member's usage record at the end of a run, reduced to what the checker needs. A long run has too many rows to keep them whole.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use holdfast_proto::convert::labels::subject_flags;
use holdfast_proto::v1::{self, UsageKind};
use prost::Message;

/// The units that are used up.
pub const UNITS: [v1::Unit; 3] = [v1::Unit::Requests, v1::Unit::Tokens, v1::Unit::Micros];

/// What a member has of the record, after it has had the time to copy what it lacked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeRecord {
    /// The node.
    pub node: u64,
    /// The number of the last row that it must have.
    pub last: u64,
    /// The rows that it gave, in that order.
    pub rows: Vec<RowFacts>,
    /// Errors of the reads, and what the node's own check has found.
    pub problems: Vec<String>,
}

/// One row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowFacts {
    /// Its number.
    pub number: u64,
    /// Its kind.
    pub kind: UsageKind,
    /// The revision that booked it.
    pub revision: u64,
    /// The id of its reservation, run or shard.
    pub id: String,
    /// The id of its shard.
    pub shard: String,
    /// The tenant.
    pub tenant: String,
    /// The user.
    pub user: String,
    /// What it adds to the usage, for each of [`UNITS`].
    pub amounts: [i128; 3],
    /// What is disputed instead, for each of [`UNITS`].
    pub disputed: [i128; 3],
    /// What it adds to the usage of accounts.
    pub legs: Vec<AccountUsage>,
    /// The usage in the statement of an account.
    pub statement: Option<AccountUsage>,
    /// The hash of the whole row.
    pub hash: u64,
}

/// An amount of usage on one account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountUsage {
    /// See [`account_name`].
    pub account: String,
    /// Whether it is an account of a whole tenant.
    pub is_of_tenant: bool,
    /// Its unit.
    pub unit: v1::Unit,
    /// The usage, including the amounts that went to shards and did not return.
    pub amount: i128,
}

/// Names an account of a total.
pub fn account_name(
    subject: &v1::LimitSubject,
    shadow: bool,
    epoch_start_ms: u64,
    generation: u64,
) -> String {
    let lane = if shadow { ", shadow" } else { "" };
    let limit = &subject.limit;
    let flags = subject_flags(subject);
    format!("{limit} {} (epoch {epoch_start_ms}, generation {generation}{lane})", flags.trim())
}

impl RowFacts {
    /// The facts of a row with its legs.
    pub fn of(mut row: v1::UsageRow) -> RowFacts {
        let usage = |subject: &Option<v1::LimitSubject>, epoch_start_ms, generation, unit, amount| {
            let subject = subject.clone().unwrap_or_default();
            let account = account_name(&subject, row.shadow, epoch_start_ms, generation);
            AccountUsage {
                account,
                is_of_tenant: subject.tenant.is_some() && subject.user.is_none(),
                unit,
                amount,
            }
        };
        let legs = row.legs.iter().map(|leg| {
            let [used, returned, to_shard, from_shard] =
                [leg.used, leg.returned, leg.to_shard, leg.from_shard].map(i128::from);
            let amount = used - returned + to_shard - from_shard;
            usage(&leg.subject, leg.epoch_start_ms, leg.generation, leg.unit(), amount)
        });
        let legs = legs.collect();
        let statement = row.statement.as_ref().map(|statement| {
            let column =
                |name: &str| statement.columns.get(name).and_then(|sum| sum.parse().ok()).unwrap_or(0i128);
            let amount = column("spent") - column("corrected") + column("to_shards") - column("shards_back");
            let epoch_start_ms = statement.epoch_start_ms.unwrap_or(0);
            usage(&statement.subject, epoch_start_ms, statement.generation, statement.unit(), amount)
        });
        let hash = hash_row(&mut row);
        RowFacts {
            number: row.number,
            kind: row.kind(),
            revision: row.revision,
            amounts: UNITS.map(|unit| sum_unit(&row.used, unit) - sum_unit(&row.returned, unit)),
            disputed: UNITS.map(|unit| sum_unit(&row.disputed, unit)),
            id: row.id,
            shard: row.shard,
            tenant: row.tenant,
            user: row.user,
            legs,
            statement,
            hash,
        }
    }
}

/// Hashes the whole row. This removes the columns from its statement.
fn hash_row(row: &mut v1::UsageRow) -> u64 {
    // A map has no fixed order in the bytes.
    let columns: BTreeMap<String, String> =
        row.statement.iter_mut().flat_map(|statement| std::mem::take(&mut statement.columns)).collect();
    let mut hasher = DefaultHasher::new();
    (row.encode_to_vec(), columns).hash(&mut hasher);
    hasher.finish()
}

fn sum_unit(amounts: &Option<v1::Amounts>, unit: v1::Unit) -> i128 {
    let all = amounts.iter().flat_map(|all| &all.amounts);
    all.filter(|one| one.unit() == unit).map(|one| i128::from(one.amount)).sum()
}
