//! A request body that consists of several buffers, so that they need not be copied into one.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes};

/// Bytes that are sent one piece after the other, without being copied together. Clones share the bytes.
#[derive(Clone, Debug, Default)]
pub struct Pieces(VecDeque<Bytes>);

impl Pieces {
    /// The pieces in their order. None is empty.
    pub fn iter(&self) -> impl Iterator<Item = &Bytes> {
        self.0.iter()
    }

    /// All bytes in one place. Copies them if there are several pieces.
    pub fn joined(&self) -> Bytes {
        match self.0.front() {
            Some(whole) if self.0.len() == 1 => whole.clone(),
            _ => self.clone().copy_to_bytes(self.remaining()),
        }
    }
}

impl FromIterator<Bytes> for Pieces {
    fn from_iter<I: IntoIterator<Item = Bytes>>(pieces: I) -> Pieces {
        // For a reader of `Buf`, an empty chunk is the end.
        Pieces(pieces.into_iter().filter(|piece| !piece.is_empty()).collect())
    }
}

impl From<Bytes> for Pieces {
    fn from(whole: Bytes) -> Pieces {
        Pieces::from_iter([whole])
    }
}

impl Buf for Pieces {
    fn remaining(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    fn chunk(&self) -> &[u8] {
        self.0.front().map_or(&[], |piece| piece)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        for (slice, piece) in slices.iter_mut().zip(&self.0) {
            *slice = IoSlice::new(piece);
        }
        slices.len().min(self.0.len())
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(piece) = self.0.front_mut() {
            if count < piece.len() {
                return piece.advance(count);
            }
            count -= piece.len();
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_may_end_anywhere() {
        let pieces: Pieces = ["", "ab", "", "c", "def"].into_iter().map(Bytes::from).collect();
        for written in 0..=6 {
            let mut rest = pieces.clone();
            rest.advance(written);
            assert_eq!(rest.joined(), "abcdef"[written..]);
            let mut slices = [IoSlice::new(&[]); 4];
            let count = rest.chunks_vectored(&mut slices);
            let offered: Vec<u8> = slices[..count].iter().flat_map(|slice| slice.to_vec()).collect();
            assert_eq!(offered, "abcdef".as_bytes()[written..]);
        }
    }
}
