//! How long a recording is, by its container. Nothing is decoded.

use memchr::memmem;

/// Samples per second of MPEG audio in version 1, and of AAC in ADTS.
const MPEG_RATES: [u64; 3] = [44_100, 48_000, 32_000];
const ADTS_RATES: [u64; 13] =
    [96_000, 88_200, 64_000, 48_000, 44_100, 32_000, 24_000, 22_050, 16_000, 12_000, 11_025, 8_000, 7_350];

/// Kilobits per second of layer 3, in version 1 and in later versions. The first has the index 1.
const MPEG_KBITS: [[u64; 14]; 2] = [
    [32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320],
    [8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 144, 160],
];

/// The length in whole seconds, rounded up. `None` if the format is not known, or does not say.
pub(super) fn seconds_of(file: &[u8]) -> Option<u64> {
    let (count, per_second) = match file.get(..8)? {
        [b'R', b'I', b'F', b'F', ..] => wave(file),
        [b'f', b'L', b'a', b'C', ..] => flac(file),
        [b'O', b'g', b'g', b'S', ..] => ogg(file),
        [_, _, _, _, b'f', b't', b'y', b'p'] => mp4(file),
        [0x1a, 0x45, 0xdf, 0xa3, ..] => webm(file),
        _ => frames(file),
    }?;
    (count > 0 && per_second > 0).then(|| count.div_ceil(per_second))
}

fn big(bytes: &[u8], at: usize, length: usize) -> Option<u64> {
    Some(bytes.get(at..)?.get(..length)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

fn little(bytes: &[u8], at: usize, length: usize) -> Option<u64> {
    Some(bytes.get(at..)?.get(..length)?.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte)))
}

/// What follows the first `mark`.
fn after<'a>(file: &'a [u8], mark: &[u8]) -> Option<&'a [u8]> {
    file.get(memmem::find(file, mark)? + mark.len()..)
}

/// Counts the bytes that are there, since recorders that stream leave the announced length open.
fn wave(file: &[u8]) -> Option<(u64, u64)> {
    let format = after(file, b"fmt ")?;
    let by_samples = little(format, 8, 4)? * little(format, 6, 2)? * little(format, 18, 2)? / 8;
    let announced = little(format, 12, 4)?;
    let per_second = if by_samples == 0 { announced } else { announced.min(by_samples) };
    let data = after(format, b"data")?;
    let (length, there) = (little(data, 0, 4)?, data.len() as u64 - 4);
    // A few tags may follow the samples.
    Some((if length <= there && there - length < 1_024 { length } else { there }, per_second))
}

fn flac(file: &[u8]) -> Option<(u64, u64)> {
    let info = big(file, 18, 8)?;
    Some((info & ((1 << 36) - 1), info >> 44))
}

/// The last page has the number of samples up to its end.
fn ogg(file: &[u8]) -> Option<(u64, u64)> {
    let head = &file[..file.len().min(128)];
    let (skipped, rate) = match after(head, b"OpusHead") {
        Some(opus) => (little(opus, 2, 2)?, 48_000),
        None => (0, little(after(head, b"\x01vorbis")?, 5, 4)?),
    };
    let last = memmem::rfind(file, b"OggS\0")?;
    Some((little(file, last + 6, 8).filter(|samples| *samples != u64::MAX)?.saturating_sub(skipped), rate))
}

fn mp4(file: &[u8]) -> Option<(u64, u64)> {
    let head = after(file, b"mvhd")?;
    let (at, length) = if *head.first()? == 1 { (20, 8) } else { (12, 4) };
    let count = big(head, at + 4, length).filter(|count| *count != u64::MAX >> (64 - 8 * length))?;
    Some((count, big(head, at, 4)?))
}

/// Browsers record without a duration. Their files count as unknown.
fn webm(file: &[u8]) -> Option<(u64, u64)> {
    let head = &file[..file.len().min(4_096)];
    let scale = after(head, b"\x2a\xd7\xb1")?;
    let tick_ns = big(scale, 1, usize::from(scale.first()? & 7))?;
    let duration = after(scale, b"\x44\x89")?;
    let ticks = match duration.first()? {
        0x84 => f64::from(f32::from_bits(big(duration, 1, 4)? as u32)),
        0x88 => f64::from_bits(big(duration, 1, 8)?),
        _ => return None,
    };
    Some(((ticks * tick_ns as f64) as u64, 1_000_000_000))
}

/// Adds up the frames of MP3 or AAC. They must fill most of the file.
fn frames(file: &[u8]) -> Option<(u64, u64)> {
    let tag = file.strip_prefix(b"ID3").and_then(|tag| tag.get(3..7));
    let start =
        tag.map_or(0, |size| 10 + size.iter().fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f)));
    let (mut at, mut nanos) = (start, 0);
    while let Some((length, samples, rate)) = big(file, at, 6).and_then(frame) {
        at += length as usize;
        nanos += samples * 1_000_000_000 / rate;
    }
    (file.len().saturating_sub(at) <= (at - start) / 10).then_some((nanos, 1_000_000_000))
}

/// The bytes, the samples and the samples per second of a frame, by its first 48 bits.
fn frame(head: u64) -> Option<(u64, u64, u64)> {
    let bits = |from: u32, count: u32| (head >> (48 - from - count) & ((1 << count) - 1)) as usize;
    if bits(0, 12) == 0xfff && bits(13, 2) == 0 {
        let length = bits(30, 13) as u64;
        return (length >= 7).then_some((length, 1_024, *ADTS_RATES.get(bits(18, 4))?));
    }
    let halvings = *[Some(2), None, Some(1), Some(0)].get(bits(11, 2))?;
    let halvings: usize = halvings.filter(|_| bits(0, 11) == 0x7ff && bits(13, 2) == 1)?;
    let rate = MPEG_RATES.get(bits(20, 2))? >> halvings;
    let kbits = MPEG_KBITS[halvings.min(1)].get(bits(16, 4).checked_sub(1)?)?;
    let samples = 1_152 >> halvings.min(1);
    Some((samples * kbits * 125 / rate + bits(22, 1) as u64, samples, rate))
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    /// The parts of each format that say that it lasts between 6 and 7 seconds.
    fn recordings() -> Vec<Vec<u8>> {
        let format = b"fmt \x10\0\0\0\x01\0\x01\0\x40\x1f\0\0\x40\x1f\0\0\x01\0\x08\0";
        let info = (16_000_u64 << 44 | 100_000).to_be_bytes();
        let (last, opus) = (300_000_u64.to_le_bytes(), b"OpusHead\x01\x01\x38\x01");
        let head = [&[0; 12][..], &1_000_u32.to_be_bytes(), &6_500_u32.to_be_bytes()].concat();
        let mp3 = [&b"\xff\xfb\x90\x00"[..], &[0; 413]].concat();
        vec![
            [&b"RIFF\0\0\0\0WAVE"[..], format, b"data\xff\xff\xff\xff", &[0; 50_000]].concat(),
            [&b"fLaC"[..], &[0; 14], &info].concat(),
            [&b"OggS\0"[..], &[0; 23], opus, b"OggS\0\x04", &last].concat(),
            [&b"\0\0\0\x08ftyp\0\0\0\0mvhd"[..], &head].concat(),
            [&b"\x1a\x45\xdf\xa3\x2a\xd7\xb1\x83\x0f\x42\x40\x44\x89\x88"[..], &6_500_f64.to_be_bytes()]
                .concat(),
            [&b"ID3\x04\0\0\0\0\0\x02ab"[..], &mp3.repeat(250)].concat(),
            b"\xff\xf1\x60\x40\x01\x1f\xfc\0".repeat(100),
        ]
    }

    #[test]
    fn each_format_says_how_long_it_is() {
        for file in recordings() {
            assert_eq!(seconds_of(&file), Some(7), "{:?}", &file[..8]);
        }
        assert_eq!(seconds_of(b"some text, and no recording"), None);
    }

    #[test]
    fn a_damaged_recording_has_a_length_or_none() {
        let mut random = ChaCha8Rng::seed_from_u64(36);
        for whole in recordings() {
            for _ in 0..2_000 {
                let mut file = whole[..random.random_range(1..=whole.len().min(900))].to_vec();
                for _ in 0..random.random_range(0..12) {
                    let at = random.random_range(0..file.len().min(50));
                    file[at] = if random.random_bool(0.5) { 0xff } else { random.random() };
                }
                assert_ne!(seconds_of(&file), Some(0));
            }
        }
    }
}
