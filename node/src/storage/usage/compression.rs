//! Compresses the rows of the usage record with zstd. Each thread reuses its contexts, because new ones would allocate memory again.

use std::cell::Cell;
use std::io;

use zstd::bulk::{Compressor, Decompressor};

/// The fastest level of zstd that codes entropy.
const LEVEL: i32 = 1;

pub(super) fn compress(plain: &[u8]) -> io::Result<Vec<u8>> {
    thread_local!(static KEPT: Cell<Option<Compressor<'static>>> = const { Cell::new(None) });
    let mut compressor = KEPT.take().map_or_else(|| Compressor::new(LEVEL), Ok)?;
    let compressed = compressor.compress(plain)?;
    KEPT.set(Some(compressor));
    Ok(compressed)
}

pub(super) fn decompress(compressed: &[u8], bytes_max: usize) -> io::Result<Vec<u8>> {
    thread_local!(static KEPT: Cell<Option<Decompressor<'static>>> = const { Cell::new(None) });
    let mut decompressor = KEPT.take().map_or_else(Decompressor::new, Ok)?;
    let plain = decompressor.decompress(compressed, bytes_max)?;
    KEPT.set(Some(decompressor));
    Ok(plain)
}
