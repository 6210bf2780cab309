//! Writes and reads the protobuf message `FastCommand`: one command, such as a reserve, that a client sends on the
//! `FastLedger` stream. The code is written by hand for speed.
//!
//! The numbers in the `put_` calls and in the matches are protobuf field numbers; see fast.proto. A known field with
//! the wrong wire type is an error, and unknown fields are skipped.

use holdfast_ledger::command::{
    Correct, Release, Renew, ReportUnknown, Request, Reserve, Sender, Settle, Start,
};
use holdfast_ledger::ids::OperationId;
use holdfast_ledger::limits::LABELS_PER_PLAN_MAX;
use holdfast_ledger::{Amounts, Command, Details, Labels, ReservationId, SentLabels};
use prost::Message;

use crate::convert::commands::{
    check_attempt, check_request, decode_names_in_options, decode_options, decode_sender, encode_options,
    encode_rate_tokens, encode_sender,
};
use crate::convert::labels::put_labels;
use crate::field::{FieldError, InField, decode_fixed_bytes, required};
use crate::field_writer::FieldWriter;
use crate::raw_fields::{Fields, MalformedMessage, Value, put_number, read_amounts, read_name};
use crate::usage::read_details;
use crate::v1;

/// What a command says besides its content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// A number that the answer repeats, so that the client can match it to this command.
    pub correlation: u64,
    /// The time left when the message was sent, ms; 0: the member's default.
    pub deadline_ms: u64,
    /// What the answer should have.
    pub want: Want,
    /// For a reserve: also start the reservation, with this operation.
    pub start: Option<OperationId>,
    /// Who the message says sends the command.
    pub by: Option<Sender>,
}

/// What an answer should have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Want {
    /// The whole receipt.
    pub receipt: bool,
    /// The subject's quota rows.
    pub quota: bool,
    /// The digest of the ledger's state.
    pub digest: bool,
}

/// A command of a message, as a member reads it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodedCommand {
    /// What the command says besides its content.
    pub head: Head,
    /// The command, or what is wrong with it.
    pub command: Result<Command, FieldError>,
}

/// The numbers of `FastKind`.
mod kind {
    pub const RESERVE: u64 = 1;
    pub const START: u64 = 2;
    pub const SETTLE: u64 = 3;
    pub const RELEASE: u64 = 4;
    pub const CORRECT: u64 = 5;
    pub const RENEW: u64 = 6;
    pub const REPORT_UNKNOWN: u64 = 7;
}

/// The content of a command by the fields of `FastCommand`.
struct Content<'a> {
    kind: u64,
    id: ReservationId,
    operation: Option<&'a OperationId>,
    actual: Amounts,
    reserve: Option<&'a Reserve>,
    estimated: bool,
    extend_ms: u64,
}

impl<'a> Content<'a> {
    fn new(kind: u64, id: ReservationId, operation: Option<&'a OperationId>) -> Self {
        Content { kind, id, operation, actual: Amounts::NONE, reserve: None, estimated: false, extend_ms: 0 }
    }

    fn from_command(command: &'a Command, start: Option<&'a OperationId>) -> Option<Self> {
        Some(match command {
            Command::Reserve(reserve) => {
                Content { reserve: Some(reserve), ..Content::new(kind::RESERVE, reserve.id, start) }
            }
            Command::Start(Start { id, operation, .. }) => Content::new(kind::START, *id, Some(operation)),
            Command::Settle(Settle { id, operation, actual, estimated, .. }) => Content {
                actual: *actual,
                estimated: *estimated,
                ..Content::new(kind::SETTLE, *id, Some(operation))
            },
            Command::Release(Release { id, .. }) => Content::new(kind::RELEASE, *id, None),
            Command::Correct(Correct { id, operation, actual, .. }) => {
                Content { actual: *actual, ..Content::new(kind::CORRECT, *id, Some(operation)) }
            }
            Command::Renew(Renew { id, extend_ms, .. }) => {
                Content { extend_ms: *extend_ms, ..Content::new(kind::RENEW, *id, None) }
            }
            Command::ReportUnknown(ReportUnknown { id, operation, .. }) => {
                Content::new(kind::REPORT_UNKNOWN, *id, Some(operation))
            }
            _ => return None,
        })
    }
}

/// The reservation of a command that the streams can carry. `None` for all other commands.
#[inline]
pub fn find_streamed_id(command: &Command) -> Option<ReservationId> {
    Content::from_command(command, None).map(|content| content.id)
}

/// Appends a command to a `FastRequest`, if the streams [can carry it](find_streamed_id).
pub fn put_command(out: &mut Vec<u8>, head: &Head, command: &Command) {
    let Some(content) = Content::from_command(command, head.start.as_ref()) else { return };
    out.put_message(1, |out| {
        put_number(out, 1, head.correlation);
        put_number(out, 2, content.kind);
        out.put_bytes(3, &content.id.0.to_be_bytes());
        if let Some(operation) = content.operation {
            out.put_bytes(4, operation.as_str().as_bytes());
        }
        if !content.actual.is_empty() {
            out.put_amounts(5, &content.actual);
        }
        if let Some(reserve) = content.reserve {
            out.put_message(6, |out| put_request(out, &reserve.request));
        }
        put_number(out, 7, head.deadline_ms);
        if let Some(reserve) = content.reserve {
            put_number(out, 8, reserve.attempt.into());
            if let Some(key) = &reserve.key {
                out.put_bytes(9, key.as_str().as_bytes());
            }
        }
        put_number(out, 10, content.estimated.into());
        put_number(out, 11, content.extend_ms);

        // What the answer should contain.
        put_number(out, 12, head.want.receipt.into());
        put_number(out, 13, head.want.quota.into());
        put_number(out, 14, head.want.digest.into());

        // The sender, and what is sent along with the command.
        let (by_gateway, caller_tenant) = encode_sender(head.by.as_ref());
        put_number(out, 15, by_gateway.into());
        if let Some(tenant) = caller_tenant {
            out.put_bytes(16, tenant.as_bytes());
        }
        let request = content.reserve.map(|reserve| &reserve.request);
        if let Some(Request { labels, .. }) = request {
            put_labels(out, 17, &labels.named);
            put_labels(out, 18, &labels.of_credential);
        }
        if !command.details().is_empty() {
            out.put_bytes(19, command.details().as_bytes());
        }
        let options = match command {
            Command::Reserve(reserve) => {
                encode_options(reserve.options.as_deref(), &reserve.request.other_names)
            }
            Command::Settle(settle) => encode_rate_tokens(settle),
            _ => None,
        };
        if let Some(options) = options {
            out.put_bytes(20, &options.encode_to_vec());
        }
    });
}

fn put_request(out: &mut Vec<u8>, request: &Request) {
    let Request {
        tenant,
        user,
        route,
        model,
        region,
        amounts,
        minimum,
        hold_ttl_ms,
        other_names: _,
        labels: _,
    } = request;
    out.put_bytes(1, tenant.as_str().as_bytes());
    if let Some(user) = user {
        out.put_bytes(2, user.as_str().as_bytes());
    }
    out.put_bytes(3, route.as_str().as_bytes());
    if let Some(model) = model {
        out.put_bytes(4, model.as_str().as_bytes());
    }
    if let Some(region) = region {
        out.put_bytes(5, region.as_str().as_bytes());
    }
    if !amounts.is_empty() {
        out.put_amounts(6, amounts);
    }
    if let Some(hold_ttl_ms) = hold_ttl_ms {
        out.put_varint(7, *hold_ttl_ms);
    }
    if !minimum.is_empty() {
        out.put_amounts(8, minimum);
    }
}

/// The fields of a `FastCommand` that make up its content.
#[derive(Default)]
struct RawCommandFields<'a> {
    kind: u64,
    id: &'a [u8],
    operation: &'a [u8],
    actual: Option<&'a [u8]>,
    request: Option<&'a [u8]>,
    details: Option<&'a [u8]>,
    options: Option<&'a [u8]>,
    attempt: u64,
    key: Option<&'a [u8]>,
    estimated: bool,
    extend_ms: u64,
}

/// Reads one of the commands that [`split`](super::split) found.
///
/// # Errors
/// The bytes are not a `FastCommand`. A wrong field is an error of the command alone, in [`DecodedCommand::command`].
#[inline]
pub fn read_command(bytes: &[u8]) -> Result<DecodedCommand, FieldError> {
    let mut head = Head::default();
    let mut raw = RawCommandFields::default();
    let mut by_gateway = false;
    let mut caller_tenant = None;
    let mut named = Vec::new();
    let mut of_credential = Vec::new();
    let mut fields = Fields(bytes);
    while let Some(field) = fields.next_field()? {
        match field {
            (1, Value::Number(number)) => head.correlation = number,
            (2, Value::Number(number)) => raw.kind = number,
            (3, Value::Bytes(bytes)) => raw.id = bytes,
            (4, Value::Bytes(bytes)) => raw.operation = bytes,
            // Protobuf would merge a second message with the first one. No known writer sends two, so they are refused.
            (5, Value::Bytes(bytes)) if raw.actual.is_none() => raw.actual = Some(bytes),
            (6, Value::Bytes(bytes)) if raw.request.is_none() => raw.request = Some(bytes),
            (7, Value::Number(number)) => head.deadline_ms = number,
            (8, Value::Number(number)) => raw.attempt = number,
            (9, Value::Bytes(bytes)) => raw.key = Some(bytes),
            (10, Value::Number(number)) => raw.estimated = number != 0,
            (11, Value::Number(number)) => raw.extend_ms = number,
            (12, Value::Number(number)) => head.want.receipt = number != 0,
            (13, Value::Number(number)) => head.want.quota = number != 0,
            (14, Value::Number(number)) => head.want.digest = number != 0,
            (15, Value::Number(number)) => by_gateway = number != 0,
            (16, Value::Bytes(bytes)) => {
                caller_tenant = Some(std::str::from_utf8(bytes).map_err(|_| MalformedMessage)?)
            }
            (17, Value::Bytes(bytes)) => add_label(&mut named, bytes)?,
            (18, Value::Bytes(bytes)) => add_label(&mut of_credential, bytes)?,
            (19, Value::Bytes(bytes)) if raw.details.is_none() => raw.details = Some(bytes),
            (20, Value::Bytes(bytes)) if raw.options.is_none() => raw.options = Some(bytes),
            (1..=20, _) => return Err(MalformedMessage.into()),
            _ => {}
        }
    }

    // Read the sender and the labels. An invalid value fails only this command.
    if by_gateway || caller_tenant.is_some() {
        match decode_sender(by_gateway, caller_tenant) {
            Ok(by) => head.by = by,
            Err(error) => return Ok(DecodedCommand { head, command: Err(error) }),
        }
    }
    let mut labels = SentLabels::NONE;
    if raw.kind == kind::RESERVE && !(named.is_empty() && of_credential.is_empty()) {
        match (read_labels("labels", named), read_labels("credential_labels", of_credential)) {
            (Ok(named), Ok(of_credential)) => labels = SentLabels { named, of_credential },
            (Err(error), _) | (_, Err(error)) => {
                return Ok(DecodedCommand { head, command: Err(error.inside("reserve")) });
            }
        }
    }
    let options = raw.options.filter(|_| matches!(raw.kind, kind::RESERVE | kind::SETTLE));
    let options = options.map(v1::ReserveOptions::decode).transpose().map_err(|_| MalformedMessage)?;
    let mut command = decode_by_kind(&raw, options.as_ref(), &mut head);
    if let Ok(Command::Reserve(reserve)) = &mut command {
        reserve.request.labels = labels;
    }
    Ok(DecodedCommand { head, command })
}

/// Builds the command that `raw.kind` names. A reserve command may also set `head.start`.
#[inline]
fn decode_by_kind(
    raw: &RawCommandFields<'_>,
    options: Option<&v1::ReserveOptions>,
    head: &mut Head,
) -> Result<Command, FieldError> {
    match raw.kind {
        kind::RESERVE => {
            raw.decode_reserve(options, &mut head.start).in_field("reserve").map(Command::Reserve)
        }
        kind::START => raw.decode_start().in_field("start").map(Command::Start),
        kind::SETTLE => raw.decode_settle(options).in_field("settle").map(Command::Settle),
        kind::RELEASE => raw.decode_id().in_field("release").map(|id| Command::Release(Release::new(id))),
        kind::CORRECT => raw.decode_correct().in_field("correct").map(Command::Correct),
        kind::RENEW => raw.decode_renew().in_field("renew").map(Command::Renew),
        kind::REPORT_UNKNOWN => {
            raw.decode_report_unknown().in_field("report_unknown").map(Command::ReportUnknown)
        }
        0 => Err(FieldError::missing("kind")),
        other => Err(FieldError::new("kind", format!("has the number {other}, which is not known here"))),
    }
}

/// Decodes a `Label`, and adds its name and value unless they are a duplicate. The list stops growing just above the
/// allowed maximum, so it stays small and is still refused later.
fn add_label<'a>(labels: &mut Vec<(&'a str, &'a str)>, bytes: &'a [u8]) -> Result<(), FieldError> {
    let mut label = ("", "");
    let mut fields = Fields(bytes);
    while let Some(field) = fields.next_field()? {
        match field {
            (1, Value::Bytes(name)) => label.0 = std::str::from_utf8(name).map_err(|_| MalformedMessage)?,
            (2, Value::Bytes(value)) => label.1 = std::str::from_utf8(value).map_err(|_| MalformedMessage)?,
            (1 | 2, _) => return Err(MalformedMessage.into()),
            _ => {}
        }
    }
    if labels.len() < LABELS_PER_PLAN_MAX + 2 && !labels.contains(&label) {
        labels.push(label);
    }
    Ok(())
}

fn read_labels(field: &str, labels: Vec<(&str, &str)>) -> Result<Labels, FieldError> {
    Labels::new(labels).map_err(|error| FieldError::new(field, error.to_string()))
}

impl RawCommandFields<'_> {
    fn decode_id(&self) -> Result<ReservationId, FieldError> {
        Ok(ReservationId(u128::from_be_bytes(decode_fixed_bytes("id", self.id)?)))
    }

    fn decode_operation(&self) -> Result<OperationId, FieldError> {
        read_name("operation", self.operation)
    }

    fn decode_actual(&self) -> Result<Amounts, FieldError> {
        read_amounts(self.actual.unwrap_or_default()).in_field("actual")
    }

    fn decode_details(&self) -> Result<Details, FieldError> {
        self.details.map_or(Ok(Details::NONE), read_details)
    }

    fn decode_reserve(
        &self,
        options: Option<&v1::ReserveOptions>,
        start: &mut Option<OperationId>,
    ) -> Result<Reserve, FieldError> {
        let id = self.decode_id()?;
        let attempt = self.attempt as u32;
        check_attempt(attempt)?;
        let mut request = read_request(required("request", self.request)?).in_field("request")?;
        let request_digest = check_request(&request)?;
        let key = self.key.map(|key| read_name("idempotency_key", key)).transpose()?;
        if !self.operation.is_empty() {
            *start = Some(self.decode_operation()?);
        }
        request.other_names = decode_names_in_options(options)?;
        Ok(Reserve {
            attempt,
            key,
            options: decode_options(options)?,
            ..Reserve::new(id, request_digest, request)
        })
    }

    fn decode_start(&self) -> Result<Start, FieldError> {
        Ok(Start::new(self.decode_id()?, self.decode_operation()?))
    }

    fn decode_settle(&self, options: Option<&v1::ReserveOptions>) -> Result<Settle, FieldError> {
        let id = self.decode_id()?;
        let operation = self.decode_operation()?;
        Ok(Settle {
            estimated: self.estimated,
            rate_tokens: options.and_then(|options| options.rate_tokens),
            details: self.decode_details()?,
            ..Settle::new(id, operation, self.decode_actual()?)
        })
    }

    fn decode_correct(&self) -> Result<Correct, FieldError> {
        let correct = Correct::new(self.decode_id()?, self.decode_operation()?, self.decode_actual()?);
        Ok(Correct { details: self.decode_details()?, ..correct })
    }

    fn decode_renew(&self) -> Result<Renew, FieldError> {
        let id = self.decode_id()?;
        match self.extend_ms {
            0 => Err(FieldError::missing("extend_ms")),
            extend_ms => Ok(Renew::new(id, extend_ms)),
        }
    }

    fn decode_report_unknown(&self) -> Result<ReportUnknown, FieldError> {
        Ok(ReportUnknown::new(self.decode_id()?, self.decode_operation()?))
    }
}

fn read_request(bytes: &[u8]) -> Result<Request, FieldError> {
    // By field number.
    let mut parts: [Option<&[u8]>; 9] = [None; 9];
    let mut hold_ttl_ms = None;
    let mut fields = Fields(bytes);
    while let Some(field) = fields.next_field()? {
        match field {
            (7, Value::Number(number)) => hold_ttl_ms = Some(number),
            (number @ 1..=8, Value::Bytes(part)) if parts[number as usize].is_none() => {
                parts[number as usize] = Some(part);
            }
            (1..=8, _) => return Err(MalformedMessage.into()),
            _ => {}
        }
    }
    let [_, tenant, user, route, model, region, amounts, _, minimum] = parts;
    Ok(Request {
        tenant: read_name("tenant", tenant.unwrap_or_default())?,
        user: user.map(|user| read_name("user", user)).transpose()?,
        route: read_name("route", route.unwrap_or_default())?,
        model: model.map(|model| read_name("model", model)).transpose()?,
        region: region.map(|region| read_name("region", region)).transpose()?,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: read_amounts(amounts.unwrap_or_default()).in_field("amounts")?,
        minimum: read_amounts(minimum.unwrap_or_default()).in_field("minimum")?,
        hold_ttl_ms,
    })
}
