//! Protobuf's numbers for the messages that are written by hand. Most keys, lengths and amounts take one or two bytes, and
//! writing these is inlined.
//!
//! A *varint* stores 7 bits of a number in each byte, lowest bits first. The top bit is set in all bytes but the last.

/// The highest bit of each byte. It says that another byte follows.
const MORE: u64 = 0x8080_8080_8080_8080;

#[inline]
pub(crate) fn push_varint(out: &mut Vec<u8>, value: u64) {
    match value {
        ..0x80 => out.push(value as u8),
        0x80..0x4000 => out.extend_from_slice(&[value as u8 | 0x80, (value >> 7) as u8]),
        _ => push_long(out, value),
    }
}

/// Writes the key of a field, and its number or length.
#[inline]
pub(crate) fn push_field(out: &mut Vec<u8>, key: u32, value: u64) {
    if key < 0x80 && value < 0x80 {
        out.extend_from_slice(&[key as u8, value as u8]);
    } else {
        push_varint(out, key.into());
        push_varint(out, value);
    }
}

/// Writes up to 8 bytes at once.
fn push_long(out: &mut Vec<u8>, value: u64) {
    // Spread the lowest 56 bits over 8 bytes: split them into groups of 28 bits, then of 14, then of 7.
    let word = value & 0x0fff_ffff | (value & 0x00ff_ffff_f000_0000) << 4;
    let word = word & 0x0000_3fff_0000_3fff | (word & 0x0fff_c000_0fff_c000) << 2;
    let word = word & 0x007f_007f_007f_007f | (word & 0x3f80_3f80_3f80_3f80) << 1;
    if value >> 56 != 0 {
        out.extend_from_slice(&(word | MORE).to_le_bytes());
        return push_varint(out, value >> 56);
    }
    // Write all 8 bytes, with the top bit set in each used byte but the last. Then cut off the unused bytes.
    let unused_bytes = word.leading_zeros() as usize / 8;
    let old_len = out.len();
    out.extend_from_slice(&(word | MORE >> (8 * unused_bytes + 8)).to_le_bytes());
    out.truncate(old_len + 8 - unused_bytes);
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
    // The fast path: at least 8 bytes are left, and the number ends within them.
    if let Some(word) =
        bytes.first_chunk().copied().map(u64::from_le_bytes).filter(|word| word & MORE != MORE)
    {
        let encoded_bits = (!word & MORE).trailing_zeros() + 1;
        *bytes = &bytes[encoded_bits as usize / 8..];
        // The steps of `push_long`, backwards.
        let word = word & u64::MAX >> (64 - encoded_bits);
        let word = word & 0x007f_007f_007f_007f | word >> 1 & 0x3f80_3f80_3f80_3f80;
        let word = word & 0x0000_3fff_0000_3fff | word >> 2 & 0x0fff_c000_0fff_c000;
        return Some(word & 0x0fff_ffff | word >> 4 & 0x00ff_ffff_f000_0000);
    }
    // The slow path, one byte at a time.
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
    fn numbers_are_written_as_the_generated_code_writes_them() {
        let patterns = [u64::MAX, 1 << 63, 0x9e37_79b9_7f4a_7c15, 0];
        for value in (0..64).flat_map(|shift| patterns.map(|pattern| pattern >> shift)) {
            let (mut ours, mut theirs) = (vec![7], vec![7]);
            push_varint(&mut ours, value);
            prost::encoding::encode_varint(value, &mut theirs);
            assert_eq!(ours, theirs, "{value}");
        }
    }

    #[test]
    fn numbers_are_read_as_the_generated_code_reads_them() {
        for (length, fill) in (0..12).flat_map(|length| [0x80, 0xd5, 0xff].map(|fill| (length, fill))) {
            for end in
                (0..=u8::MAX).flat_map(|last| [vec![last], vec![last, 1], vec![last, 1, 2, 3, 4, 5, 6, 7]])
            {
                let bytes = [vec![fill; length], end].concat();
                let (mut ours, mut theirs) = (&bytes[..], &bytes[..]);
                let expected = prost::encoding::decode_varint(&mut theirs).ok().map(|value| (value, theirs));
                assert_eq!(take_varint(&mut ours).map(|value| (value, ours)), expected, "{bytes:?}");
            }
        }
    }
}
