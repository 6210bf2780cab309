//! Certificates without extensions, which `openssl x509 -req` makes and libpq accepts. They name their host as common name. Before
//! OpenSSL 3.2 they are of X.509 version 1, which rustls does not read.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::{CertificateError, DigitallySignedStruct, Error};
use webpki::RawPublicKeyEntity;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::{NameConstraints, SubjectAltName};
use x509_cert::{Certificate, Version};

use crate::certificate::read_fields;

/// A certificate of version 1.
pub(crate) struct V1Certificate<'a> {
    bytes: &'a [u8],
    parsed: Certificate,
}

impl<'a> V1Certificate<'a> {
    /// `None`: it has another version, or cannot be read.
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let parsed = Certificate::from_der(bytes).ok()?;
        (parsed.tbs_certificate().version() == Version::V1).then_some(V1Certificate { bytes, parsed })
    }

    /// Checks the times, and that the certificate is listed or that a listed one has signed it. No longer chain is followed.
    pub(crate) fn verify(
        &self,
        listed: &[CertificateDer<'_>],
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), Error> {
        let validity = self.parsed.tbs_certificate().validity();
        let is_trusted =
            |known: &CertificateDer<'_>| **known == *self.bytes || self.is_signed_by(known, algorithms);
        let problem = match now.as_secs() {
            now if now < validity.not_before.to_unix_duration().as_secs() => CertificateError::NotValidYet,
            now if now > validity.not_after.to_unix_duration().as_secs() => CertificateError::Expired,
            _ if listed.iter().any(is_trusted) => return Ok(()),
            _ => CertificateError::UnknownIssuer,
        };
        Err(problem.into())
    }

    /// False also if one of the two certificates cannot be read.
    fn is_signed_by(&self, authority: &[u8], algorithms: &WebPkiSupportedAlgorithms) -> bool {
        let Ok(authority) = Certificate::from_der(authority) else { return false };
        let Some(fields) = AnyRef::from_der(self.bytes).ok().and_then(read_fields) else { return false };
        let [body, algorithm, _] = fields[..] else { return false };
        let Ok(body) = body.to_der() else { return false };
        let Some(signature) = self.parsed.signature().as_bytes() else { return false };
        let fitting = algorithms.all.iter().filter(|known| *known.signature_alg_id() == *algorithm.value());
        authority.tbs_certificate().subject() == self.parsed.tbs_certificate().issuer()
            // Constraints on names are not checked here, so such an authority does not count.
            && matches!(authority.tbs_certificate().get_extension::<NameConstraints>(), Ok(None))
            && has_signed(&authority, fitting, &body, signature)
    }

    /// Checks that the server has the key. TLS 1.3 allows only the first algorithm of a scheme, and fewer schemes.
    pub(crate) fn verify_handshake(
        &self,
        is_tls13: bool,
        (message, signed): (&[u8], &DigitallySignedStruct),
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<HandshakeSignatureValid, Error> {
        if is_tls13 {
            let key = read_public_key(&self.parsed).ok_or(CertificateError::BadEncoding)?;
            return rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, signed, algorithms);
        }
        let fitting = algorithms
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, all)| *all);
        let is_valid = has_signed(&self.parsed, fitting, message, signed.signature());
        is_valid.then(HandshakeSignatureValid::assertion).ok_or(CertificateError::BadSignature.into())
    }
}

fn read_public_key(certificate: &Certificate) -> Option<SubjectPublicKeyInfoDer<'static>> {
    Some(certificate.tbs_certificate().subject_public_key_info().to_der().ok()?.into())
}

/// Whether the key of a certificate has made a signature, by one of the algorithms.
fn has_signed<'a>(
    signer: &Certificate,
    mut algorithms: impl Iterator<Item = &'a &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let Some(key) = read_public_key(signer) else { return false };
    RawPublicKeyEntity::try_from(&key).is_ok_and(|key| {
        algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
    })
}

/// Whether a certificate has no alternative names, and has the host as its common name. `*` stands for one part of a name.
pub(crate) fn has_common_name(certificate: &[u8], host: &ServerName<'_>) -> bool {
    let Ok(certificate) = Certificate::from_der(certificate) else { return false };
    let body = certificate.tbs_certificate();
    let host = host.to_str();
    let (Ok(None), Ok(Some(name))) = (body.get_extension::<SubjectAltName>(), body.subject().common_name())
    else {
        return false;
    };
    let name = name.value();
    match name.strip_prefix("*.").zip(host.split_once('.')) {
        Some((domain, (_, own))) => domain.eq_ignore_ascii_case(own),
        None => name.eq_ignore_ascii_case(&host),
    }
}
