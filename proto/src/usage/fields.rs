//! Names the fields of a stored row of the usage record, so that a reader can ask for only those that it needs.

use crate::field_writer::Nesting;

/// The numbers of the fields of a `UsageRow`.
#[expect(missing_docs, reason = "record.proto describes them")]
pub mod field {
    pub const KIND: u32 = 1;
    pub const TENANT: u32 = 2;
    pub const USER: u32 = 3;
    pub const LABELS: u32 = 4;
    pub const ROUTE: u32 = 5;
    pub const MODEL: u32 = 6;
    pub const REGION: u32 = 7;
    pub const CURRENCY: u32 = 8;
    pub const SHADOW: u32 = 9;
    pub const USED: u32 = 10;
    pub const RETURNED: u32 = 11;
    pub const DETAILS: u32 = 12;
    pub const LEGS: u32 = 13;
    pub const RECEIPT: u32 = 14;
    pub const AT_MS: u32 = 15;
    pub const NUMBER: u32 = 16;
    pub const RECORD: u32 = 17;
    pub const REVISION: u32 = 18;
    pub const ID: u32 = 19;
    pub const STARTED_AT_MS: u32 = 20;
    pub const ENDED_AT_MS: u32 = 21;
    pub const GENERATION: u32 = 22;
    pub const GATEWAY: u32 = 23;
    pub const SHARD: u32 = 24;
    pub const ACTOR: u32 = 25;
    pub const LIMIT: u32 = 26;
    pub const REASON: u32 = 27;
    pub const REFUSED: u32 = 28;
    pub const DISPUTED: u32 = 29;
    pub const EVENT: u32 = 30;
    pub const STATEMENT: u32 = 31;
    pub const REVERSAL: u32 = 32;
    pub const TIER: u32 = 33;
}

/// The numbers of the fields of its `UsageDetails`.
#[expect(missing_docs, reason = "record.proto describes them")]
pub mod detail {
    pub const GATEWAY: u32 = 1;
    pub const MODEL: u32 = 2;
    pub const UPSTREAM: u32 = 3;
    pub const STATUS: u32 = 4;
    pub const TOKENS: u32 = 5;
    pub const FEES: u32 = 6;
    pub const FACTORS: u32 = 7;
    pub const PRICE_GENERATION: u32 = 8;
    pub const PROVIDER_ID: u32 = 9;
    pub const TRACE_ID: u32 = 10;
    pub const FREE_ATTEMPTS: u32 = 30;
    pub const ASKED_MODEL: u32 = 31;
    pub const ATTEMPTS: u32 = 32;
    pub const MARKS: u32 = 33;
    pub const WAITED_MS: u32 = 34;
    pub const WAITED_FOR: u32 = 35;
}

pub(super) const DETAILS_NESTING: Nesting = Nesting(&[
    (detail::TOKENS, Nesting::FLAT),
    (detail::FEES, Nesting::FLAT),
    (detail::FACTORS, Nesting::FLAT),
    (detail::ATTEMPTS, Nesting::FLAT),
]);

/// The messages in a row whose single fields a reader may need.
pub const ROW_NESTING: Nesting = Nesting(&[
    (field::USED, Nesting::AMOUNTS),
    (field::RETURNED, Nesting::AMOUNTS),
    (field::DETAILS, DETAILS_NESTING),
]);

/// Some fields of a row and of its details.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FieldSet {
    /// A bit for each field number. All numbers from 63 on share the last bit.
    row: u64,
    details: u64,
}

const fn bit(field: u32) -> u64 {
    if field < 63 { 1 << field } else { 1 << 63 }
}

const fn bits(fields: &[u32]) -> u64 {
    match fields {
        [] => 0,
        [first, rest @ ..] => bit(*first) | bits(rest),
    }
}

impl FieldSet {
    /// The whole row.
    pub const ALL: FieldSet = FieldSet { row: u64::MAX, details: u64::MAX };
    /// The row without its legs and its receipt.
    pub const BRIEF: FieldSet = FieldSet { row: !bits(&[field::LEGS, field::RECEIPT]), details: u64::MAX };

    /// These fields of the row.
    pub const fn of(fields: &[u32]) -> FieldSet {
        FieldSet { row: bits(fields), details: 0 }
    }

    /// These fields of the details.
    pub const fn of_details(fields: &[u32]) -> FieldSet {
        FieldSet { row: bit(field::DETAILS), details: bits(fields) }
    }

    /// The fields of both sets.
    #[must_use]
    pub const fn and(self, other: FieldSet) -> FieldSet {
        FieldSet { row: self.row | other.row, details: self.details | other.details }
    }

    /// Whether it has this field of the row, or a part of it.
    pub fn has(self, field: u32) -> bool {
        self.row & bit(field) != 0
    }

    /// Whether it has this field of the details.
    pub fn has_detail(self, field: u32) -> bool {
        self.details & bit(field) != 0
    }
}

impl FromIterator<FieldSet> for FieldSet {
    fn from_iter<I: IntoIterator<Item = FieldSet>>(sets: I) -> FieldSet {
        sets.into_iter().fold(FieldSet::default(), FieldSet::and)
    }
}
