//! Fast encoding and decoding of the four most frequent commands, without the generated structs.
//!
//! The small numbers in calls are field numbers from storage.proto. In `LogCommand`, 1 is a reserve, 2 a start, 3 a
//! settle and 4 a release. In a sum of lengths, 2 stands for the tag byte and the length byte of an id or a digest.
//!
//! Every member decodes every command, so this is the most used code of the crate. It allocates each string only once and
//! computes each length only once. The bytes are the same as the generated code's; a test compares them over random commands.
//! Decoding accepts only the canonical form, with every field at most once and in order. For all other bytes, and for wrong
//! fields, the caller uses the generated code, which supports all of protobuf and names the errors.
//!
//! With the generated code alone, a reservation with its settlement takes 19 % more CPU time in
//! `holdfast bench --dev --mix started`.

use holdfast_ledger::command::{Release, Request, Reserve, Settle, Start};
use holdfast_ledger::{Amounts, Command, ReservationId};
use prost::encoding::encoded_len_varint;

use crate::convert::amount_list;
use crate::varint::{push_field, push_varint, take_varint};

/// A protobuf tag in one byte: the field's number · 8 + its wire type.
const fn tag(number: u8, wire_type: u8) -> u8 {
    number << 3 | wire_type
}
const VARINT: u8 = 0;
const BYTES: u8 = 2;

const ID_BYTES: usize = 16;
const DIGEST_BYTES: usize = 32;
/// The tag and the length of a field take one byte each, if its content is shorter than 128 bytes.
const SHORT_HEAD_BYTES: usize = 2;

/// Appends the length and the bytes of a `LogCommand`. False if it is not one of the four commands, or if the
/// `LogCommand` needs a field beside the command's own message.
pub(super) fn encode(command: &Command, out: &mut Vec<u8>) -> bool {
    match command {
        Command::Reserve(reserve @ Reserve { request, options: None, by_gateway: false, .. })
            if request.labels.is_empty() && request.other_names.is_empty() =>
        {
            put_reserve(out, reserve)
        }
        Command::Start(Start { id, operation, caller: None }) => {
            begin_command(out, 2, SHORT_HEAD_BYTES + ID_BYTES + field_len(operation.as_str().len()));
            put_bytes(out, 1, &id.0.to_be_bytes());
            put_bytes(out, 2, operation.as_str().as_bytes());
        }
        Command::Settle(settle @ Settle { rate_tokens: None, details, caller: None, .. })
            if details.is_empty() =>
        {
            put_settle(out, settle)
        }
        Command::Release(Release { id, caller: None }) => {
            begin_command(out, 4, SHORT_HEAD_BYTES + ID_BYTES);
            put_bytes(out, 1, &id.0.to_be_bytes());
        }
        _ => return false,
    }
    true
}

#[inline]
fn put_reserve(out: &mut Vec<u8>, reserve: &Reserve) {
    let request_len = request_len(&reserve.request);
    let attempt = u64::from(reserve.attempt);
    let key = reserve.key.as_ref().map(|key| key.as_str());
    let body_len = SHORT_HEAD_BYTES
        + ID_BYTES
        + varint_field_len(attempt)
        + field_len(request_len)
        + SHORT_HEAD_BYTES
        + DIGEST_BYTES
        + optional_len(key);
    begin_command(out, 1, body_len);
    put_bytes(out, 1, &reserve.id.0.to_be_bytes());
    put_varint(out, 2, attempt);
    put_head(out, 3, request_len);
    put_request(out, &reserve.request);
    put_bytes(out, 4, &reserve.request_digest);
    if let Some(key) = key {
        put_bytes(out, 5, key.as_bytes());
    }
}

#[inline]
fn put_settle(out: &mut Vec<u8>, Settle { id, operation, actual, estimated, .. }: &Settle) {
    let estimated = u64::from(*estimated);
    let body_len = SHORT_HEAD_BYTES
        + ID_BYTES
        + field_len(operation.as_str().len())
        + amounts_field_len(actual)
        + varint_field_len(estimated);
    begin_command(out, 3, body_len);
    put_bytes(out, 1, &id.0.to_be_bytes());
    put_bytes(out, 2, operation.as_str().as_bytes());
    put_amounts(out, 3, actual);
    put_varint(out, 4, estimated);
}

/// Writes the total length and the variant's head, and reserves space for its body.
fn begin_command(out: &mut Vec<u8>, variant: u8, body_len: usize) {
    let command_len = field_len(body_len);
    // The length prefix is a varint of at most 10 bytes.
    out.reserve(command_len + 10);
    push_varint(out, command_len as u64);
    put_head(out, variant, body_len);
}

#[inline]
fn put_head(out: &mut Vec<u8>, number: u8, len: usize) {
    push_field(out, tag(number, BYTES).into(), len as u64);
}

#[inline]
fn put_bytes(out: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    put_head(out, number, bytes.len());
    out.extend_from_slice(bytes);
}

/// Leaves out 0, as proto3 does.
fn put_varint(out: &mut Vec<u8>, number: u8, value: u64) {
    if value != 0 {
        push_field(out, tag(number, VARINT).into(), value);
    }
}

fn put_request(out: &mut Vec<u8>, request: &Request) {
    put_bytes(out, 1, request.tenant.as_str().as_bytes());
    if let Some(user) = &request.user {
        put_bytes(out, 2, user.as_str().as_bytes());
    }
    put_bytes(out, 3, request.route.as_str().as_bytes());
    if let Some(model) = &request.model {
        put_bytes(out, 4, model.as_str().as_bytes());
    }
    if let Some(region) = &request.region {
        put_bytes(out, 5, region.as_str().as_bytes());
    }
    put_amounts(out, 6, &request.amounts);
    if let Some(hold_ttl_ms) = request.hold_ttl_ms {
        // This field is `optional`, so it is written even if it is 0.
        out.push(tag(7, VARINT));
        push_varint(out, hold_ttl_ms);
    }
    put_amounts(out, 8, &request.minimum);
}

fn put_amounts(out: &mut Vec<u8>, number: u8, amounts: &Amounts) {
    if !amounts.is_empty() {
        put_head(out, number, amount_list::len(amounts));
        amount_list::put(out, amounts);
    }
}

/// The length of a field with a one-byte tag and a body of `len` bytes.
fn field_len(len: usize) -> usize {
    1 + encoded_len_varint(len as u64) + len
}

fn optional_len(text: Option<&str>) -> usize {
    text.map_or(0, |text| field_len(text.len()))
}

fn varint_field_len(value: u64) -> usize {
    if value == 0 { 0 } else { 1 + encoded_len_varint(value) }
}

fn request_len(request: &Request) -> usize {
    field_len(request.tenant.as_str().len())
        + optional_len(request.user.as_ref().map(|name| name.as_str()))
        + field_len(request.route.as_str().len())
        + optional_len(request.model.as_ref().map(|name| name.as_str()))
        + optional_len(request.region.as_ref().map(|name| name.as_str()))
        + amounts_field_len(&request.amounts)
        + request.hold_ttl_ms.map_or(0, |ttl| 1 + encoded_len_varint(ttl))
        + amounts_field_len(&request.minimum)
}

fn amounts_field_len(amounts: &Amounts) -> usize {
    match amount_list::len(amounts) {
        0 => 0,
        len => field_len(len),
    }
}

/// Decodes a `LogCommand` and appends it. `None` if it is not one of the four commands, not in canonical form, or wrong.
#[inline]
pub(super) fn decode(bytes: &[u8], commands: &mut Vec<Command>) -> Option<()> {
    let mut whole = Reader(bytes);
    let variant_tag = *bytes.first()?;
    let mut body = whole.read_message(variant_tag >> 3)?;
    whole.expect_end()?;
    let id = ReservationId(u128::from_be_bytes(body.read_bytes(1)?.try_into().ok()?));
    // Each kind has its own `push`, so that a small command is not copied at the size of the largest.
    match variant_tag >> 3 {
        1 => commands.push(Command::Reserve(Reserve {
            id,
            attempt: u32::try_from(body.read_varint(2)?.unwrap_or(0)).ok()?,
            request: read_request(body.read_message(3)?)?,
            request_digest: body.read_bytes(4)?.try_into().ok()?,
            key: body.read_optional_name(5)?,
            options: None,
            by_gateway: false,
        })),
        2 => commands.push(Command::Start(Start::new(id, body.read_name(2)?))),
        3 => {
            let settle = Settle::new(id, body.read_name(2)?, read_amounts(&mut body, 3)?);
            commands.push(Command::Settle(Settle {
                estimated: body.read_varint(4)?.unwrap_or(0) != 0,
                ..settle
            }));
        }
        4 => commands.push(Command::Release(Release::new(id))),
        _ => return None,
    }
    // Unread bytes mean that the form is not canonical, so undo the push.
    if body.expect_end().is_none() {
        commands.pop();
    }
    body.expect_end()
}

#[inline(always)]
fn read_request(mut body: Reader<'_>) -> Option<Request> {
    let request = Request {
        tenant: body.read_name(1)?,
        user: body.read_optional_name(2)?,
        route: body.read_name(3)?,
        model: body.read_optional_name(4)?,
        region: body.read_optional_name(5)?,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: read_amounts(&mut body, 6)?,
        hold_ttl_ms: body.read_varint(7)?,
        minimum: read_amounts(&mut body, 8)?,
    };
    body.expect_end()?;
    Some(request)
}

#[inline(always)]
fn read_amounts(body: &mut Reader<'_>, number: u8) -> Option<Amounts> {
    if body.is_at(tag(number, BYTES)) {
        amount_list::read(body.read_bytes(number)?)
    } else {
        Some(Amounts::NONE)
    }
}

/// The remaining bytes. All methods return `None` for unexpected bytes.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn is_at(&self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    fn expect_end(&self) -> Option<()> {
        self.0.is_empty().then_some(())
    }

    #[inline(always)]
    fn read_bytes(&mut self, number: u8) -> Option<&'a [u8]> {
        if !self.is_at(tag(number, BYTES)) {
            return None;
        }
        self.0 = &self.0[1..];
        let len = usize::try_from(take_varint(&mut self.0)?).ok()?;
        let (bytes, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(bytes)
    }

    fn read_message(&mut self, number: u8) -> Option<Reader<'a>> {
        self.read_bytes(number).map(Reader)
    }

    #[inline(always)]
    fn read_name<T: std::str::FromStr>(&mut self, number: u8) -> Option<T> {
        std::str::from_utf8(self.read_bytes(number)?).ok()?.parse().ok()
    }

    /// The outer `None` is an error. The inner one means that the field is absent.
    #[inline(always)]
    fn read_optional_name<T: std::str::FromStr>(&mut self, number: u8) -> Option<Option<T>> {
        if self.is_at(tag(number, BYTES)) { self.read_name(number).map(Some) } else { Some(None) }
    }

    /// The outer `None` is an error. The inner one means that the field is absent.
    fn read_varint(&mut self, number: u8) -> Option<Option<u64>> {
        if !self.is_at(tag(number, VARINT)) {
            return Some(None);
        }
        self.0 = &self.0[1..];
        take_varint(&mut self.0).map(Some)
    }
}
