//! Reads the holder and the expiry time of a certificate.

use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

use crate::peer::Peer;

/// The holder that a certificate names. `None` if the certificate has no `holdfast://` name.
///
/// # Errors
/// The certificate cannot be read, has an invalid name, or names two holders.
pub(crate) fn holder(certificate: &CertificateDer<'_>) -> Result<Option<Peer>, String> {
    let parsed = EndEntityCert::try_from(certificate)
        .map_err(|error| format!("the certificate cannot be read: {error}"))?;
    let mut names = parsed.valid_uri_names().filter_map(Peer::from_uri);
    match (names.next(), names.next()) {
        (None, _) => Ok(None),
        (Some(only), None) => only.map(Some).map_err(|why| format!("the certificate {why}")),
        (Some(_), Some(_)) => Err("the certificate names more than one holder".to_owned()),
    }
}

/// The names of the authority that has signed a certificate, and of its holder, as they are encoded.
#[cfg(feature = "authority")]
pub(crate) fn issuer_and_subject(certificate: &CertificateDer<'_>) -> Option<(Vec<u8>, Vec<u8>)> {
    let parsed = EndEntityCert::try_from(certificate).ok()?;
    Some((parsed.issuer().to_vec(), parsed.subject().to_vec()))
}

const SEQUENCE: u8 = 0x30;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// When a certificate expires, in seconds since the Unix epoch. `None` if that cannot be read.
pub(crate) fn end(certificate: &[u8]) -> Option<u64> {
    let (body, _) = sequence(certificate)?;
    let (mut rest, _) = sequence(body)?;
    // Before the validity come the version, the serial number, the algorithm and the issuer.
    for _ in 0..4 {
        (_, _, rest) = element(rest)?;
    }
    let (validity, _) = sequence(rest)?;
    let (_, _, rest) = element(validity)?;
    let (tag, time, _) = element(rest)?;
    seconds(tag, std::str::from_utf8(time).ok()?)
}

/// Splits a leading sequence from the rest: its contents, and what follows.
pub(crate) fn sequence(input: &[u8]) -> Option<(&[u8], &[u8])> {
    let (tag, contents, rest) = element(input)?;
    (tag == SEQUENCE).then_some((contents, rest))
}

/// Splits the first element of DER from the rest: its tag, its contents, and what follows.
pub(crate) fn element(input: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&[tag, first], rest) = input.split_first_chunk::<2>()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x84 => {
            let (bytes, rest) = rest.split_at_checked(usize::from(first - 0x80))?;
            (bytes.iter().fold(0, |length, byte| (length << 8) | usize::from(*byte)), rest)
        }
        _ => return None,
    };
    let (contents, rest) = rest.split_at_checked(length)?;
    Some((tag, contents, rest))
}

/// Reads a time of a certificate or a list: `YYMMDDhhmmssZ` from 1950 to 2049, or `YYYYMMDDhhmmssZ`. Returns seconds since the Unix
/// epoch.
pub(crate) fn seconds(tag: u8, text: &str) -> Option<u64> {
    let digits = text.strip_suffix('Z')?;
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let digits = match (tag, digits.len()) {
        (UTC_TIME, 12) if digits < "50" => format!("20{digits}"),
        (UTC_TIME, 12) => format!("19{digits}"),
        (GENERALIZED_TIME, 14) => digits.to_owned(),
        _ => return None,
    };
    let number = |from: usize, to: usize| digits[from..to].parse::<u64>().ok();
    let (year, month, day) = (number(0, 4)?, number(4, 6)?, number(6, 8)?);
    let (hour, minute, second) = (number(8, 10)?, number(10, 12)?, number(12, 14)?);
    if !(1..=12).contains(&month) || !(1..=31).contains(&day) {
        return None;
    }
    // Counts from 1 March of the year 0, so that a leap day is the last day of its year.
    let year = if month <= 2 { year.checked_sub(1)? } else { year };
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    let days = 365 * year + year / 4 - year / 100 + year / 400 + day_of_year;
    // 1 January 1970 is day 719 468.
    let days = days.checked_sub(719_468)?;
    Some(((days * 24 + hour) * 60 + minute) * 60 + second)
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn times_of_certificates_are_read() {
        for (tag, text, expected) in [
            (UTC_TIME, "700101000000Z", Some(0)),
            (UTC_TIME, "000229120000Z", Some(951_825_600)),
            (UTC_TIME, "261231235959Z", Some(1_798_761_599)),
            (GENERALIZED_TIME, "20500101000000Z", Some(2_524_608_000)),
            (GENERALIZED_TIME, "99991231235959Z", Some(253_402_300_799)),
            (UTC_TIME, "600101000000Z", None),
            (UTC_TIME, "261331235959Z", None),
            (UTC_TIME, "2612312359Z", None),
            (GENERALIZED_TIME, "261231235959Z", None),
            (UTC_TIME, "26123123595éZ", None),
        ] {
            assert_eq!(seconds(tag, text), expected, "{text}");
        }
    }

    /// A certificate is untrusted input, so no content may crash the program.
    #[test]
    fn any_bytes_are_read_or_refused() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for _ in 0..100_000 {
            let mut bytes = vec![0; random.random_range(0..60)];
            random.fill(&mut bytes[..]);
            // Most inputs have the tags of a certificate, so that the reader gets further.
            for (at, tag) in [(0, SEQUENCE), (2, SEQUENCE)] {
                if let Some(byte) = bytes.get_mut(at).filter(|_| random.random_ratio(9, 10)) {
                    *byte = tag;
                }
            }
            if let Some(length) = bytes.get_mut(1) {
                *length %= 64;
            }
            assert!(end(&bytes).is_none_or(|end| end < 1 << 40));
            assert!(holder(&CertificateDer::from(bytes)).is_err());
        }
    }
}
