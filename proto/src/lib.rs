//! The wire format: protobuf definitions, conversions from and to ledger values, and the reasons of errors.
//!
//! The macros `documents!` (in `json/`) and `convert!` (in `table/`) write JSON documents and conversions from lists of fields.
//!
//! # Terms
//!
//! - *bounds*: the instants at which epochs begin and end.
//! - *columns* of an account: its amounts, such as `available` and `spent`.
//! - *row* of a quota (`QuotaLine`): what one subject has used and has left of one limit.
//! - *record* of a tenant: its own settings, such as its tier and its amounts for limits.
//! - *details* of a request: what its sender adds for the usage record, such as tokens by class, prices and attempts.
//! - *confirmation*: the row of the usage record by which an operator accepts disputed usage or makes a refund.
//! - *correlation*: the number by which a client matches an answer on a stream to its command.
//! - *document*: a JSON object that Holdfast outputs. Its fields are its *members*.
//!
//! # Architecture invariants
//!
//! - A conversion names every field. It refuses unknown values (enum numbers, units, error reasons) and never drops or
//!   replaces them.
//! - The ledger decides whether a request is allowed. This crate only refuses what cannot become a ledger value, and certain
//!   mistakes: a missing field, a malformed name, an explicit 0.
//! - Stored messages (`storage.proto`) and public messages are separate. They share only some basic types, and the messages of the
//!   usage record.

pub mod access;
pub mod calendar;
pub mod certificate;
pub mod convert;
pub mod csv;
pub mod failure;
pub mod fast;
pub mod field;
pub mod field_writer;
pub mod figures;
pub mod json;
pub mod limits;
pub mod log;
pub mod money;
pub mod people;
mod raw_fields;
pub mod reasons;
pub mod records;
pub mod request;
pub mod spelling;
mod table;
pub mod times;
pub mod unary;
pub mod upgrades;
pub mod usage;
mod varint;
pub mod words;

pub use failure::{Facts, Failure, LeaderHint};
pub use field::FieldError;
pub use holdfast_ledger as ledger;
pub use reasons::{ERROR_DOMAIN, ErrorReason};

/// The generated messages, clients and servers of package `holdfast.v1`.
/// `proto/holdfast/v1/*.proto` documents them.
#[allow(missing_docs, clippy::all)]
pub mod v1 {
    include!("generated/holdfast.v1.rs");
}

/// The descriptors of package `holdfast.v1`, for gRPC reflection.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!("generated/descriptors.bin");
