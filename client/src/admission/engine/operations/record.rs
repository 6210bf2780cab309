//! The journal's record of an operation, and its stored form.

use bincode::config::{Configuration, Fixint, Limit, LittleEndian};
use bincode::{Decode, Encode};
use holdfast_proto::ledger::ids::OperationId;
use holdfast_proto::ledger::{Amounts, Unit};

use crate::admission::engine::tools::clock::unix_ms;
use crate::core::OperationEnd;
use crate::usage::{Details, read_details};

/// The version of the stored form. A changed form needs another version: the gateway leaves records of unknown versions alone.
const VERSION: u8 = 1;

/// The record version for operations that the provider runs in the background. Releases that cannot poll them ignore such
/// records.
const BACKGROUND_VERSION: u8 = 2;

/// The record version for ended operations with details.
const DETAILS_VERSION: u8 = 3;

/// The record version for ended operations with an amount for rates.
const RATE_VERSION: u8 = 4;

/// Far larger than any record. Without this limit, a damaged length could cause a huge allocation, which aborts the process.
const BYTES_MAX: usize = 4_096;

/// An operation that has begun and whose end the ledger has not confirmed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    /// The operation id that the reservation was started with.
    pub(super) operation: String,
    /// The wall clock when the first record of the operation was written, ms.
    pub(super) began_ms: u64,
    /// How the operation ended, or what it pays if the gateway crashes. `None`: it was running, and then pays its hold.
    pub(super) ended: Option<StoredEnd>,
    /// The data needed to poll a background operation after a restart. Set only while the operation runs.
    pub(super) background: Option<Vec<u8>>,
    /// Facts such as tokens and prices, which are sent with the settlement for the ledger's usage record.
    pub(super) details: Details,
    /// The amount that the settlement books on rates.
    pub(super) rate_tokens: Option<u64>,
    /// Whether it may end only with exact usage from an outside source (a receipt). This is not stored, so after a
    /// restart the gateway settles by an estimate.
    pub(super) waits_for_receipt: bool,
}

/// The fields that all versions have: `operation`, `began_ms` and `ended`.
type Fields = (String, u64, Option<StoredEnd>);

impl Record {
    /// The record of an operation that begins now. `ended` is set if it is settled at once.
    pub(super) fn new(operation: &OperationId, ended: Option<OperationEnd>) -> Self {
        let operation = operation.as_str().to_owned();
        let ended = ended.map(Into::into);
        Record { operation, began_ms: unix_ms(), ended, ..Record::default() }
    }
}

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct StoredEnd {
    requests: Option<u64>,
    tokens: Option<u64>,
    micros: Option<u64>,
    /// True if the usage was not reported.
    pub(super) estimated: bool,
}

impl From<OperationEnd> for StoredEnd {
    fn from(end: OperationEnd) -> StoredEnd {
        StoredEnd {
            requests: end.actual.get(Unit::Requests),
            tokens: end.actual.get(Unit::Tokens),
            micros: end.actual.get(Unit::Micros),
            estimated: end.estimated,
        }
    }
}

impl From<StoredEnd> for OperationEnd {
    fn from(stored: StoredEnd) -> OperationEnd {
        let mut actual = Amounts::NONE;
        actual.set(Unit::Requests, stored.requests);
        actual.set(Unit::Tokens, stored.tokens);
        actual.set(Unit::Micros, stored.micros);
        OperationEnd { actual, estimated: stored.estimated }
    }
}

fn config() -> Configuration<LittleEndian, Fixint, Limit<BYTES_MAX>> {
    bincode::config::standard().with_fixed_int_encoding().with_limit()
}

impl Record {
    /// Encodes the version, then the fields as bincode, then the data needed to resume a background operation, or the details. The amount
    /// for rates comes before the details.
    pub(super) fn encode(&self) -> Result<Vec<u8>, String> {
        let rate_tokens = self.ended.and(self.rate_tokens);
        let (version, rest) = match (self.ended, &self.background) {
            (None, Some(background)) => (BACKGROUND_VERSION, background.as_slice()),
            _ if rate_tokens.is_some() => (RATE_VERSION, self.details.as_bytes()),
            (Some(_), _) if !self.details.is_empty() => (DETAILS_VERSION, self.details.as_bytes()),
            _ => (VERSION, &[][..]),
        };
        let fields = (version, &self.operation, self.began_ms, self.ended);
        let mut bytes = bincode::encode_to_vec(fields, config()).map_err(|error| error.to_string())?;
        if let Some(rate_tokens) = rate_tokens {
            bytes.extend(rate_tokens.to_le_bytes());
        }
        bytes.extend(rest);
        Ok(bytes)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let (version, rest) = bytes.split_first().ok_or("is empty")?;
        if !(VERSION..=RATE_VERSION).contains(version) {
            return Err(format!(
                "has format {version}; this gateway reads only formats {VERSION} to {RATE_VERSION}"
            ));
        }
        let read = bincode::decode_from_slice::<Fields, _>(rest, config());
        let ((operation, began_ms, ended), length) = read.map_err(|error| error.to_string())?;
        let mut record = Record { operation, began_ms, ended, ..Record::default() };
        match (*version, &rest[length..]) {
            (BACKGROUND_VERSION, after) => record.background = Some(after.to_vec()),
            // The usage must be booked, also without its details.
            (DETAILS_VERSION, after) => record.details = read_details(after).unwrap_or(Details::NONE),
            (RATE_VERSION, after) => {
                let (rate_tokens, details) =
                    after.split_first_chunk::<8>().ok_or("lacks its amount for rates")?;
                record.rate_tokens = Some(u64::from_le_bytes(*rate_tokens));
                if !details.is_empty() {
                    record.details = read_details(details).unwrap_or(Details::NONE);
                }
            }
            (_, []) => {}
            _ => return Err("has bytes after its end".to_owned()),
        }
        Ok(record)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn stored_bytes_do_not_change_by_accident() {
        let ended = StoredEnd { requests: None, tokens: Some(7), micros: None, estimated: true };
        let record =
            Record { operation: "ab".into(), began_ms: 258, ended: Some(ended), ..Record::default() };
        let bytes = record.encode().unwrap();
        let mut wanted = vec![1, 2, 0, 0, 0, 0, 0, 0, 0, b'a', b'b', 2, 1, 0, 0, 0, 0, 0, 0];
        wanted.extend([1, 0, 1, 7, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(bytes, wanted);
        assert_eq!(Record::decode(&bytes).unwrap(), record);

        let detailed = Record { details: read_details(b"\x0a\x01a").unwrap(), ..record.clone() };
        let bytes = detailed.encode().unwrap();
        assert_eq!(bytes, [&[3], &wanted[1..], b"\x0a\x01a"].concat());
        assert_eq!(Record::decode(&bytes).unwrap(), detailed);

        let rated = Record { rate_tokens: Some(259), ..detailed };
        let bytes = rated.encode().unwrap();
        assert_eq!(bytes, [&[4], &wanted[1..], &[3, 1, 0, 0, 0, 0, 0, 0], b"\x0a\x01a"].concat());
        assert_eq!(Record::decode(&bytes).unwrap(), rated);
        let without_details = Record::decode(&bytes[..wanted.len() + 8]).unwrap();
        assert_eq!(without_details, Record { rate_tokens: Some(259), ..record.clone() });
        assert!(Record::decode(&bytes[..wanted.len() + 7]).is_err());

        // A background operation. After it has ended, earlier releases can read its record again.
        let running = Record { ended: None, background: Some(b"xyz".to_vec()), ..record.clone() };
        let bytes = running.encode().unwrap();
        assert_eq!(
            bytes,
            [&[2, 2, 0, 0, 0, 0, 0, 0, 0, b'a', b'b', 2, 1, 0, 0, 0, 0, 0, 0, 0][..], b"xyz"].concat()
        );
        assert_eq!(Record::decode(&bytes).unwrap(), running);
        assert_eq!(Record { background: running.background, ..record }.encode().unwrap(), wanted);
    }

    #[test]
    fn damage_is_an_error() {
        let record = Record { operation: "ab".into(), began_ms: 1, ..Record::default() };
        let bytes = record.encode().unwrap();
        for cut in 0..bytes.len() {
            assert!(Record::decode(&bytes[..cut]).is_err(), "{cut}");
        }
        let longer = [bytes.clone(), vec![0]].concat();
        assert!(Record::decode(&longer).is_err());
        let huge = [vec![1], vec![255; 30]].concat();
        assert!(Record::decode(&huge).is_err());
        assert!(Record::decode(&[9, 0]).unwrap_err().contains("format 9"));
    }
}
