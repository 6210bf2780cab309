//! Reads the holder and the expiry time of a certificate.

use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;
use x509_cert::der::Decode;
use x509_cert::der::asn1::AnyRef;
use x509_cert::time::Time;

use crate::peer::Peer;

/// The holder that a certificate names. `None` if the certificate has no `holdfast://` name.
///
/// # Errors
/// The certificate cannot be read, has an invalid name, or names two holders.
pub(crate) fn read_holder(certificate: &CertificateDer<'_>) -> Result<Option<Peer>, String> {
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

/// When a certificate expires, in seconds since the Unix epoch. `None` if that cannot be read.
///
/// Only this field is decoded. The library's `Certificate` refuses some that rustls accepts, such as one with an extension whose
/// identifier is a UUID.
pub(crate) fn read_expiry(certificate: &[u8]) -> Option<u64> {
    let body = *read_fields(AnyRef::from_der(certificate).ok()?)?.first()?;
    let [_version, _serial, _algorithm, _issuer, validity, ..] = read_fields(body)?[..] else { return None };
    let [_start, end] = read_fields(validity)?[..] else { return None };
    to_unix_seconds(end)
}

/// The fields of a sequence, as they are encoded.
pub(crate) fn read_fields(sequence: AnyRef<'_>) -> Option<Vec<AnyRef<'_>>> {
    sequence.decode_as().ok()
}

/// A time of a certificate or a list, in seconds since the Unix epoch.
pub(crate) fn to_unix_seconds(time: AnyRef<'_>) -> Option<u64> {
    Some(time.decode_as::<Time>().ok()?.to_unix_duration().as_secs())
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;
    use x509_cert::der::Tag;

    use super::*;

    const SEQUENCE: u8 = 0x30;

    #[test]
    fn times_of_certificates_are_read() {
        for (tag, text, expected) in [
            (Tag::UtcTime, "700101000000Z", Some(0)),
            (Tag::UtcTime, "000229120000Z", Some(951_825_600)),
            (Tag::UtcTime, "261231235959Z", Some(1_798_761_599)),
            (Tag::GeneralizedTime, "20500101000000Z", Some(2_524_608_000)),
            (Tag::GeneralizedTime, "99991231235959Z", Some(253_402_300_799)),
            (Tag::UtcTime, "600101000000Z", None),
            (Tag::UtcTime, "261331235959Z", None),
            (Tag::UtcTime, "2612312359Z", None),
            (Tag::GeneralizedTime, "261231235959Z", None),
            (Tag::UtcTime, "26123123595éZ", None),
        ] {
            assert_eq!(AnyRef::new(tag, text.as_bytes()).ok().and_then(to_unix_seconds), expected, "{text}");
        }
    }

    #[test]
    #[cfg(feature = "authority")]
    fn an_unusual_extension_does_not_hide_the_end() -> Result<(), rcgen::Error> {
        let mut params = rcgen::CertificateParams::default();
        params.not_after = rcgen::date_time_ymd(2050, 1, 1);
        params.custom_extensions =
            vec![rcgen::CustomExtension::from_oid_content(&[2, 25, u64::MAX], vec![5, 0])];
        assert_eq!(read_expiry(params.self_signed(&rcgen::KeyPair::generate()?)?.der()), Some(2_524_608_000));
        Ok(())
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
                if let Some(byte) = bytes.get_mut(at)
                    && random.random_ratio(9, 10)
                {
                    *byte = tag;
                }
            }
            if let Some(length) = bytes.get_mut(1) {
                *length %= 64;
            }
            assert!(read_expiry(&bytes).is_none_or(|end| end < 1 << 40));
            assert!(read_holder(&CertificateDer::from(bytes)).is_err());
        }
    }
}
