//! Reads a node's whole usage record, and checks it against the node's book with a `BalanceCheck`.
//!
//! It also hashes ranges of rows into digests, so that the members' copies can be compared.

use holdfast_ledger::BookSnapshot;
use holdfast_proto::usage::{BalanceCheck, FieldSet, read_row};
use holdfast_proto::v1;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Reader, RowsError, Scan};
use crate::limits::{USAGE_DIGESTS_MAX, USAGE_GAPS_MAX};
use crate::storage::usage::Numbers;

/// A check while its rows are read.
pub struct Verifier {
    book: BookSnapshot,
    scan: Scan,
    /// How many rows there are.
    rows: u64,
    balances: BalanceCheck,
    /// The rows that digests are made of.
    compared: Numbers,
    /// The digest of the range that is being read; `None`: it lacks a row.
    digest: Option<u64>,
    digests: Vec<v1::RowsDigest>,
    /// The rows that were missing.
    skipped: Vec<Numbers>,
}

impl Verifier {
    /// A check of the rows from `first` up to the last one of the book.
    pub fn new(book: BookSnapshot, first: u64, compared: Numbers) -> Verifier {
        let numbers = first..book.header().last_row + 1;
        Verifier {
            book,
            rows: numbers.end.saturating_sub(first),
            scan: Scan::of_all(numbers),
            balances: BalanceCheck::default(),
            compared,
            digest: None,
            digests: Vec::new(),
            skipped: Vec::new(),
        }
    }

    /// How many rows are read, and how many there are.
    pub fn progress(&self) -> v1::UsageCheck {
        let rows = self.rows;
        let left = self.scan.numbers.end.saturating_sub(self.scan.numbers.start);
        v1::UsageCheck { rows_done: rows - left, rows, ..Default::default() }
    }

    /// Reads the next rows. Returns false after the last one.
    pub fn step(&mut self, reader: &mut Reader<'_>) -> Result<bool, RowsError> {
        let mut scan = Scan::of_all(self.scan.numbers.clone());
        let next = match reader
            .step(&mut scan, FieldSet::ALL, |number, bytes| self.check_row(number, bytes).map(|()| true))
        {
            Ok(_) => scan.numbers.start,
            Err(RowsError::Gone(first_kept)) => self.begin_again(first_kept),
            Err(RowsError::Lacks(missing)) => {
                self.skipped.extend((self.skipped.len() < USAGE_GAPS_MAX).then(|| missing.clone()));
                self.begin_again(missing.end)
            }
            Err(error) => return Err(error),
        };
        self.scan.numbers.start = next;
        Ok(!self.scan.numbers.is_empty())
    }

    /// Goes on at a later row.
    fn begin_again(&mut self, next: u64) -> u64 {
        self.balances.skip_rows();
        self.digest = None;
        next
    }

    fn check_row(&mut self, number: u64, bytes: &[u8]) -> Result<(), RowsError> {
        let row = read_row(bytes, number, true)?;
        // The text of an event may change from release to release.
        self.add_to_digest(number, row.event.as_ref().map_or(bytes, |event| event.kind.as_bytes()));
        Ok(self.balances.check_row(row)?)
    }

    fn add_to_digest(&mut self, number: u64, bytes: &[u8]) {
        let Numbers { start, end } = self.compared.clone();
        if !self.compared.contains(&number) {
            return;
        }
        // Split `compared` into at most `USAGE_DIGESTS_MAX` ranges. Within a range, the hash of each row is the seed
        // for the next row.
        let rows_per_digest = (end - start).div_ceil(USAGE_DIGESTS_MAX);
        let index_in_range = (number - start) % rows_per_digest;
        self.digest = if index_in_range == 0 { Some(0) } else { self.digest }
            .map(|digest| xxh3_64_with_seed(bytes, digest));
        if let Some(digest) = self.digest
            && (index_in_range + 1 == rows_per_digest || number + 1 == end)
        {
            self.digests.push(v1::RowsDigest {
                rows: Some(v1::RowRange { first: number - index_in_range, last: number }),
                digest,
            });
        }
    }

    /// Returns a check without a status, and the rows that were missing.
    pub fn finish(self) -> (v1::UsageCheck, Vec<Numbers>) {
        let Verifier { book, rows, balances, digests, skipped, .. } = self;
        (v1::UsageCheck { rows, rows_done: rows, done: true, digests, ..balances.finish(&book) }, skipped)
    }
}
