//! Protobuf's numbers for the messages that are written by hand. Most keys, lengths and amounts take one byte, and that case is
//! inlined.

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

#[inline]
fn take_long(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for (at, byte) in bytes.iter().take(10).enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * at);
        if *byte < 0x80 {
            *bytes = &bytes[at + 1..];
            // The tenth byte has only the last of 64 bits.
            return (at < 9 || *byte < 2).then_some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_the_generated_code_reads_them() {
        for (length, fill) in (0..12).flat_map(|length| [0x80, 0xd5, 0xff].map(|fill| (length, fill))) {
            for end in (0..=u8::MAX).flat_map(|last| [vec![last], vec![last, 1]]) {
                let bytes = [vec![fill; length], end].concat();
                let (mut ours, mut theirs) = (&bytes[..], &bytes[..]);
                let expected = prost::encoding::decode_varint(&mut theirs).ok().map(|value| (value, theirs));
                assert_eq!(take_varint(&mut ours).map(|value| (value, ours)), expected, "{bytes:?}");
            }
        }
    }
}
