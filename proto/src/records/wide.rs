//! Converts 128-bit numbers to and from messages, since protobuf has no such type. An absent message means 0.

use crate::table::field_types;
use crate::v1;

field_types! {
    u128 as Option<v1::Wide>: |it| encode_u128(*it), |_, wire| Ok(decode_u128(*wire));
    i128 as Option<v1::SignedWide>: |it| encode_i128(*it), |_, wire| Ok(decode_i128(*wire));
}

pub(crate) fn encode_u128(number: u128) -> Option<v1::Wide> {
    (number != 0).then_some(v1::Wide { low: number as u64, high: (number >> 64) as u64 })
}

pub(crate) fn decode_u128(wire: Option<v1::Wide>) -> u128 {
    wire.map_or(0, |v1::Wide { low, high }| u128::from(high) << 64 | u128::from(low))
}

pub(super) fn encode_i128(number: i128) -> Option<v1::SignedWide> {
    let zigzag = (number << 1 ^ number >> 127) as u128;
    (zigzag != 0).then_some(v1::SignedWide { low: zigzag as u64, high: (zigzag >> 64) as u64 })
}

pub(super) fn decode_i128(wire: Option<v1::SignedWide>) -> i128 {
    wire.map_or(0, |v1::SignedWide { low, high }| {
        let zigzag = u128::from(high) << 64 | u128::from(low);
        (zigzag >> 1) as i128 ^ -((zigzag & 1) as i128)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edges_come_back() {
        for edge in [0, 1, u128::from(u64::MAX), 1 << 64, u128::MAX] {
            assert_eq!(decode_u128(encode_u128(edge)), edge);
        }
        for edge in [0, 1, -1, i128::from(i64::MIN), i128::MAX, i128::MIN] {
            assert_eq!(decode_i128(encode_i128(edge)), edge);
        }
        assert_eq!(encode_i128(-1), Some(v1::SignedWide { low: 1, high: 0 }));
    }
}
