//! Certificates that are revoked before they expire, by the lists of their authorities (RFC 5280, section 5).

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use rustls::RootCertStore;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, TrustAnchor};
use webpki::{BorrowedCertRevocationList, EndEntityCert};
use x509_cert::der::asn1::{AnyRef, BitStringRef};
use x509_cert::der::{Decode, Encode, SliceReader};

use crate::certificate::{read_fields, to_unix_seconds};

/// The certificates on the lists of one file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RevokedCertificates {
    /// Issuer and serial number of each, as they are encoded.
    certificates: HashSet<(Vec<u8>, Vec<u8>)>,
    /// When the first of the lists expires, in seconds since the Unix epoch. Its authority should have replaced it by then.
    end: Option<u64>,
}

impl RevokedCertificates {
    /// Reads the lists of a PEM file. `authorities` must have signed them.
    ///
    /// # Errors
    /// Says what is wrong with the file. One unusable list is enough.
    pub(crate) fn read(
        text: &[u8],
        authorities: &RootCertStore,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<RevokedCertificates, String> {
        let mut revoked = RevokedCertificates::default();
        for list in CertificateRevocationListDer::pem_slice_iter(text) {
            let list = list.map_err(|error| format!("is not PEM: {error}"))?;
            revoked.add(&list, authorities, algorithms)?;
        }
        match revoked.end {
            None => Err("has no revocation list".to_owned()),
            Some(_) => Ok(revoked),
        }
    }

    fn add(
        &mut self,
        list: &[u8],
        authorities: &RootCertStore,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), String> {
        let damaged = |why: String| format!("has a damaged revocation list: {why}");
        let parsed =
            BorrowedCertRevocationList::from_der(list).map_err(|error| damaged(error.to_string()))?;
        let parts = ListParts::parse(list).ok_or_else(|| damaged("it lacks a part".to_owned()))?;
        let mut signers = authorities.roots.iter().filter(|authority| *authority.subject == *parts.issuer);
        if !signers.any(|authority| parts.is_signed_by(authority, algorithms)) {
            return Err("has a revocation list that no configured authority has signed".to_owned());
        }
        for certificate in &parsed {
            let certificate = certificate.map_err(|error| damaged(error.to_string()))?;
            self.certificates.insert((parts.issuer.to_vec(), certificate.serial_number.to_vec()));
        }
        self.end = Some(self.end.map_or(parts.end, |end| end.min(parts.end)));
        Ok(())
    }

    fn has(&self, certificate: &CertificateDer<'_>) -> bool {
        if self.certificates.is_empty() {
            return false;
        }
        let Ok(parsed) = EndEntityCert::try_from(certificate) else { return false };
        self.certificates.contains(&(parsed.issuer().to_vec(), parsed.serial().to_vec()))
    }
}

/// The parts of a revocation list that webpki parses but does not expose. Names and algorithms stay as they are encoded, since
/// rustls compares them so.
struct ListParts<'a> {
    /// The signed bytes.
    signed: Vec<u8>,
    issuer: &'a [u8],
    end: u64,
    algorithm: &'a [u8],
    signature: &'a [u8],
}

impl<'a> ListParts<'a> {
    fn parse(list: &'a [u8]) -> Option<Self> {
        let [body, algorithm, signature] = read_fields(AnyRef::from_der(list).ok()?)?[..] else {
            return None;
        };
        let [_version, _algorithm, issuer, _start, end, ..] = read_fields(body)?[..] else { return None };
        Some(ListParts {
            signed: body.to_der().ok()?,
            issuer: issuer.value(),
            end: to_unix_seconds(end)?,
            algorithm: algorithm.value(),
            signature: signature.decode_as::<BitStringRef<'a>>().ok()?.as_bytes()?,
        })
    }

    fn is_signed_by(&self, authority: &TrustAnchor<'_>, algorithms: &WebPkiSupportedAlgorithms) -> bool {
        let Some((key_algorithm, key)) = public_key(authority) else { return false };
        algorithms.all.iter().any(|algorithm| {
            *algorithm.signature_alg_id() == *self.algorithm
                && *algorithm.public_key_alg_id() == *key_algorithm
                && algorithm.verify_signature(key, &self.signed, self.signature).is_ok()
        })
    }
}

/// The algorithm of an authority's key, and the key. rustls keeps the two without the sequence around them.
fn public_key<'a>(authority: &'a TrustAnchor<'_>) -> Option<(&'a [u8], &'a [u8])> {
    let mut reader = SliceReader::new(&authority.subject_public_key_info).ok()?;
    Some((AnyRef::decode(&mut reader).ok()?.value(), BitStringRef::decode(&mut reader).ok()?.as_bytes()?))
}

/// The revoked certificates that a program currently refuses.
#[derive(Debug, Default)]
pub(crate) struct Revocations {
    state: RwLock<RevocationState>,
    /// Grows with each new list. 0: there is none.
    version: AtomicU64,
}

#[derive(Debug, Default)]
struct RevocationState {
    revoked: RevokedCertificates,
    /// Why the file cannot be used. `revoked` then comes from an earlier version of the file.
    problem: Option<String>,
}

impl Revocations {
    /// Activates the contents of a new file. If they cannot be used, the last good ones stay.
    pub(crate) fn replace(&self, found: Result<RevokedCertificates, String>) {
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        match found {
            Err(problem) => state.problem = Some(problem),
            Ok(revoked) => {
                *state = RevocationState { revoked, problem: None };
                drop(state);
                self.version.fetch_add(1, Ordering::Release);
            }
        }
    }

    fn state(&self) -> RwLockReadGuard<'_, RevocationState> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes when certificates have to be checked again. 0: none is refused.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    pub(crate) fn has(&self, certificate: &CertificateDer<'_>) -> bool {
        self.state().revoked.has(certificate)
    }

    /// How many certificates are revoked.
    pub(crate) fn count(&self) -> u64 {
        self.state().revoked.certificates.len() as u64
    }

    /// Why certificates that were revoked lately may be missing.
    pub(crate) fn problem(&self, now_s: u64) -> Option<String> {
        let state = self.state();
        if let Some(problem) = &state.problem {
            return Some(format!("{problem}. The last good list stays active"));
        }
        let has_ended = state.revoked.end.is_some_and(|end| end <= now_s);
        has_ended.then(|| {
            "has a revocation list that has ended. It stays active, but may lack newer revocations".to_owned()
        })
    }
}

#[cfg(all(test, feature = "authority"))]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::path::Path;

    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use crate::authority::{Authority, Validity};
    use crate::crypto::provider;
    use crate::peer::Role;

    /// Makes a list with one certificate. Returns it with the authority that has signed it.
    fn list(folder: &Path) -> (Vec<u8>, RootCertStore) {
        let (authority, _) = Authority::make(folder, "prod", Validity::days(1)).unwrap();
        let lost = authority.sign(Role::Admin, "ada", &[], Validity::days(1)).unwrap().cert;
        authority.revoke(&[lost.to_str().unwrap().to_owned()]).unwrap();
        let mut roots = RootCertStore::empty();
        let own = std::fs::read(authority.certificate()).unwrap();
        roots.add(CertificateDer::from_pem_slice(&own).unwrap()).unwrap();
        (std::fs::read(authority.list()).unwrap(), roots)
    }

    /// Operators copy a list by hand. The list is accepted only if it is exactly as it was signed.
    #[test]
    fn a_changed_list_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let (text, roots) = list(folder.path());
        let list = CertificateRevocationListDer::from_pem_slice(&text).unwrap().to_vec();
        let algorithms = provider().signature_verification_algorithms;
        let add = |list: &[u8]| RevokedCertificates::default().add(list, &roots, &algorithms);
        assert_eq!(add(&list), Ok(()));
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for _ in 0..500 {
            let mut changed = list.clone();
            let at = random.random_range(0..changed.len());
            changed[at] ^= random.random_range(1..=255_u8);
            assert!(add(&changed).is_err(), "byte {at}");
            changed.truncate(at);
            assert!(add(&changed).is_err(), "the first {at} bytes");
        }
        let foreign = RevokedCertificates::default().add(&list, &RootCertStore::empty(), &algorithms);
        assert!(foreign.is_err_and(|why| why.contains("no configured authority")));
    }

    #[test]
    fn a_list_stays_in_force_after_its_end_and_after_a_bad_one() {
        let folder = tempfile::tempdir().unwrap();
        let (text, roots) = list(folder.path());
        let algorithms = provider().signature_verification_algorithms;
        let revocations = Revocations::default();
        assert_eq!((revocations.version(), revocations.count()), (0, 0));
        let revoked = RevokedCertificates::read(&text, &roots, &algorithms).unwrap();
        let end = revoked.end.unwrap();
        revocations.replace(Ok(revoked));
        assert_eq!((revocations.version(), revocations.problem(end - 1)), (1, None));
        assert!(revocations.problem(end).is_some_and(|why| why.contains("has ended")));
        for (text, problem) in [(&b""[..], "has no revocation list"), (&text[..text.len() / 2], "is not PEM")]
        {
            revocations.replace(RevokedCertificates::read(text, &roots, &algorithms));
            let why = revocations.problem(0).unwrap();
            assert!(why.contains(problem) && why.contains("last good list"), "{why}");
            assert_eq!((revocations.version(), revocations.count()), (1, 1));
        }
    }
}
