//! A buffer into which a row writes its fields to be hashed for the digest. The bytes are never stored, and a restored
//! book is hashed again. So their layout may change with the rules version.

use crate::exact::Exact;

/// A buffer that rows write themselves into, fixed-size fields first and every text with its length.
#[derive(Clone, Debug, Default)]
pub(crate) struct RowBytes {
    /// Not a `Vec`: the compiler would read its length from memory again after each write.
    buffer: Box<[u8]>,
    length: usize,
}

#[cold]
fn grow_buffer(buffer: Box<[u8]>, length: usize) -> Box<[u8]> {
    let mut buffer = buffer.into_vec();
    buffer.resize(length.next_power_of_two().max(256), 0);
    buffer.into()
}

impl RowBytes {
    pub(crate) fn clear(&mut self) {
        self.length = 0;
    }

    pub(crate) fn as_slice(&self) -> &[u8] {
        &self.buffer[..self.length]
    }

    /// Bytes without their length.
    #[inline]
    pub(crate) fn put_raw(&mut self, value: &[u8]) {
        let from = self.length;
        let to = self.length.plus(value.len());
        if to > self.buffer.len() {
            self.buffer = grow_buffer(std::mem::take(&mut self.buffer), to);
        }
        self.buffer[from..to].copy_from_slice(value);
        self.length = to;
    }

    #[inline]
    pub(crate) fn put_u8(&mut self, value: u8) {
        self.put_raw(&[value]);
    }

    #[inline]
    pub(crate) fn put_u32(&mut self, value: u32) {
        self.put_raw(&value.to_le_bytes());
    }

    #[inline]
    pub(crate) fn put_u64(&mut self, value: u64) {
        self.put_raw(&value.to_le_bytes());
    }

    #[inline]
    pub(crate) fn put_u128(&mut self, value: u128) {
        self.put_raw(&value.to_le_bytes());
    }

    /// Numbers whose count is fixed.
    #[inline]
    pub(crate) fn put_words<const N: usize>(&mut self, words: [u64; N]) {
        self.put_raw(words.map(u64::to_le_bytes).as_flattened());
    }

    /// Numbers that rarely need more than 64 bits: the low halves, a flag, and the high halves if any of them is not 0.
    #[inline]
    pub(crate) fn put_wide<const N: usize>(&mut self, values: [u128; N]) {
        self.put_words(values.map(|value| value as u64));
        let high = values.map(|value| (value >> 64) as u64);
        let follow = high.iter().fold(0, |any, half| any | half) != 0;
        self.put_u8(u8::from(follow));
        if follow {
            self.put_words(high);
        }
    }

    /// Numbers that are nearly always all 0: a flag, and all of them if any is not 0.
    #[inline]
    pub(crate) fn put_rare<const N: usize>(&mut self, values: [u128; N]) {
        let any = values.iter().fold(0, |any, value| any | value) != 0;
        self.put_u8(u8::from(any));
        if any {
            for value in values {
                self.put_u128(value);
            }
        }
    }

    /// A mask of the numbers that are there, then all numbers, with 0 for a missing one.
    #[inline]
    pub(crate) fn put_options<const N: usize>(&mut self, values: [Option<u64>; N]) {
        const { assert!(N <= u8::BITS as usize) };
        self.put_u8(pack_bits(values.map(|value| value.is_some())));
        self.put_words(values.map(Option::unwrap_or_default));
    }

    #[inline]
    pub(crate) fn put_option(&mut self, value: Option<u64>) {
        self.put_u8(u8::from(value.is_some()));
        self.put_u64(value.unwrap_or(0));
    }

    #[inline]
    pub(crate) fn put_bytes(&mut self, value: &[u8]) {
        self.put_u32(value.len() as u32);
        self.put_raw(value);
    }

    #[inline]
    pub(crate) fn put_text(&mut self, value: &str) {
        self.put_bytes(value.as_bytes());
    }

    #[inline]
    pub(crate) fn put_optional_text(&mut self, value: Option<&str>) {
        self.put_u8(u8::from(value.is_some()));
        match value {
            Some(text) => self.put_text(text),
            None => self.put_u32(0),
        }
    }
}

/// Packs two 32-bit numbers into one 64-bit number.
pub(crate) fn pack_pair(a: u32, b: u32) -> u64 {
    u64::from(a) << 32 | u64::from(b)
}

fn pack_bits<const N: usize>(bits: [bool; N]) -> u8 {
    bits.into_iter().enumerate().fold(0, |mask, (bit, set)| mask | u8::from(set) << bit)
}
