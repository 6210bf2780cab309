//! TLS to a server that is no part of a cluster, such as a database. Its own protocol says when the handshake begins.
//!
//! Such servers may have certificates of X.509 version 1, which rustls cannot read. `V1Certificate` checks those.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use sha2::{Digest, Sha256, Sha384, Sha512};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use x509_cert::der::Decode;
use x509_cert::der::asn1::AnyRef;

use crate::certificate::{read_expiry, read_fields};
use crate::certificates::{TlsError, parse_certificates, read};
use crate::crypto::provider;
use crate::error::reword_error;
use crate::limits::FILE_BYTES_MAX;
use crate::plain::{V1Certificate, has_common_name};

/// What is checked of the server's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Check {
    /// Nothing: the connection is encrypted, but anybody may be at its other end.
    Nothing,
    /// It is in this file, or an authority in this file has signed it.
    Authority(PathBuf),
    /// The same, and it names the host.
    AuthorityAndHost(PathBuf),
}

/// A stream of bytes in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A connection whose handshake is over.
pub struct Secured {
    /// Encrypts what is written, and decrypts what is read.
    pub stream: Box<dyn Stream>,
    /// The channel binding `tls-server-end-point` of RFC 5929, if the server's certificate has one.
    pub end_point: Option<Vec<u8>>,
}

/// Makes handshakes with such servers. It reads its files once.
#[derive(Clone)]
pub struct Handshaker(TlsConnector);

impl Handshaker {
    /// `own` has the files of this program's certificate and key. `protocol` is the name for ALPN.
    ///
    /// # Errors
    /// A file cannot be used.
    pub fn new(check: &Check, own: Option<(&Path, &Path)>, protocol: &str) -> Result<Self, TlsError> {
        let provider = provider();
        let listed = match check {
            Check::Nothing => Vec::new(),
            Check::Authority(file) | Check::AuthorityAndHost(file) => {
                parse_certificates(file, &read_file(file)?)?
            }
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(listed.iter().cloned());
        let algorithms = provider.signature_verification_algorithms;
        let verifier = Verifier { check: check.clone(), listed, roots, algorithms };
        let builder =
            ClientConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| TlsError::new(Path::new(""), error))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match own {
            None => builder.with_no_client_auth(),
            Some((certificate, key_file)) => {
                let chain = parse_certificates(certificate, &read_file(certificate)?)?;
                let key = PrivateKeyDer::from_pem_slice(&read_file(key_file)?)
                    .map_err(|error| TlsError::new(key_file, format!("has no usable key: {error}")))?;
                let own = match chain.first().and_then(|first| V1Certificate::parse(first)) {
                    // The library could not compare this certificate with the key.
                    Some(_) => {
                        provider.key_provider.load_private_key(key).map(|key| CertifiedKey::new(chain, key))
                    }
                    None => CertifiedKey::from_der(chain, key, &provider),
                };
                let own = SingleCertAndKey::from(own.map_err(|error| TlsError::new(key_file, error))?);
                builder.with_client_cert_resolver(Arc::new(own))
            }
        };
        config.alpn_protocols = vec![protocol.into()];
        Ok(Handshaker(TlsConnector::from(Arc::new(config))))
    }

    /// Makes the handshake on an open connection to `host`.
    ///
    /// # Errors
    /// With the kind `InvalidData` if either end refuses the other one; any other kind is a fault of the connection.
    pub async fn secure(&self, host: &str, stream: impl Stream + 'static) -> io::Result<Secured> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, format!("{host:?} is not a host")))?;
        let stream = self.0.connect(name, stream).await.map_err(reword_error)?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let end_point = certificate.and_then(|certificate| compute_channel_binding(certificate));
        Ok(Secured { stream: Box::new(stream), end_point })
    }
}

fn read_file(file: &Path) -> Result<Vec<u8>, TlsError> {
    read(file, FILE_BYTES_MAX).map_err(|error| TlsError::new(file, format!("cannot be read: {error}")))
}

/// The hash of a certificate, by the function that its signature uses.
fn compute_channel_binding(certificate: &[u8]) -> Option<Vec<u8>> {
    let signature = *read_fields(AnyRef::from_der(certificate).ok()?)?.get(1)?;
    match read_fields(signature)?.first()?.value() {
        // The identifiers of RSA (1.2.840.113549.1.1.*) and ECDSA (1.2.840.10045.4.3.*) with each hash.
        [42, 134, 72, 134, 247, 13, 1, 1, 11] | [42, 134, 72, 206, 61, 4, 3, 2] => {
            Some(Sha256::digest(certificate).to_vec())
        }
        [42, 134, 72, 134, 247, 13, 1, 1, 12] | [42, 134, 72, 206, 61, 4, 3, 3] => {
            Some(Sha384::digest(certificate).to_vec())
        }
        [42, 134, 72, 134, 247, 13, 1, 1, 13] | [42, 134, 72, 206, 61, 4, 3, 4] => {
            Some(Sha512::digest(certificate).to_vec())
        }
        _ => None,
    }
}

#[derive(Debug)]
struct Verifier {
    check: Check,
    /// The certificates in the file of `check`.
    listed: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.check == Check::Nothing {
            return Ok(ServerCertVerified::assertion());
        }
        // A matching common name is enough in a certificate without alternative names. Otherwise the host must be among
        // the alternative names, which version 1 does not have.
        let needs_name =
            matches!(self.check, Check::AuthorityAndHost(_)) && !has_common_name(end_entity, server_name);
        if let Some(certificate) = V1Certificate::parse(end_entity) {
            certificate.verify(&self.listed, now, &self.algorithms)?;
            let other_host = || {
                Error::General(format!("the certificate is not valid for name {:?}", server_name.to_str()))
            };
            return if needs_name { Err(other_host()) } else { Ok(ServerCertVerified::assertion()) };
        }
        let parsed = ParsedCertificate::try_from(end_entity)?;
        if !self.listed.contains(end_entity) {
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, algorithms)?;
        } else if read_expiry(end_entity).is_none_or(|end| end < now.as_secs()) {
            // The file lists this very certificate, so there is no chain to verify. Only its expiry time is checked.
            return Err(CertificateError::Expired.into());
        }
        if needs_name {
            verify_server_name(&parsed, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match V1Certificate::parse(cert) {
            Some(certificate) => certificate.verify_handshake(false, (message, dss), &self.algorithms),
            None => verify_tls12_signature(message, cert, dss, &self.algorithms),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match V1Certificate::parse(cert) {
            Some(certificate) => certificate.verify_handshake(true, (message, dss), &self.algorithms),
            None => verify_tls13_signature(message, cert, dss, &self.algorithms),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
