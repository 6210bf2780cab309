//! The pieces of a stored table: lists of numbers, and parts that are compressed each by itself. node/FORMATS.md describes the bytes.

use std::io;

use prost::encoding::{decode_varint, encode_varint};

use crate::storage::limits::USAGE_BLOCK_BYTES_MAX;
use crate::storage::usage::compression::{compress, decompress};

/// A shorter part is not worth a zstd frame.
const COMPRESSED_BYTES_MIN: usize = 64;

/// Appends numbers as their distances from the least one. All lowest bytes come first, then all second bytes, and so on, as far as
/// any distance needs them. The first number stands apart, because no earlier value predicts it.
pub(super) fn put_numbers(numbers: &[u64], out: &mut Vec<u8>) {
    encode_varint(numbers.len() as u64, out);
    let Some((first, rest)) = numbers.split_first() else { return };
    encode_varint(*first, out);
    let Some(second) = rest.first() else { return };
    // Most columns are constant, and this test is much quicker than finding the range.
    if rest.iter().fold(0, |differing, number| differing | number ^ second) == 0 {
        encode_varint(*second, out);
        return out.push(0);
    }
    // A difference may be negative.
    let (least, most) = rest.iter().fold((i64::MAX, i64::MIN), |(least, most), number| {
        (least.min(number.cast_signed()), most.max(number.cast_signed()))
    });
    let width = most.abs_diff(least).bit_width().div_ceil(8);
    let least = least.cast_unsigned();
    encode_varint(least, out);
    out.push(width as u8);
    for byte in 0..width {
        out.extend(rest.iter().map(|number| (number.wrapping_sub(least) >> (8 * byte)) as u8));
    }
}

/// Takes what [`put_numbers`] has written. `None`: it is malformed, or has more than `count_max` numbers.
pub(super) fn take_numbers(bytes: &mut &[u8], count_max: usize) -> Option<Vec<u64>> {
    let count = take_length(bytes).filter(|count| *count <= count_max)?;
    if count == 0 {
        return Some(Vec::new());
    }
    let first = decode_varint(bytes).ok()?;
    if count == 1 {
        return Some(vec![first]);
    }
    let mut numbers = vec![decode_varint(bytes).ok()?; count];
    numbers[0] = first;
    let width = *bytes.split_off_first().filter(|width| **width <= 8)?;
    for byte in 0..width {
        for (number, more) in numbers[1..].iter_mut().zip(bytes.split_off(..count - 1)?) {
            *number = number.wrapping_add(u64::from(*more) << (8 * byte));
        }
    }
    Some(numbers)
}

fn take_length(bytes: &mut &[u8]) -> Option<usize> {
    usize::try_from(decode_varint(bytes).ok()?).ok()
}

/// Appends a part, compressed if that makes it shorter.
pub(super) fn put_part(plain: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let compressed = if plain.len() < COMPRESSED_BYTES_MIN { None } else { Some(compress(plain)?) };
    let stored = compressed.as_deref().filter(|compressed| compressed.len() < plain.len()).unwrap_or(plain);
    encode_varint(plain.len() as u64, out);
    encode_varint(stored.len() as u64, out);
    out.extend_from_slice(stored);
    Ok(())
}

/// A part that is not read yet.
pub(super) struct Part<'a> {
    plain_bytes: usize,
    stored: &'a [u8],
}

impl<'a> Part<'a> {
    pub(super) fn take(bytes: &mut &'a [u8]) -> Option<Part<'a>> {
        let plain_bytes = take_length(bytes).filter(|length| *length <= USAGE_BLOCK_BYTES_MAX)?;
        let stored_bytes = take_length(bytes)?;
        Some(Part { plain_bytes, stored: bytes.split_off(..stored_bytes)? })
    }

    pub(super) fn read(&self) -> Option<Vec<u8>> {
        if self.stored.len() == self.plain_bytes {
            return Some(self.stored.to_vec());
        }
        decompress(self.stored, self.plain_bytes).ok()
    }
}
