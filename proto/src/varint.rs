//! Protobuf's numbers for the messages that are written by hand. Most keys, lengths and amounts take one byte, and that case is
//! inlined.

use prost::encoding::decode_varint;

#[inline]
pub(crate) fn push_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Takes a number from the beginning of `bytes`. `None` if they begin with none.
#[inline]
pub(crate) fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    match bytes.split_first() {
        Some((&value, rest)) if value < 0x80 => {
            *bytes = rest;
            Some(value.into())
        }
        _ => take_long(bytes),
    }
}

#[inline(never)]
fn take_long(bytes: &mut &[u8]) -> Option<u64> {
    decode_varint(bytes).ok()
}
