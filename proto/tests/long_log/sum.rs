//! Sums over everything that a member gives out, in the bytes that it stores or sends: answers, effects, digests, snapshots and
//! rows of the usage record. A field that an earlier release does not know has no bytes while it is empty.

use holdfast_ledger::adjust::AdjustmentRow;
use holdfast_ledger::shard::{Shard, SlotReturn};
use holdfast_ledger::{Answer, Book, Effect, Record, Refusal};
use holdfast_proto::records::encode_record;
use holdfast_proto::{Failure, v1};
use prost::Message;
use xxhash_rust::xxh3::xxh3_128;

/// A running hash.
#[derive(Clone, Copy, Default)]
pub struct Sum(u128);

impl Sum {
    fn add(&mut self, bytes: &[u8]) {
        self.0 = xxh3_128(&[&self.0.to_le_bytes(), bytes].concat());
    }

    /// An answer that consists of a few numbers.
    fn add_numbers(&mut self, kind: &str, numbers: &[u128]) {
        self.add(kind.as_bytes());
        for number in numbers.iter() {
            self.add(&number.to_le_bytes());
        }
    }

    fn add_record(&mut self, record: &Record) {
        let mut bytes = Vec::new();
        encode_record(record, &mut bytes);
        self.add(&bytes);
    }

    /// The facts of a refusal, without its sentences, which a release may improve.
    fn add_refusal(&mut self, refusal: &Refusal) {
        let mut failure = Failure::from(refusal);
        failure.message.clear();
        for violation in &mut failure.facts.violations {
            violation.problem.clear();
        }
        // A map has no fixed order in a message.
        for (key, value) in std::mem::take(&mut failure.facts.metadata) {
            // 0.9.0 added these facts. They say what the sentences of earlier releases say.
            if key == "program_mistake"
                || key == "cause" && ["no_plan", "needs_force"].contains(&value.as_str())
            {
                continue;
            }
            // 0.3.0 gave this ceiling a name for people.
            let value = if value == "BOOSTS_PER_LINEAGE_MAX" { "boosts" } else { &value };
            self.add(format!("{key}={value}").as_bytes());
        }
        self.add(&v1::Failure::from(failure).encode_to_vec());
        if let Refusal::Destructive { losses } = refusal {
            for loss in losses {
                let kind = format!("{} {:?}", loss.unit, loss.change);
                self.add_numbers(&kind, &[loss.reservations.into(), loss.held, loss.debt]);
            }
        }
    }

    pub fn add_answer(&mut self, answer: &Answer) {
        match answer.clone() {
            Answer::Reservation(receipt) => self.add(&v1::Receipt::from(&*receipt).encode_to_vec()),
            Answer::Refused(refusal) => self.add_refusal(&refusal),
            Answer::Adjusted(receipt) => {
                self.add_record(&Record::Adjustment(AdjustmentRow { receipt, forget_at_ms: 0 }));
            }
            Answer::Tombstone { id } => self.add_numbers("tombstone", &[id.0]),
            Answer::Published { generation, changed } => {
                self.add_numbers("published", &[generation.into(), changed.into()]);
            }
            Answer::Frozen { changed } => self.add_numbers("frozen", &[changed.into()]),
            Answer::Unfrozen { changed } => self.add_numbers("unfrozen", &[changed.into()]),
            Answer::Webhook { changed } => self.add_numbers("webhook", &[changed.into()]),
            Answer::Ticked { expired, unknown, forgotten, more } => {
                self.add_numbers("ticked", &[expired.into(), unknown.into(), forgotten.into(), more.into()]);
            }
            Answer::Gateway(row) => self.add_record(&Record::Gateway(row)),
            Answer::Shard(shard) => {
                // No caller gets these two fields.
                let sent = Shard {
                    slot_return: SlotReturn::AtEnd,
                    other_names: Default::default(),
                    ..(*shard).clone()
                };
                self.add_record(&Record::Shard(0, Box::new(sent)));
            }
            Answer::ShardKey { changed } => self.add_numbers("shard key", &[changed.into()]),
            Answer::DisputeResolved => self.add_numbers("dispute resolved", &[]),
            Answer::Reversed(done) => {
                self.add_numbers("reversed", &[done.part.id.0, done.is_new.into()]);
                for (kind, amounts) in [("returned", done.part.returned), ("left", done.part.left)] {
                    for (unit, amount) in amounts.iter() {
                        self.add_numbers(&format!("{kind} {unit}"), &[amount.into()]);
                    }
                }
                for leg in &done.ended {
                    self.add_numbers("ended", &[leg.epoch_start_ms.into(), leg.amount.into()]);
                }
            }
            Answer::Written(written) => match *written {
                holdfast_ledger::registry::Written::Done(version) => {
                    self.add_numbers("written", &[version.into()])
                }
                holdfast_ledger::registry::Written::Conflict(entry) => {
                    self.add_numbers("conflict", &[entry.map_or(0, |entry| entry.version.into())]);
                }
                _ => self.add_numbers("late", &[]),
            },
            other => panic!("no command of the log has this answer: {other:?}"),
        }
    }

    pub fn add_effect(&mut self, effect: &Effect) {
        match effect.clone() {
            Effect::Ended(receipt) => self.add(&v1::Receipt::from(&*receipt).encode_to_vec()),
            Effect::Event(event) => self.add_record(&Record::Event(event)),
            Effect::Statement(statement) => self.add_record(&Record::Statement(statement)),
        }
    }

    /// The rows that the last entry has added to the usage record.
    pub fn add_rows(&mut self, book: &Book) {
        use holdfast_proto::usage::{self, RowContext};

        let rows = book.rows();
        let context = RowContext { record: 1, at_ms: book.clock_ms(), currency: None, legs: &rows.legs };
        for row in &rows.rows {
            let mut bytes = row.number.to_le_bytes().to_vec();
            usage::put_row(&mut bytes, row, rows.reversal(row), book.rules_version(), &context);
            self.add(&bytes);
        }
    }

    pub fn add_digest(&mut self, book: &Book) {
        self.add(&book.digest().to_le_bytes());
    }

    pub fn add_snapshot(&mut self, book: &mut Book) {
        for record in book.snapshot().records() {
            self.add_record(&record);
        }
    }

    pub fn show(self) -> String {
        format!("{:032x}", self.0)
    }
}
