//! Sums over everything that a member gives out: answers, effects, digests, snapshots.

use std::fmt::Debug;

use holdfast_ledger::{Answer, Book, Effect, Receipt, Record};
use xxhash_rust::xxh3::xxh3_128;

/// Fields that came with a later rules version than that of the log, so they are always empty. Each is replaced by the text that
/// the earlier ledger had in its place.
const LATER: [(&str, &str); 18] = [
    (", allowed_models: {}", ""),
    (", min_tokens: None", ""),
    (", notify: Notify { percents: [0, 0, 0, 0, 0, 0, 0, 0], forecast: false }", ""),
    (", progress: None", ""),
    (", last_row: 0, record_began_ms: 0", ""),
    (", named: Named({})", ""),
    (", in_runs: {}", ""),
    (
        ", by_gateway: false, reported: false, slots_returned: false, settled_as_held: false, disputed: None",
        "",
    ),
    (", disputed: 0, confirmed: 0, voided: 0", ""),
    (", tenant: None, at_ms:", ", at_ms:"),
    (", used: 0 } }", " } }"),
    (", options: KeyOptions { forward_only: false, names_users: false, labels: {} }", ""),
    (", labels: {}, has_labels: false, tenant_labels: {}", ""),
    (", labels: [], audience: Audience { tenant: [], tier: [], labels: {} }", ""),
    (", labels: {}", ""),
    (", settle_unknown_after_ms: None", ""),
    (
        ", ceilings: Ceilings { tenant_share_percent: 10, open_reservations: 4000000, reservations: 64000000, accounts: 16000000 }",
        "",
    ),
    ("ceiling: \"boosts\"", "ceiling: \"BOOSTS_PER_LINEAGE_MAX\""),
];

/// A running hash.
#[derive(Clone, Copy, Default)]
pub struct Sum(u128);

impl Sum {
    fn add_text(&mut self, text: &str) {
        let mut bytes = self.0.to_le_bytes().to_vec();
        bytes.extend_from_slice(text.as_bytes());
        self.0 = xxh3_128(&bytes);
    }

    fn add(&mut self, value: &impl Debug) {
        let mut text = format!("{value:?}");
        for (later, earlier) in LATER {
            if text.contains(later) {
                text = text.replace(later, earlier);
            }
        }
        self.add_text(&text);
    }

    /// Everything that is public of a receipt.
    fn add_receipt(&mut self, receipt: &Receipt) {
        let Receipt { id, state, hold, request_digest, generation, tier, reserved, .. } = receipt;
        self.add(&(id, state, &hold.subject, &hold.legs, request_digest, generation, tier, reserved));
        let Receipt { reserved_at_ms, reserved_revision, expires_at_ms, operation, started_at_ms, .. } =
            receipt;
        self.add(&(reserved_at_ms, reserved_revision, expires_at_ms, operation, started_at_ms));
        let Receipt { actual, ended_at_ms, ended_revision, debt, extras, shadow, .. } = receipt;
        self.add(&(actual, ended_at_ms, ended_revision, debt, extras, shadow));
    }

    pub fn add_answer(&mut self, answer: &Answer) {
        match answer {
            Answer::Reservation(receipt) => self.add_receipt(receipt),
            other => self.add(other),
        }
    }

    pub fn add_effect(&mut self, effect: &Effect) {
        match effect {
            Effect::Ended(receipt) => self.add_receipt(receipt),
            other => self.add(other),
        }
    }

    pub fn add_digest(&mut self, book: &Book) {
        self.add(&book.digest());
    }

    pub fn add_snapshot(&mut self, book: &mut Book) {
        for record in book.snapshot().records() {
            match record {
                // This field came with a later rules version than that of the log, so it is always empty.
                Record::Shadow(counts) => {
                    self.add_text(&format!("Shadow({counts:?})").replace(", tenants: {}", ""));
                }
                other => self.add(&other),
            }
        }
    }

    pub fn show(self) -> String {
        format!("{:032x}", self.0)
    }
}
