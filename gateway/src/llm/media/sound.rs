//! Finds the duration of an audio file, because providers may bill audio by the second. It reads only the container
//! (WAV, FLAC, Ogg, MP4, WebM, MP3 or AAC), and decodes no audio.
//!
//! The function for each format returns the duration as a pair `(count, per_second)`. The unit of both numbers depends
//! on the format: bytes, samples, ticks or nanoseconds.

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

/// The tracks of an MP4 file that are measured. Each takes one pass over the fragments.
const TRACKS_MAX: usize = 8;

/// Encoders pad the last frame. So 1/20 of a second is subtracted before the duration is rounded up.
const PARTS_PER_SECOND: u64 = 20;

const NANOS: u64 = 1_000_000_000;

/// Each MP3 file has some frames without sound. If several files are joined, this time is subtracted for each further
/// file that lasts at least `SHORT_NANOS`.
const PADDING_NANOS: u64 = NANOS / 8;
const SHORT_NANOS: u64 = 10 * NANOS;

/// The longest packet of Opus. Those of Vorbis are usually shorter.
const OGG_PACKET_MS_MAX: u64 = 120;

/// The length in whole seconds, rounded up. A part that was cut from a longer recording may keep its times there, and counts from its
/// own start. `None` if the format is not known, or does not say.
pub(super) fn seconds_of(file: &[u8]) -> Option<u64> {
    let (count, per_second) = match file.get(..8)? {
        [b'R', b'I', b'F', b'F', ..] => wave(file),
        [b'f', b'L', b'a', b'C', ..] => measure_joined(file, b"fLaC", flac),
        [b'O', b'g', b'g', b'S', ..] => measure_joined(file, b"OggS\0\x02", ogg),
        [_, _, _, _, b'f', b't', b'y', b'p'] => mp4(file),
        [0x1a, 0x45, 0xdf, 0xa3, ..] => measure_joined(file, &file[..4], webm),
        _ => frames(file),
    }?;
    (count > 0 && per_second > 0)
        .then(|| count.saturating_sub(per_second / PARTS_PER_SECOND).div_ceil(per_second).max(1))
}

/// Measures a file that may consist of several recordings, which each begin with `mark` and count from their own start.
fn measure_joined(file: &[u8], mark: &[u8], measure: fn(&[u8]) -> Option<(u64, u64)>) -> Option<(u64, u64)> {
    let nanos = |part: &[u8]| {
        let (count, per_second) = measure(part)?;
        Some(
            u64::try_from((u128::from(count) * u128::from(NANOS)).checked_div(per_second.into())?)
                .unwrap_or(u64::MAX),
        )
    };
    let mut start = 0;
    let ends = memmem::find_iter(file, mark).chain([file.len()]);
    let parts = ends.filter_map(|end| nanos(&file[std::mem::replace(&mut start, end)..end]));
    Some((parts.reduce(u64::saturating_add).max(nanos(file))?, NANOS))
}

fn read_big_endian(bytes: &[u8], at: usize, length: usize) -> Option<u64> {
    Some(bytes.get(at..)?.get(..length)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

fn read_little_endian(bytes: &[u8], at: usize, length: usize) -> Option<u64> {
    Some(bytes.get(at..)?.get(..length)?.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte)))
}

/// What follows the first `mark`.
fn skip_past<'a>(file: &'a [u8], mark: &[u8]) -> Option<&'a [u8]> {
    file.get(memmem::find(file, mark)? + mark.len()..)
}

/// Counts the bytes that are there, since recorders that stream leave the announced length open.
fn wave(file: &[u8]) -> Option<(u64, u64)> {
    let format = skip_past(file, b"fmt ")?;
    // Bytes per second: sample rate * channels * bits per sample / 8.
    let by_samples = read_little_endian(format, 8, 4)?
        * read_little_endian(format, 6, 2)?
        * read_little_endian(format, 18, 2)?
        / 8;
    let announced = read_little_endian(format, 12, 4)?;
    let per_second = if by_samples == 0 { announced } else { announced.min(by_samples) };
    let data = skip_past(format, b"data")?;
    let length = read_little_endian(data, 0, 4)?;
    let available = data.len() as u64 - 4;
    // A few tags may follow the samples.
    Some((if length <= available && available - length < 1_024 { length } else { available }, per_second))
}

/// An encoder that writes to a pipe leaves the number of samples open, and a part has that of the whole. Then the numbers of the
/// first and the last frame count.
fn flac(file: &[u8]) -> Option<(u64, u64)> {
    // These 64 bits of STREAMINFO begin with the sample rate (20 bits), and end with the number of samples (36 bits).
    let info = read_big_endian(file, 18, 8)?;
    let block_size = read_big_endian(file, 10, 2)?;
    // Returns the number in the first frame's header, and the samples from that frame to the last one.
    let by_frames = || {
        // The frames follow the last block of metadata.
        let mut start = 4;
        let mut is_last = false;
        while !is_last {
            is_last = file.get(start)? & 0x80 != 0;
            start += 4 + read_big_endian(file, start + 1, 3)? as usize;
        }
        let frames = file.get(start..)?;
        if frames.is_empty() {
            // The last part may be empty.
            return Some((1, 1));
        }
        // All frames have the same codes for rate and depth.
        let codes = |head: &[u8]| Some(read_big_endian(head, 0, 4)? & 0xffff_0f0f);
        let first = flac_frame(frames)?;
        let heads = memchr::memchr_iter(0xff, frames).map(|at| &frames[at..]);
        let last = heads.rev().filter(|head| codes(head) == codes(frames)).find_map(flac_frame)?;
        // With blocks of several sizes, a frame has the number of its first sample.
        let samples_per_number = if codes(frames)? & 0x1_0000 == 0 { block_size } else { 1 };
        Some((first, last.checked_sub(first)? * samples_per_number + 1))
    };
    // The frames decide if the file does not begin with frame 0, or if STREAMINFO has no number of samples.
    let samples = match (by_frames(), info & ((1 << 36) - 1)) {
        (Some((1.., samples)), _) | (Some((_, samples)), 0) | (_, samples) => samples,
    };
    Some((samples, info >> 44))
}

/// The number in the head of a frame, if the head's checksum is right.
fn flac_frame(head: &[u8]) -> Option<u64> {
    let &[0xff, 0xf8 | 0xf9, codes, _, first, ..] = head else { return None };
    // The number is written as a character is in UTF-8.
    let length = Some(first.leading_ones().max(1) as usize).filter(|length| *length < 8)?;
    let leading_bits = u64::from(first & (0x7f >> first.leading_ones()));
    let number = head
        .get(5..4 + length)?
        .iter()
        .fold(leading_bits, |number, byte| number << 6 | u64::from(byte & 0x3f));
    // With these codes, the block size and the sample rate follow in one or two further bytes each.
    let size_bytes = [6, 7].iter().position(|code| *code == codes >> 4).map_or(0, |at| at + 1);
    let rate_bytes = [12, 13, 14].iter().position(|code| *code == codes & 15).map_or(0, |at| at.min(1) + 1);
    // One bit of CRC-8 with the polynomial 7. A header together with its checksum gives 0.
    let step = |sum: u8, _| if sum & 0x80 == 0 { sum << 1 } else { sum << 1 ^ 7 };
    let whole = head.get(..=4 + length + size_bytes + rate_bytes)?;
    (whole.iter().fold(0, |sum, byte| (0..8).fold(sum ^ byte, step)) == 0).then_some(number)
}

/// Each page has the number of samples up to its end.
fn ogg(file: &[u8]) -> Option<(u64, u64)> {
    let head = &file[..file.len().min(128)];
    let (skipped, rate) = match skip_past(head, b"OpusHead") {
        Some(opus) => (read_little_endian(opus, 2, 2)?, 48_000),
        None => (0, read_little_endian(skip_past(head, b"\x01vorbis")?, 5, 4)?),
    };
    let last = memmem::rfind(file, b"OggS\0")?;
    let end = read_little_endian(file, last + 6, 8).filter(|samples| *samples != u64::MAX)?;
    // Where the first page of sound begins is not written. Its packets are taken to be as long as those of the next page.
    let mut pages = ogg_pages(file).filter(|(samples, packets)| *samples > 0 && *packets > 0);
    let start = pages.next().map_or(0, |(first, packets)| {
        let length = match pages.next() {
            Some((second, more)) => second.saturating_sub(first).saturating_mul(packets) / more,
            None => packets * rate * OGG_PACKET_MS_MAX / 1_000,
        };
        first.saturating_sub(length)
    });
    // A start after the first second means that the file was cut from a longer recording.
    let start = if (rate..end).contains(&start) { start } else { skipped };
    Some((end.saturating_sub(start), rate))
}

/// For each page, its number of samples and the packets that end on it.
fn ogg_pages(mut rest: &[u8]) -> impl Iterator<Item = (u64, u64)> {
    std::iter::from_fn(move || {
        // A page header has 27 bytes, and ends with the number of segments. Their sizes follow. A size below 255 ends a
        // packet.
        let sizes = rest.strip_prefix(b"OggS")?.get(23..)?.get(..usize::from(*rest.get(26)?))?;
        let page = (read_little_endian(rest, 6, 8)?, sizes.iter().filter(|size| **size < 255).count() as u64);
        rest = rest.get(27 + sizes.len() + sizes.iter().map(|size| usize::from(*size)).sum::<usize>()..)?;
        Some(page)
    })
}

/// A file that is written in fragments has no length in its head, or only that of its first part.
fn mp4(file: &[u8]) -> Option<(u64, u64)> {
    // `mvhd` and `mdhd` have the ticks of a second, and then the length.
    let ticks = |head: &[u8]| {
        let (at, length) = if *head.first()? == 1 { (20, 8) } else { (12, 4) };
        let count =
            read_big_endian(head, at + 4, length).filter(|count| *count != u64::MAX >> (64 - 8 * length));
        Some((count.unwrap_or(0), read_big_endian(head, at, 4).filter(|per_second| *per_second > 0)?))
    };
    let movie = boxes(file, b"moov").next().unwrap_or_default();
    let measure_track = |track: &[u8]| {
        let head = boxes(track, b"tkhd").next()?;
        let id = read_big_endian(head, if *head.first()? == 1 { 20 } else { 12 }, 4);
        let defaults = boxes(movie, b"mvex")
            .flat_map(|all| boxes(all, b"trex"))
            .find(|one| read_big_endian(one, 4, 4) == id);
        let fragments = boxes(file, b"moof").flat_map(|fragment| boxes(fragment, b"traf"));
        let fragment_lengths = fragments
            .filter_map(|fragment| fragment_ticks(fragment, id?, read_big_endian(defaults?, 12, 4)?));
        let (count, per_second) = ticks(boxes(boxes(track, b"mdia").next()?, b"mdhd").next()?)?;
        Some((fragment_lengths.fold(0, u64::saturating_add).max(count), per_second))
            .filter(|(count, _)| *count > 0)
    };
    // The length of the movie includes the silence before a part.
    let tracks = boxes(movie, b"trak").take(TRACKS_MAX).filter_map(measure_track);
    tracks
        .max_by_key(|(count, per_second)| count.div_ceil(*per_second))
        .or_else(|| ticks(skip_past(file, b"mvhd")?))
}

/// The contents of the boxes of one kind.
fn boxes<'a>(mut rest: &'a [u8], kind: &'static [u8; 4]) -> impl Iterator<Item = &'a [u8]> {
    let all = std::iter::from_fn(move || {
        let (start, length) = match read_big_endian(rest, 0, 4)? {
            1 => (16, read_big_endian(rest, 8, 8)?),
            length => (8, length),
        };
        let (whole, later) = rest.split_at_checked(usize::try_from(length).ok()?)?;
        rest = later;
        Some((whole.get(4..8)?, whole.get(start..)?))
    });
    all.filter(move |(box_kind, _)| box_kind == kind).map(|(_, content)| content)
}

/// The length of a fragment, if it is of this track. Flags say which fields a box has.
fn fragment_ticks(fragment: &[u8], track: u64, sample_ticks: u64) -> Option<u64> {
    let head = boxes(fragment, b"tfhd").next().filter(|head| read_big_endian(head, 4, 4) == Some(track))?;
    let flags = read_big_endian(head, 0, 4)? as usize;
    // Flag 8: `tfhd` has its own default duration, after optional fields of 8 bytes (flag 1) and 4 bytes (flag 2).
    let sample_ticks = if flags & 8 == 0 {
        sample_ticks
    } else {
        read_big_endian(head, 8 + 8 * (flags & 1) + 2 * (flags & 2), 4)?
    };
    let measure_trun = |trun: &[u8]| {
        let flags = read_big_endian(trun, 0, 4)? as usize;
        let count = read_big_endian(trun, 4, 4)?;
        // Flag 0x100: each sample has its own duration. It is the first of the sample's fields, one for each flag in
        // 0xf00.
        if flags & 0x100 == 0 {
            return Some(count * sample_ticks);
        }
        let samples =
            trun.get(8 + 4 * (flags & 1) + (flags & 4)..)?.chunks(4 * (flags & 0xf00).count_ones() as usize);
        samples.take(count as usize).map(|sample| read_big_endian(sample, 0, 4)).sum()
    };
    Some(boxes(fragment, b"trun").filter_map(measure_trun).fold(0, u64::saturating_add))
}

/// Browsers record without a duration. Then the time of the last block counts.
fn webm(mut rest: &[u8]) -> Option<(u64, u64)> {
    // The ids of WebM elements.
    const SEGMENT: u64 = 0x1853_8067;
    const INFO: u64 = 0x1549_a966;
    const CLUSTER: u64 = 0x1f43_b675;
    const BLOCK_GROUP: u64 = 0xa0;
    const TIMESTAMP_SCALE: u64 = 0x2a_d7b1;
    const DURATION: u64 = 0x4489;
    const CLUSTER_TIMESTAMP: u64 = 0xe7;
    const BLOCK: u64 = 0xa1;
    const SIMPLE_BLOCK: u64 = 0xa3;

    let mut tick_ns = 1_000_000;
    let mut cluster_ticks = 0_u64;
    let mut ticks = 0;
    let mut first_block_ticks = None;
    // The first byte of an id or a size tells its length.
    let length_at = |bytes: &[u8], at: usize| {
        Some(bytes.get(at)?.leading_zeros() as usize + 1).filter(|length| *length <= 8)
    };

    // Returns an element's id, the length of its head, and the size of its content.
    let read_head = |bytes: &[u8]| {
        let id = length_at(bytes, 0)?;
        let size = length_at(bytes, id)?;
        Some((
            read_big_endian(bytes, 0, id)?,
            id + size,
            read_big_endian(bytes, id, size)? & ((1 << (7 * size)) - 1),
        ))
    };
    while let Some((id, head_length, size)) = read_head(rest) {
        rest = &rest[head_length..];
        // The segment, its information, clusters and groups of blocks consist of further elements. Their size may be open.
        if matches!(id, SEGMENT | INFO | CLUSTER | BLOCK_GROUP) {
            continue;
        }
        let Some((content, later)) = rest.split_at_checked(size as usize) else { break };
        let number = || read_big_endian(content, 0, content.len());

        match (id, size) {
            (TIMESTAMP_SCALE, _) => tick_ns = number()?,
            (DURATION, 4) => ticks = ticks.max(f32::from_bits(number()? as u32).ceil() as u64),
            (DURATION, 8) => ticks = ticks.max(f64::from_bits(number()?).ceil() as u64),
            (CLUSTER_TIMESTAMP, _) => cluster_ticks = number()?,
            (BLOCK | SIMPLE_BLOCK, _) => {
                let offset = read_big_endian(content, length_at(content, 0)?, 2)? as i16;
                let at = cluster_ticks.saturating_add_signed(offset.into());
                ticks = ticks.max(at);
                first_block_ticks = Some(at.min(first_block_ticks.unwrap_or(at)));
            }
            _ => {}
        }
        rest = later;
    }
    Some(((ticks - first_block_ticks.unwrap_or(0)).saturating_mul(tick_ns), NANOS))
}

/// Adds up the frames of MP3 or AAC. Frames and tags must fill most of the file.
fn frames(file: &[u8]) -> Option<(u64, u64)> {
    let tag_end = |at: usize| {
        let size = file.get(at..)?.strip_prefix(b"ID3")?.get(3..7)?;
        Some(at + 10 + size.iter().fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f)))
    };
    let frame_at = |at: usize| read_big_endian(file, at, 6).and_then(frame);
    let mut at = tag_end(0).unwrap_or(0);
    let mut in_tag_until = 0;
    let mut nanos = 0;
    // The duration of the current stretch: the frames since the last bytes that were no frame.
    let mut stretch_nanos = 0;
    let mut last_rate = 0;
    let mut sound_bytes = 0;
    let mut other_bytes = 0;
    while at < file.len() || stretch_nanos > 0 {
        // Other bytes may look like the head of a frame.
        let is_real = |(length, _, rate): &(u64, u64, u64)| {
            stretch_nanos > 0
                || sound_bytes == 0
                || *rate == last_rate
                || frame_at(at + *length as usize).is_some()
        };
        if let Some((length, samples, rate)) = frame_at(at).filter(is_real) {
            at += length as usize;
            sound_bytes += length;
            last_rate = rate;
            stretch_nanos += samples * NANOS / rate;
            continue;
        }

        // This byte begins no frame, so the stretch ends here.
        // A decoder also looks for frames within a tag that is not at the start.
        in_tag_until = tag_end(at).unwrap_or(0).max(in_tag_until);
        other_bytes += u64::from(at >= in_tag_until);
        nanos += stretch_nanos - if stretch_nanos >= SHORT_NANOS && nanos > 0 { PADDING_NANOS } else { 0 };
        at += 1;
        stretch_nanos = 0;
    }
    (other_bytes <= sound_bytes / 10).then_some((nanos, NANOS))
}

/// The bytes, the samples and the samples per second of a frame, by its first 48 bits.
fn frame(head: u64) -> Option<(u64, u64, u64)> {
    let bits = |from: u32, count: u32| (head >> (48 - from - count) & ((1 << count) - 1)) as usize;
    // AAC in ADTS: 12 sync bits and layer 0.
    if bits(0, 12) == 0xfff && bits(13, 2) == 0 {
        let length = bits(30, 13) as u64;
        return (length >= 7).then_some((length, 1_024, *ADTS_RATES.get(bits(18, 4))?));
    }
    // MP3: 11 sync bits and layer 3. The version bits stand for 2.5, reserved, 2 and 1, and say how often the sample
    // rate is halved.
    let halvings: usize = (*[Some(2), None, Some(1), Some(0)].get(bits(11, 2))?)?;
    if bits(0, 11) != 0x7ff || bits(13, 2) != 1 {
        return None;
    }
    let rate = MPEG_RATES.get(bits(20, 2))? >> halvings;
    let kbits = MPEG_KBITS[halvings.min(1)].get(bits(16, 4).checked_sub(1)?)?;
    let samples = 1_152 >> halvings.min(1);
    // One kilobit is 125 bytes. Bit 22 adds a byte of padding.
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
            [&b"\x1a\x45\xdf\xa3\x80\x2a\xd7\xb1\x83\x0f\x42\x40\x44\x89\x88"[..], &6_500_f64.to_be_bytes()]
                .concat(),
            [&b"ID3\x04\0\0\0\0\0\x02ab"[..], &mp3.repeat(250)].concat(),
            b"\xff\xf1\x60\x40\x01\x1f\xfc\0".repeat(100),
        ]
    }

    /// Recordings of the same length whose heads do not say it, as browsers and pipes write them.
    fn streamed() -> Vec<Vec<u8>> {
        let block = |ms: u16| [&b"\xa3\x86\x81"[..], &ms.to_be_bytes(), b"\x80ab"].concat();
        let cluster = |ms: u16| {
            [&b"\x1f\x43\xb6\x75\xff\xe7\x82"[..], &ms.to_be_bytes(), &block(0), &block(2_500)].concat()
        };
        let part = |kind: &[u8], content: &[&[u8]]| {
            [&(content.concat().len() as u32 + 8).to_be_bytes()[..], kind, &content.concat()].concat()
        };
        let words = |kind: &[u8], words: &[u32]| {
            part(kind, &[&words.iter().flat_map(|word| word.to_be_bytes()).collect::<Vec<_>>()])
        };
        let track = part(
            b"trak",
            &[&words(b"tkhd", &[0, 0, 0, 1]), &part(b"mdia", &[&words(b"mdhd", &[0, 0, 0, 100, 0])])],
        );
        let defaults = part(b"mvex", &[&words(b"trex", &[0, 1, 1, 10])]);
        let movie = part(b"moov", &[&words(b"mvhd", &[0, 0, 0, 1_000, 0]), &track, &defaults]);
        let fragment = |head: &[u32], trun: &[u32]| {
            part(b"moof", &[&part(b"traf", &[&words(b"tfhd", head), &words(b"trun", trun)])])
        };
        // The length of a sample is that of the track, that of the fragment, and its own.
        let fragments = [
            fragment(&[0, 1], &[0, 20]),
            fragment(&[8, 1, 100], &[0, 2]),
            fragment(&[0, 1], &[0x301, 2, 0, 125, 9, 125, 9]),
        ];
        let info =
            [&b"fLaC\x80\0\0\x22\x10\0\x10\0"[..], &[0; 6], &(16_000_u64 << 44).to_be_bytes()].concat();
        vec![
            [&b"\x1a\x45\xdf\xa3\x80\x18\x53\x80\x67\xff"[..], &cluster(0), &cluster(4_000)].concat(),
            [part(b"ftyp", &[b"iso5"]), movie, fragments.concat()].concat(),
            // Frames 0 and 25, and bytes of sound that look like a later one.
            [
                &info[..],
                &[0; 16],
                b"\xff\xf8\xc5\x08\x00\x6f",
                b"\xff\xf8\xc5\x08\x19\x20",
                b"\xff\xf8\xc5\x08\x70\0",
            ]
            .concat(),
        ]
    }

    /// Parts of 30 seconds that begin in the tenth minute of a recording, and keep their times.
    fn parts() -> Vec<Vec<u8>> {
        let page = |samples: u64, packets: &[&[u8]]| {
            let sizes = Vec::from_iter(packets.iter().map(|packet| packet.len() as u8));
            [
                &b"OggS\0\0"[..],
                &samples.to_le_bytes(),
                &[0; 12],
                &[sizes.len() as u8],
                &sizes,
                &packets.concat(),
            ]
            .concat()
        };
        let ogg = |head: &[u8], rate: u64| {
            let sound = (571..=600).flat_map(|second| page(second * rate + 312, &[&b"a"[..]; 50]));
            [page(0, &[head]), page(0, &[b"tags"]), sound.collect()].concat()
        };
        let cluster = |ms: u32| {
            [&b"\x1f\x43\xb6\x75\xff\xe7\x84"[..], &ms.to_be_bytes(), b"\xa3\x84\x81\0\0\x80"].concat()
        };
        let webm = [
            &b"\x1a\x45\xdf\xa3\x80\x44\x89\x88"[..],
            &600_008_f64.to_be_bytes(),
            &cluster(569_999),
            &cluster(599_980),
        ];
        let part = |kind: &[u8], content: &[u8]| {
            [&(content.len() as u32 + 8).to_be_bytes()[..], kind, content].concat()
        };
        let head =
            |kind, ms: u32| part(kind, &[&[0; 12][..], &1_000_u32.to_be_bytes(), &ms.to_be_bytes()].concat());
        let track = part(b"trak", &[head(b"tkhd", 0), part(b"mdia", &head(b"mdhd", 30_016))].concat());
        let frame = |number: char| {
            let head = [&b"\xff\xf8\xc5\x08"[..], number.to_string().as_bytes()].concat();
            (0..=255)
                .map(|sum| [&head[..], &[sum]].concat())
                .find(|head| flac_frame(head).is_some())
                .unwrap_or_default()
        };
        let info = [
            &b"fLaC\x80\0\0\x22\x10\0\x10\0"[..],
            &[0; 6],
            &(16_000_u64 << 44 | 9_600_000).to_be_bytes(),
            &[0; 16],
        ];
        vec![
            ogg(b"OpusHead\x01\x01\x38\x01", 48_000),
            ogg(b"\x01vorbis\0\0\0\0\x01\x80\x3e\0\0", 16_000),
            webm.concat(),
            [part(b"ftyp", b"M4A "), part(b"moov", &[head(b"mvhd", 600_016), track].concat())].concat(),
            [info.concat(), frame('\u{8b3}'), frame('\u{927}')].concat(),
        ]
    }

    #[test]
    fn a_part_of_a_recording_counts_from_its_own_start() {
        assert_eq!(parts().iter().map(|file| seconds_of(file)).collect::<Vec<_>>(), [Some(30); 5]);
        assert_eq!(seconds_of(&parts()[4][..42]), Some(1), "a FLAC file without frames");
    }

    #[test]
    fn a_recording_without_a_length_in_its_head_is_measured() {
        assert_eq!(streamed().iter().map(|file| seconds_of(file)).collect::<Vec<_>>(), [Some(7); 3]);
    }

    #[test]
    fn each_format_says_how_long_it_is() {
        for file in recordings() {
            assert_eq!(seconds_of(&file), Some(7), "{:?}", &file[..8]);
        }
        assert_eq!(seconds_of(b"some text, and no recording"), None);
    }

    #[test]
    fn recordings_that_are_joined_count_as_long_as_they_are_together() {
        // 15 seconds, and the frames that an encoder adds.
        let sound = [&b"\xff\xfb\x90\x00"[..], &[0; 413]].concat().repeat(577);
        let tag = |content: &[u8]| {
            let size = [21, 14, 7, 0].map(|shift| (content.len() >> shift) as u8 & 0x7f);
            [&b"ID3\x04\0\0"[..], &size, content].concat()
        };
        let mut random = ChaCha8Rng::seed_from_u64(1);
        let picture: Vec<u8> = (0..100_000).map(|_| random.random::<u8>().min(0xfe)).collect();
        let old_tag = [&b"TAG"[..], &[b' '; 125]].concat();
        for parts in [[&tag(b"a"), &sound, &tag(&picture), &sound], [&sound, &old_tag, &sound, &old_tag]] {
            assert_eq!(seconds_of(&parts.map(Vec::as_slice).concat()), Some(30));
        }
        assert_eq!(
            seconds_of(&[sound.clone(), tag(&sound)].concat()),
            Some(30),
            "a later tag hides no sound"
        );

        let mut others = parts();
        others[0][5] = 2;
        for part in [&others[0], &others[2], &others[4]] {
            assert_eq!(
                seconds_of(&part.repeat(3)).map(|seconds| seconds.abs_diff(90) <= 1),
                Some(true),
                "{:?}",
                &part[..4]
            );
        }
    }

    #[test]
    fn a_damaged_recording_has_a_length_or_none() {
        let mut random = ChaCha8Rng::seed_from_u64(36);
        for whole in recordings().into_iter().chain(streamed()).chain(parts()) {
            for _ in 0..2_000 {
                let mut file = whole[..random.random_range(1..=whole.len().min(900))].to_vec();
                for _ in 0..random.random_range(0..12) {
                    let at = random.random_range(0..file.len().min(300));
                    file[at] = if random.random_bool(0.5) { 0xff } else { random.random() };
                }
                assert_ne!(seconds_of(&file), Some(0));
            }
        }
    }
}
