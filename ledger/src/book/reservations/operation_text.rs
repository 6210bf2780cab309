//! Stores the id of an operation in few bytes. Most of these texts end with a ULID or a UUID, often the reservation's
//! own id. So the text is split into a prefix and a suffix, and the suffix is stored as a number or left out.

use crate::exact::Exact;
use crate::ids::{OperationId, ReservationId};

/// The suffix of an operation id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Suffix {
    Nothing,
    /// The id of the reservation.
    Own,
    Ulid(u128),
    Uuid(u128),
}

const ULID_BYTES: usize = 26;
const UUID_BYTES: usize = 36;

/// Splits an operation id into its prefix and its suffix.
pub(crate) fn split(operation: &OperationId, reservation_id: ReservationId) -> (&str, Suffix) {
    let text = operation.as_str();
    let split_off_suffix = |bytes: usize| text.split_at_checked(text.len().checked_sub(bytes)?);
    if let Some((prefix, end)) = split_off_suffix(ULID_BYTES)
        && format_ulid(reservation_id.0, &mut [0; ULID_BYTES]) == end
    {
        return (prefix, Suffix::Own);
    }
    if let Some((prefix, end)) = split_off_suffix(ULID_BYTES)
        && let Ok(id) = ulid::Ulid::from_string(end)
        && format_ulid(id.0, &mut [0; ULID_BYTES]) == end
    {
        return (prefix, Suffix::Ulid(id.0));
    }
    if let Some((prefix, end)) = split_off_suffix(UUID_BYTES)
        && let Some(id) = read_uuid(end)
    {
        return (prefix, Suffix::Uuid(id));
    }
    (text, Suffix::Nothing)
}

/// Rebuilds an operation id from its prefix and its suffix.
pub(crate) fn join(prefix: &str, suffix: Suffix, reservation_id: ReservationId) -> OperationId {
    let ulid = |id: u128| [prefix, format_ulid(id, &mut [0; ULID_BYTES])].concat();
    match suffix {
        Suffix::Nothing => OperationId::new_unchecked(prefix),
        Suffix::Own => OperationId::new_unchecked(&ulid(reservation_id.0)),
        Suffix::Ulid(id) => OperationId::new_unchecked(&ulid(id)),
        Suffix::Uuid(id) => OperationId::new_unchecked(&format!("{prefix}{}", format_uuid(id))),
    }
}

fn format_ulid(id: u128, buffer: &mut [u8; ULID_BYTES]) -> &str {
    ulid::Ulid(id).array_to_str(buffer)
}

fn format_uuid(id: u128) -> String {
    // Takes `digits` hexadecimal digits, after skipping the lowest `from` digits.
    let part = |from: u32, digits: u32| (id >> from.times(4)) & (1 << digits.times(4)).minus(1);
    format!(
        "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
        part(24, 8),
        part(20, 4),
        part(16, 4),
        part(12, 4),
        part(0, 12)
    )
}

/// Reads a UUID in its usual form, in lower case.
fn read_uuid(text: &str) -> Option<u128> {
    text.bytes().enumerate().try_fold(0, |id, (position, byte)| match (position, byte) {
        (8 | 13 | 18 | 23, b'-') => Some(id),
        (8 | 13 | 18 | 23, _) => None,
        (_, b'0'..=b'9') => Some(id << 4 | u128::from(byte.minus(b'0'))),
        (_, b'a'..=b'f') => Some(id << 4 | u128::from(byte.minus(b'a').plus(10))),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn a_joined_id_is_the_one_that_was_split() {
        let own: ReservationId = "01ARZ3NDEKTSV4RRFFQ69G5FAV".parse().unwrap();
        let (ulid, uuid) =
            (0x0190_0000_0000_0000_0000_0000_0000_00ff, 0xf81d_4fae_7dec_11d0_a765_00a0_c91e_6bf6);
        for (text, ending) in [
            ("gateway-1/01ARZ3NDEKTSV4RRFFQ69G5FAV", Suffix::Own),
            ("01J0000000000000000000007Z", Suffix::Ulid(ulid)),
            ("f81d4fae-7dec-11d0-a765-00a0c91e6bf6", Suffix::Uuid(uuid)),
            ("run.f81d4fae-7dec-11d0-a765-00a0c91e6bf6", Suffix::Uuid(uuid)),
            // Not written as this program writes ids.
            ("gateway-1/01arz3ndektsv4rrffq69g5fav", Suffix::Nothing),
            ("F81D4FAE-7DEC-11D0-A765-00A0C91E6BF6", Suffix::Nothing),
            ("f81d4fae-7dec-11d0-a765x00a0c91e6bf6", Suffix::Nothing),
            ("81ARZ3NDEKTSV4RRFFQ69G5FAV", Suffix::Nothing),
            ("operation-1", Suffix::Nothing),
            ("o", Suffix::Nothing),
        ] {
            let operation: OperationId = text.parse().unwrap();
            let (beginning, found) = split(&operation, own);
            assert_eq!(found, ending, "{text}");
            assert_eq!(join(beginning, found, own), operation);
        }
    }
}
