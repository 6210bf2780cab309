//! Revokes certificates before they expire. `ca.crl` has their serial numbers, for everybody who checks certificates.
//!
//! Somebody who stole a key may have an older certificate for it than the one in the authority's directory. So `issued.pem` keeps
//! all unexpired certificates, and all certificates of a key are revoked together.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    CertificateRevocationListParams, KeyIdMethod, PublicKeyData, RevokedCertParams, SerialNumber,
    date_time_ymd,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use webpki::{BorrowedCertRevocationList, EndEntityCert};

use super::folder::{encode_pem, lock, read, read_certificate, read_key, write};
use super::{AUTHORITY, Authority, Validity, make_file_paths};
use crate::certificate::{issuer_and_subject, read_expiry, read_holder};
use crate::certificates::TlsError;
use crate::peer::Peer;

/// How long a list is valid: as long as the authority by default, so that only revocations change it.
const LIST_DAYS: u32 = 3_650;

/// Fewest digits of a serial number. The authority draws numbers of 32 digits. Shorter words are mistyped names of files.
const SERIAL_DIGITS_MIN: usize = 24;

/// A revoked certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revoked {
    /// Its serial number, hexadecimal.
    pub serial: String,
    /// The holder of the certificate. `None`: the authority does not know the holder.
    pub holder: Option<Peer>,
    /// Whether it was on the list before.
    pub was_revoked: bool,
}

/// The revoked serial numbers, as they are encoded, with the time of their revocation in seconds since the Unix epoch.
type Entries = BTreeMap<Vec<u8>, u64>;

/// What the authority has to know of a certificate to revoke it.
#[derive(Clone)]
struct CertificateSummary {
    serial: Vec<u8>,
    /// The public key.
    key: Vec<u8>,
    holder: Option<Peer>,
}

impl CertificateSummary {
    fn parse(certificate: &CertificateDer<'_>) -> Option<CertificateSummary> {
        let parsed = EndEntityCert::try_from(certificate).ok()?;
        let key = parsed.subject_public_key_info().to_vec();
        Some(CertificateSummary {
            serial: parsed.serial().to_vec(),
            key,
            holder: read_holder(certificate).ok().flatten(),
        })
    }
}

impl Authority {
    /// The revocation list, which every node and gateway needs.
    pub fn list(&self) -> PathBuf {
        self.directory.join(format!("{AUTHORITY}.crl"))
    }

    /// Revokes certificates, each given by its file or its serial number, and all others with the same keys. Deletes these keys from
    /// the directory, so that their holders get new ones.
    ///
    /// # Errors
    /// A certificate is not one of this authority, or a file cannot be read or written.
    pub fn revoke(&self, wanted: &[String]) -> Result<Vec<Revoked>, TlsError> {
        let _lock = lock(&self.directory);
        let mut known: Vec<CertificateSummary> = self
            .read_issued()?
            .iter()
            .chain(&self.read_all_certificates()?)
            .filter_map(CertificateSummary::parse)
            .collect();
        let serials = self.resolve_serials(wanted, &mut known)?;
        let mut entries = self.read_list()?;
        let now_s = Validity::days(0).until_s;
        let revoked = expand_to_same_key(serials, &known);

        let mut results = Vec::new();
        for (serial, known) in &revoked {
            let was_revoked = entries.contains_key(serial);
            entries.entry(serial.clone()).or_insert(now_s);
            let holder = known.as_ref().and_then(|known| known.holder.clone());
            results.push(Revoked { serial: format_serial(serial), holder, was_revoked });
        }
        self.write_list(&entries)?;
        for known in revoked.values().flatten() {
            self.delete_key(known)?;
        }
        Ok(results)
    }

    /// The serial number for each of `wanted`, which are files or serial numbers. Certificates from files are added to `known`.
    fn resolve_serials(
        &self,
        wanted: &[String],
        known: &mut Vec<CertificateSummary>,
    ) -> Result<Vec<Vec<u8>>, TlsError> {
        let mut serials = Vec::new();
        for wanted in wanted {
            let serial = match self.read_own(Path::new(wanted))? {
                Some(from_file) => {
                    known.push(from_file.clone());
                    from_file.serial
                }
                None => {
                    let wrong = "is neither a file nor a serial number";
                    parse_serial(wanted).ok_or_else(|| TlsError::new(Path::new(wanted), wrong))?
                }
            };
            serials.push(serial);
        }
        Ok(serials)
    }

    /// Reads a certificate that this authority has signed. `None` if the file does not exist.
    fn read_own(&self, path: &Path) -> Result<Option<CertificateSummary>, TlsError> {
        let Some(certificate) = read_certificate(path)? else { return Ok(None) };
        let wrong = |why: &str| Err(TlsError::new(path, why));
        if issuer_and_subject(&certificate).is_some_and(|(issuer, subject)| issuer == subject) {
            return wrong(
                "this is the authority itself; docs/operate/tls.md says how to change the authority",
            );
        }
        if !self.has_signed(&certificate)? {
            return wrong("another authority has signed this certificate; use --dir with its directory");
        }
        match CertificateSummary::parse(&certificate) {
            Some(known) => Ok(Some(known)),
            None => wrong("the certificate cannot be read"),
        }
    }

    /// Deletes the key of a revoked certificate, if the directory still has it.
    fn delete_key(&self, revoked: &CertificateSummary) -> Result<(), TlsError> {
        let Some(Peer { role, name, .. }) = &revoked.holder else { return Ok(()) };
        let (_, path) = make_file_paths(&self.directory, &format!("{role}-{name}"));
        match read_key(&path)? {
            Some(pair) if pair.subject_public_key_info() == revoked.key => {
                fs::remove_file(&path).map_err(|error| TlsError::new(&path, error))
            }
            _ => Ok(()),
        }
    }

    fn issued_path(&self) -> PathBuf {
        self.directory.join("issued.pem")
    }

    /// The certificates that were signed and have not expired.
    fn read_issued(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let path = self.issued_path();
        let text = read(&path)?.unwrap_or_default();
        let issued = CertificateDer::pem_slice_iter(&text).collect::<Result<_, _>>();
        issued.map_err(|error| {
            TlsError::new(&path, format!("is damaged: {error}. Put back a copy, or move it away"))
        })
    }

    /// All certificates in the directory. Those of earlier releases are not in `issued.pem`.
    fn read_all_certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let mut present = Vec::new();
        let wrong = |error: std::io::Error| TlsError::new(&self.directory, error);
        for entry in fs::read_dir(&self.directory).map_err(wrong)? {
            let path = entry.map_err(wrong)?.path();
            if path.extension().is_some_and(|extension| extension == "pem") {
                // The directory may also contain other files.
                present.extend(read_certificate(&path).ok().flatten());
            }
        }
        Ok(present)
    }

    /// Adds certificates to those that were signed.
    pub(super) fn remember(
        &self,
        signed: impl Iterator<Item = CertificateDer<'static>>,
    ) -> Result<(), TlsError> {
        let mut issued = self.read_issued()?;
        for certificate in signed {
            if !issued.contains(&certificate) {
                issued.push(certificate);
            }
        }
        let now_s = Validity::days(0).until_s;
        issued.retain(|certificate| read_expiry(certificate).is_none_or(|end_s| end_s > now_s));
        let text: String = issued.iter().map(|certificate| encode_pem("CERTIFICATE", certificate)).collect();
        write(&self.issued_path(), &text)
    }

    /// The certificates on the list. None if there is no list yet.
    pub(super) fn read_list(&self) -> Result<Entries, TlsError> {
        let path = self.list();
        let Some(text) = read(&path)? else { return Ok(Entries::new()) };
        let damaged = |why: String| {
            let next = "Put back a copy, such as that of a node; a new list would lack its certificates";
            TlsError::new(&path, format!("is damaged: {why}. {next}"))
        };
        let list = CertificateRevocationListDer::from_pem_slice(&text);
        let list = list.map_err(|error| damaged(error.to_string()))?;
        let parsed = BorrowedCertRevocationList::from_der(&list);
        let parsed = parsed.map_err(|error| damaged(error.to_string()))?;
        let mut entries = Entries::new();
        for certificate in &parsed {
            let certificate = certificate.map_err(|error| damaged(error.to_string()))?;
            entries.insert(certificate.serial_number.to_vec(), certificate.revocation_date.as_secs());
        }
        Ok(entries)
    }

    /// Writes and signs the list.
    pub(super) fn write_list(&self, entries: &Entries) -> Result<(), TlsError> {
        let path = self.list();
        let at = |seconds: u64| date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
        let revoked = entries.iter().map(|(serial, at_s)| RevokedCertParams {
            serial_number: SerialNumber::from_slice(serial),
            revocation_time: at(*at_s),
            reason_code: None,
            invalidity_date: None,
        });
        let Validity { from_s, until_s } = Validity::days(LIST_DAYS);
        // Later lists need larger numbers.
        let number = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis());
        let list = CertificateRevocationListParams {
            this_update: at(from_s),
            next_update: at(until_s),
            crl_number: SerialNumber::from_slice(&number.to_be_bytes()),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let signed = list.signed_by(&self.issuer).map_err(|error| TlsError::new(&path, error))?;
        write(&path, &encode_pem("X509 CRL", signed.der()))
    }
}

/// The certificates with these serial numbers, and all that have the same key as one of them, by serial number. An
/// unknown serial number is included too, with `None` as its summary.
fn expand_to_same_key(
    serials: Vec<Vec<u8>>,
    known: &[CertificateSummary],
) -> BTreeMap<Vec<u8>, Option<CertificateSummary>> {
    let mut revoked = BTreeMap::new();
    for serial in serials {
        let key = known.iter().find(|known| known.serial == serial).map(|known| known.key.clone());
        let with_same_key = known.iter().filter(|known| Some(&known.key) == key.as_ref());
        revoked.extend(with_same_key.map(|known| (known.serial.clone(), Some(known.clone()))));
        revoked.entry(serial).or_insert(None);
    }
    revoked
}

/// Formats a serial number as hexadecimal, without the leading sign byte.
fn format_serial(serial: &[u8]) -> String {
    hex::encode(serial).trim_start_matches("00").to_owned()
}

/// Reads a serial number as tools show it, perhaps with colons. Returns it as it is encoded.
fn parse_serial(text: &str) -> Option<Vec<u8>> {
    let digits = text.replace(':', "");
    let digits = digits.trim_start_matches('0');
    let are_digits = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    if digits.len() < SERIAL_DIGITS_MIN || !are_digits {
        return None;
    }
    let number = u128::from_str_radix(digits, 16).ok()?;
    let mut serial: Vec<u8> = number.to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    // DER integers are signed, so a first byte with the top bit set needs a zero before it.
    if serial.first().is_some_and(|first| *first >= 0x80) {
        serial.insert(0, 0);
    }
    Some(serial)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serial_numbers_are_read_as_tools_show_them() {
        let high = [&[0, 0xf0][..], &[1; 15]].concat();
        let low = [1; 16].to_vec();
        for (text, expected) in [
            ("F0010101010101010101010101010101", Some(&high)),
            ("00:f0:01:01:01:01:01:01:01:01:01:01:01:01:01:01:01", Some(&high)),
            ("01010101010101010101010101010101", Some(&low)),
            ("1010101010101010101010101010101", Some(&low)),
            ("ada", None),
            ("+1010101010101010101010101010101", None),
            ("admin-ada.pem", None),
            ("f0010101010101010101010101010101ff", None),
            ("", None),
        ] {
            assert_eq!(parse_serial(text).as_ref(), expected, "{text}");
        }
        assert_eq!(format_serial(&high), "f0010101010101010101010101010101");
    }
}
