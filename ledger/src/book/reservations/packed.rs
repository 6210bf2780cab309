//! A compact encoding of reservations, since a book keeps tens of millions of them. Numbers are written as differences, with 7
//! bits per byte.
//!
//! The bytes begin with 2 bytes of flags. An open reservation then has the 16 bytes of its row's hash. The fields
//! follow in the order of `Packed::update`, and the flags say which optional ones are present.

use std::sync::Arc;

use crate::answer::{Estimate, Extras, Hold, State, Tier};
use crate::book::reservations::operation_text::{Suffix, join, split};
use crate::book::reservations::row::BookReservation;
use crate::exact::Exact;
use crate::ids::{IdempotencyKey, ReservationId};
use crate::limits::NAME_BYTES_MAX;
use crate::record::{ReservationEnd, ReservationRow};
use crate::shadow::ShadowDecision;
use crate::unit::{Amounts, Unit};

/// The most bytes that are stored inline. Longer encodings go to the heap. With this size, 15 reservations need 2 KiB.
const BYTES_INSIDE: usize = 102;

/// No packed reservation is longer: flags, hash, digest and an id; 11 numbers and 3 amounts; operation and key.
const BYTES_MAX: usize = (2 + 16 + 32 + 16) + (11 * 10 + 3 * 41) + 2 * (2 + NAME_BYTES_MAX);

/// The buffer in which a reservation is packed. It is kept, because clearing a new one takes time.
#[derive(Debug)]
pub(crate) struct Scratch(Box<[u8; BYTES_MAX]>);

impl Default for Scratch {
    fn default() -> Self {
        Scratch(Box::new([0; BYTES_MAX]))
    }
}

/// All states, indexed by their encoded number.
const STATES: [State; 8] = [
    State::Reserved,
    State::Started,
    State::Expiring,
    State::Expired,
    State::Released,
    State::UsageUnknown,
    State::Settled,
    State::SettledWithDebt,
];
const TIERS: [Tier; 3] = [Tier::Normal, Tier::DegradedLight, Tier::DegradedHeavy];

const STATE_MASK: u32 = 0b111;
const TIER_SHIFT: u32 = 3;
const TIER_MASK: u32 = 0b11;

// Flags above the state (3 bits) and the tier (2 bits).
const STARTED: u32 = 1 << 5;
const UNKNOWN: u32 = 1 << 6;
const ENDED: u32 = 1 << 7;
const OPERATION: u32 = 1 << 8;
/// The operation id ends with the reservation's id, with another ULID, or with a UUID.
const OWN: u32 = 1 << 9;
const ULID: u32 = 2 << 9;
const UUID: u32 = 3 << 9;
const BY_GATEWAY: u32 = 1 << 11;
const EXTRAS: u32 = 1 << 12;
const KEY: u32 = 1 << 13;
const ESTIMATED: u32 = 1 << 14;
const REPORTED: u32 = 1 << 15;

#[derive(Clone, Debug)]
enum Bytes {
    Inside { length: u8, bytes: [u8; BYTES_INSIDE] },
    Outside(Box<[u8]>),
}

/// Fields that few reservations have.
#[derive(Debug)]
struct RareFields {
    shadow: Option<Arc<ShadowDecision>>,
    extras: Option<Arc<Extras>>,
}

/// A packed reservation.
#[derive(Clone, Debug)]
pub(crate) struct Packed {
    id: [u64; 2],
    hold: Arc<Hold>,
    rare: Option<Arc<RareFields>>,
    bytes: Bytes,
}

const _: () = assert!(15 * size_of::<Option<Packed>>() <= 2_048);

/// Whether these extras can be packed. Other extras are stored unpacked.
fn can_be_packed(extras: &Extras) -> bool {
    let Extras {
        asked,
        key: _,
        estimate,
        resolved_by,
        by_gateway: _,
        reported: _,
        slots_returned,
        settled_as_held,
        disputed,
        budget_hold,
    } = extras;
    let is_usual = !slots_returned && !settled_as_held && disputed.is_none() && budget_hold.is_none();
    is_usual
        && asked.is_empty()
        && resolved_by.is_none()
        && estimate.is_none_or(|estimate| estimate.correction.is_none())
}

/// The state, the tier, and a flag for each optional field. `operation_suffix` is `None` if there is no operation id.
#[inline(always)]
fn encode_flags(
    row: &BookReservation,
    packed_extras: Option<&Extras>,
    operation_suffix: Option<Suffix>,
) -> u32 {
    let flag = |flag: u32, is_set: bool| if is_set { flag } else { 0 };
    let suffix_flag = match operation_suffix {
        Some(Suffix::Own) => OWN,
        Some(Suffix::Ulid(_)) => ULID,
        Some(Suffix::Uuid(_)) => UUID,
        _ => 0,
    };
    row.state as u32
        | (row.tier as u32) << TIER_SHIFT
        | flag(STARTED, row.started_at_ms != 0)
        | flag(UNKNOWN, row.unknown_at_ms != 0)
        | flag(ENDED, row.ended.is_some())
        | flag(OPERATION, operation_suffix.is_some())
        | suffix_flag
        | flag(EXTRAS, packed_extras.is_some())
        | flag(KEY, packed_extras.is_some_and(|extras| extras.key.is_some()))
        | flag(BY_GATEWAY, packed_extras.is_some_and(|extras| extras.by_gateway))
        | flag(REPORTED, packed_extras.is_some_and(|extras| extras.reported))
        | flag(ESTIMATED, packed_extras.is_some_and(|extras| extras.estimate.is_some()))
}

/// Writes packed bytes into a buffer that is large enough.
struct Writer<'a> {
    buffer: &'a mut [u8; BYTES_MAX],
    length: usize,
}

impl Writer<'_> {
    #[inline(always)]
    fn write_raw(&mut self, bytes: &[u8]) {
        self.buffer[self.length..][..bytes.len()].copy_from_slice(bytes);
        self.length.increase(bytes.len());
    }

    #[inline(always)]
    fn write_number(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.write_raw(&[number as u8 | 0x80]);
            number >>= 7;
        }
        self.write_raw(&[number as u8]);
    }

    /// Writes a number as its difference to another, which may be larger.
    #[inline(always)]
    fn write_difference(&mut self, number: u64, other: u64) {
        let difference = number.wrapping_sub(other) as i64;
        // Zigzag encoding: the sign moves to the lowest bit, so small negative differences are short too.
        self.write_number((difference << 1 ^ difference >> 63) as u64);
    }

    #[inline(always)]
    fn write_amounts(&mut self, amounts: &Amounts) {
        self.write_raw(&[amounts.unit_bits()]);
        for (_, amount) in amounts.iter() {
            self.write_number(amount);
        }
    }

    #[inline(always)]
    fn write_text(&mut self, text: &str) {
        self.write_number(text.len() as u64);
        self.write_raw(text.as_bytes());
    }
}

/// Reads packed bytes. It reads exactly as far as the writer wrote.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(length);
        self.0 = rest;
        taken
    }

    fn read_raw<const N: usize>(&mut self) -> [u8; N] {
        let mut raw = [0; N];
        raw.copy_from_slice(self.take(N));
        raw
    }

    #[inline(always)]
    fn read_number(&mut self) -> u64 {
        let mut number = 0;
        let mut shift = 0_u32;
        loop {
            let [byte] = self.read_raw();
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return number;
            }
            shift.increase(7);
        }
    }

    #[inline(always)]
    fn read_difference(&mut self, other: u64) -> u64 {
        let folded = self.read_number();
        other.wrapping_add(folded >> 1 ^ (folded & 1).wrapping_neg())
    }

    #[inline(always)]
    fn read_amounts(&mut self) -> Amounts {
        let [mask] = self.read_raw();
        let mut amounts = Amounts::NONE;
        for unit in Unit::ALL.into_iter().filter(|unit| mask & 1 << *unit as u8 != 0) {
            amounts.set(unit, Some(self.read_number()));
        }
        amounts
    }

    #[inline(always)]
    fn read_text(&mut self) -> &'a str {
        let length = self.read_number() as usize;
        // Only whole texts are written.
        std::str::from_utf8(self.take(length)).unwrap_or_default()
    }
}

impl Packed {
    /// Packs a reservation. `hash`: the hash of its row, kept while it is open.
    pub(crate) fn new(row: &BookReservation, hash: u128, scratch: &mut Scratch) -> Packed {
        let bytes = Bytes::Outside(Box::default());
        let mut packed = Packed { id: row.id.to_sort_key(), hold: Arc::clone(&row.hold), rare: None, bytes };
        packed.update(row, hash, scratch);
        packed
    }

    /// Packs a later state of the same reservation. Its id and its hold never change.
    pub(crate) fn update(&mut self, row: &BookReservation, hash: u128, scratch: &mut Scratch) {
        debug_assert!(self.id() == row.id && Arc::ptr_eq(&self.hold, &row.hold));
        let mut out = Writer { buffer: &mut scratch.0, length: 0 };
        let packed_extras = row.extras.as_deref().filter(|extras| can_be_packed(extras));
        let operation = row.operation.as_ref().map(|operation| split(operation, row.id));
        let key = packed_extras.and_then(|extras| extras.key.as_ref());
        let flags = encode_flags(row, packed_extras, operation.as_ref().map(|(_, suffix)| *suffix));

        out.write_raw(&(flags as u16).to_le_bytes());
        if row.ended.is_none() {
            out.write_raw(&hash.to_le_bytes());
        }

        // The fields that every reservation has.
        out.write_raw(&row.request_digest);
        out.write_number(row.generation);
        out.write_amounts(&row.reserved);
        out.write_difference(row.reserved_at_ms, row.id.time_ms());
        out.write_number(row.reserved_revision);
        out.write_difference(row.expires_at_ms, row.reserved_at_ms);
        out.write_number(row.grace_ms);

        // This field needs no flag, because the hold says whether it is present.
        if !row.hold.rate_lineages.is_empty() {
            out.write_number(row.rate_tokens);
        }

        // The optional fields. A time of 0 means that the step has not happened.
        if row.started_at_ms != 0 {
            out.write_difference(row.started_at_ms, row.reserved_at_ms);
        }
        if row.unknown_at_ms != 0 {
            out.write_difference(row.unknown_at_ms, row.reserved_at_ms);
        }
        if let Some((prefix, suffix)) = operation {
            out.write_text(prefix);
            if let Suffix::Ulid(id) | Suffix::Uuid(id) = suffix {
                out.write_raw(&id.to_le_bytes());
            }
        }
        if let Some(key) = key {
            out.write_text(key.as_str());
        }
        if let Some(ended) = &row.ended {
            out.write_difference(ended.at_ms, row.reserved_at_ms);
            out.write_difference(ended.revision, row.reserved_revision);
            out.write_difference(ended.forget_at_ms, ended.at_ms);
            out.write_amounts(&ended.actual);
            out.write_amounts(&ended.debt);
        }

        // Stores the bytes, inline if they fit. What could not be packed is stored beside them.
        self.bytes = match (out.length, out.buffer.first_chunk()) {
            (length @ 0..=BYTES_INSIDE, Some(bytes)) => Bytes::Inside { length: length as u8, bytes: *bytes },
            (length, _) => Bytes::Outside(out.buffer[..length].into()),
        };
        let extras = row.extras.as_ref().filter(|_| packed_extras.is_none());
        let is_rare = row.shadow.is_some() || extras.is_some();
        self.rare =
            is_rare.then(|| Arc::new(RareFields { shadow: row.shadow.clone(), extras: extras.cloned() }));
    }

    pub(crate) fn id(&self) -> ReservationId {
        ReservationId::from_sort_key(self.id)
    }

    pub(crate) fn hold(&self) -> &Arc<Hold> {
        &self.hold
    }

    fn bytes(&self) -> &[u8] {
        match &self.bytes {
            Bytes::Inside { length, bytes } => &bytes[..usize::from(*length)],
            Bytes::Outside(bytes) => bytes,
        }
    }

    fn flags(&self) -> u32 {
        u32::from(u16::from_le_bytes(Reader(self.bytes()).read_raw()))
    }

    pub(crate) fn is_open(&self) -> bool {
        self.flags() & ENDED == 0
    }

    /// The hash of the reservation's row. `None`: the reservation has ended.
    pub(crate) fn hash(&self) -> Option<u128> {
        (self.flags() & ENDED == 0).then(|| u128::from_le_bytes(Reader(&self.bytes()[2..]).read_raw()))
    }

    pub(crate) fn unpack(&self) -> BookReservation {
        self.unpack_with(Arc::clone(&self.hold))
    }

    pub(crate) fn to_record(&self) -> ReservationRow {
        self.unpack_with(&*self.hold).into_record()
    }

    #[inline]
    fn unpack_with<H>(&self, hold: H) -> BookReservation<H> {
        let id = self.id();
        let flags = self.flags();
        let has = |flag: u32| flags & flag != 0;
        // Skips the flags (2 bytes) and, for an open reservation, the hash (16 bytes).
        let mut reader = Reader(&self.bytes()[if has(ENDED) { 2 } else { 18 }..]);

        // The fields that every reservation has.
        let request_digest = reader.read_raw();
        let generation = reader.read_number();
        let reserved = reader.read_amounts();
        let reserved_at_ms = reader.read_difference(id.time_ms());
        let reserved_revision = reader.read_number();
        let expires_at_ms = reader.read_difference(reserved_at_ms);
        let grace_ms = reader.read_number();
        let rate_tokens = if self.hold.rate_lineages.is_empty() { 0 } else { reader.read_number() };

        // The optional fields. A time of 0 means that the step has not happened.
        let started_at_ms = if has(STARTED) { reader.read_difference(reserved_at_ms) } else { 0 };
        let unknown_at_ms = if has(UNKNOWN) { reader.read_difference(reserved_at_ms) } else { 0 };
        let operation = has(OPERATION).then(|| {
            let prefix = reader.read_text();
            let suffix = match flags & (OWN | ULID | UUID) {
                OWN => Suffix::Own,
                ULID => Suffix::Ulid(u128::from_le_bytes(reader.read_raw())),
                UUID => Suffix::Uuid(u128::from_le_bytes(reader.read_raw())),
                _ => Suffix::Nothing,
            };
            join(prefix, suffix, id)
        });
        let key = has(KEY).then(|| IdempotencyKey::new_unchecked(reader.read_text()));
        let ended = has(ENDED).then(|| {
            let at_ms = reader.read_difference(reserved_at_ms);
            let revision = reader.read_difference(reserved_revision);
            let forget_at_ms = reader.read_difference(at_ms);
            let actual = reader.read_amounts();
            let debt = reader.read_amounts();
            Box::new(ReservationEnd { at_ms, revision, forget_at_ms, actual, debt })
        });

        // The extras come from the flags if they were packed.
        let rare = self.rare.as_deref();
        let extras = if has(EXTRAS) {
            let estimate = has(ESTIMATED).then(Estimate::default);
            let by_gateway = has(BY_GATEWAY);
            let reported = has(REPORTED);
            Some(Arc::new(Extras { key, estimate, by_gateway, reported, ..Extras::default() }))
        } else {
            rare.and_then(|rare| rare.extras.clone())
        };
        BookReservation {
            id,
            request_digest,
            hold,
            generation,
            tier: TIERS[((flags >> TIER_SHIFT) & TIER_MASK) as usize],
            state: STATES[(flags & STATE_MASK) as usize],
            reserved,
            rate_tokens,
            reserved_at_ms,
            reserved_revision,
            expires_at_ms,
            grace_ms,
            operation,
            started_at_ms,
            unknown_at_ms,
            shadow: rare.and_then(|rare| rare.shadow.clone()),
            ended,
            extras,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::answer::Correction;
    use crate::record::Subject;

    fn plain() -> BookReservation {
        let subject = Subject { tenant: "t".parse().unwrap(), user: None, route: "chat".parse().unwrap() };
        BookReservation {
            id: ReservationId::from_parts(1_800_000_000_000, 1 << 70),
            request_digest: [7; 32],
            hold: Arc::new(Hold::new(subject, Box::default())),
            generation: 300,
            tier: Tier::DegradedHeavy,
            state: State::Reserved,
            reserved: Amounts::NONE.with(Unit::Requests, 1).with(Unit::Tokens, 4_000).with(Unit::Slots, 1),
            rate_tokens: 0,
            reserved_at_ms: 1_800_000_000_020,
            reserved_revision: 1 << 40,
            expires_at_ms: 1_800_000_060_020,
            grace_ms: 1_000,
            operation: None,
            started_at_ms: 0,
            unknown_at_ms: 0,
            shadow: None,
            ended: None,
            extras: None,
        }
    }

    fn check(row: &BookReservation) -> Packed {
        let packed = Packed::new(row, 5, &mut Scratch::default());
        assert_eq!(packed.unpack(), *row);
        assert_eq!((packed.id(), packed.hash()), (row.id, row.ended.is_none().then_some(5)));
        packed
    }

    /// A typical reservation never needs memory outside its row.
    #[test]
    fn usual_reservations_fit_into_a_row() {
        let is_inside = |packed: Packed| matches!(packed.bytes, Bytes::Inside { .. });
        let mut row = plain();
        row.reserved.set(Unit::Micros, Some(3_000_000));
        Arc::make_mut(&mut row.hold).rate_lineages = Box::new([4]);
        row.rate_tokens = 200_000;
        assert!(is_inside(check(&row)));
        row.state = State::Started;
        row.operation = Some(format!("gateway-1/{}", row.id).parse().unwrap());
        row.started_at_ms = row.reserved_at_ms + 70;
        row.expires_at_ms = row.started_at_ms + 900_000;
        assert!(is_inside(check(&row)));
        row.state = State::Settled;
        let (at_ms, revision) = (row.started_at_ms + 30_000, row.reserved_revision + 3_000_000);
        let (forget_at_ms, actual, debt) = (at_ms + 905_000, row.reserved, Amounts::NONE);
        row.ended = Some(Box::new(ReservationEnd { at_ms, revision, forget_at_ms, actual, debt }));
        assert!(is_inside(check(&row)));
    }

    #[test]
    fn every_value_comes_back() {
        let (none, most) = (Amounts::NONE, Amounts::NONE.with(Unit::Tokens, u64::MAX).with(Unit::Micros, 0));
        let key: Option<IdempotencyKey> = Some("k".repeat(128).parse().unwrap());
        let estimate = |correction| Some(Estimate { correction });
        let correction = Correction { at_ms: 1, revision: 2, actual: most, debt: none };
        let actor = Some("ops".parse().unwrap());
        let extras = [
            None,
            Some(Extras::default()),
            Some(Extras { key: key.clone(), ..Extras::default() }),
            Some(Extras { key, estimate: estimate(None), ..Extras::default() }),
            Some(Extras { asked: most, ..Extras::default() }),
            Some(Extras { by_gateway: true, ..Extras::default() }),
            Some(Extras { reported: true, ..Extras::default() }),
            Some(Extras {
                by_gateway: true,
                slots_returned: true,
                settled_as_held: true,
                ..Extras::default()
            }),
            Some(Extras { estimate: estimate(Some(correction)), resolved_by: actor, ..Extras::default() }),
        ];
        let shadow = Some(Arc::new(ShadowDecision::Admitted { tier: Tier::DegradedLight }));
        for (number, extras) in extras.into_iter().enumerate() {
            for time in [0, 1, 1_800_000_000_000, u64::MAX] {
                let mut row = BookReservation { extras: extras.clone().map(Arc::new), ..plain() };
                (row.tier, row.reserved) = (TIERS[number % 3], most);
                (row.reserved_at_ms, row.reserved_revision, row.grace_ms, row.generation) =
                    (time, time, time, time);
                check(&row);
                (row.started_at_ms, row.unknown_at_ms, row.expires_at_ms) = (time, u64::MAX - time, 9);
                row.operation = Some("o".repeat(128).parse().unwrap());
                check(&row);
                row.shadow = shadow.clone().filter(|_| number % 2 == 0);
                row.ended = Some(Box::new(ReservationEnd {
                    at_ms: u64::MAX - time,
                    revision: time / 2,
                    forget_at_ms: 0,
                    actual: none,
                    debt: most,
                }));
                for state in STATES {
                    row.state = state;
                    check(&row);
                }
            }
        }
    }
}
