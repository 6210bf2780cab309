//! A small certificate authority: a directory with its certificate, its key, and the certificates that it has signed.
//!
//! Renewing a certificate keeps its key and sets a new expiry time. Only a revoked key is replaced.

mod folder;
mod revoke;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, SanType, SerialNumber, date_time_ymd,
};
use rustls::pki_types::CertificateDer;

use crate::certificate::issuer_and_subject;
use crate::certificates::TlsError;
use crate::peer::{Peer, Role, check_part};
use folder::{encode_pem, lock, read_certificate, read_key, read_or_create_key, write};

pub use revoke::Revoked;

/// The allowed clock skew. Certificates are backdated by this much.
const CLOCKS_DIFFER: Duration = Duration::from_mins(5);

/// The name of the authority's files.
const AUTHORITY: &str = "ca";

/// An open authority.
pub struct Authority {
    directory: PathBuf,
    cluster: String,
    issuer: Issuer<'static, KeyPair>,
}

/// When a certificate is valid, in seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The start of the validity period.
    pub from_s: u64,
    /// The end of the validity period.
    pub until_s: u64,
}

impl Validity {
    /// A validity period of `days` days from now.
    pub fn days(days: u32) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Validity {
            from_s: now.saturating_sub(CLOCKS_DIFFER).as_secs(),
            until_s: now.as_secs() + u64::from(days) * 86_400,
        }
    }
}

/// The files of a certificate that was just signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issued {
    /// The certificate.
    pub cert: PathBuf,
    /// Its key.
    pub key: PathBuf,
    /// Whether the key was made too. Otherwise it was there already.
    pub is_new_key: bool,
}

impl Authority {
    /// Makes the authority of a cluster, or renews its certificate and its revocation list. All certificates that it has signed stay
    /// valid.
    ///
    /// # Errors
    /// The directory has the authority of another cluster, or a file cannot be read or written.
    pub fn make(directory: &Path, cluster: &str, validity: Validity) -> Result<(Self, Issued), TlsError> {
        let (cert, key) = make_file_paths(directory, AUTHORITY);
        check_part(cluster).map_err(|why| TlsError::new(&cert, format!("the cluster's name {why}")))?;
        if let Some(other) = read_cluster_id(&cert)?.filter(|other| other != cluster) {
            return Err(TlsError::new(
                &cert,
                format!("is the authority of cluster {other}; use another directory"),
            ));
        }
        fs::create_dir_all(directory).map_err(|error| TlsError::new(directory, error))?;
        let _lock = lock(directory);
        let (pair, is_new_key) = read_or_create_key(&key)?;
        let mut params = make_authority_params(cluster).map_err(|error| TlsError::new(&cert, error))?;
        set_validity(&mut params, validity);
        let signed = params.self_signed(&pair).map_err(|error| TlsError::new(&cert, error))?;
        write(&cert, &encode_pem("CERTIFICATE", signed.der()))?;
        let issuer = Issuer::new(params, pair);
        let authority = Authority { directory: directory.to_owned(), cluster: cluster.to_owned(), issuer };
        authority.write_list(&authority.read_list()?)?;
        Ok((authority, Issued { cert, key, is_new_key }))
    }

    /// Opens the authority in a directory.
    ///
    /// # Errors
    /// There is none, or a file cannot be read.
    pub fn open(directory: &Path) -> Result<Self, TlsError> {
        let (cert, key) = make_file_paths(directory, AUTHORITY);
        let Some(cluster) = read_cluster_id(&cert)? else {
            return Err(TlsError::new(
                &cert,
                "there is no authority here; make one with `holdfast cert authority --cluster NAME`",
            ));
        };
        let Some(pair) = read_key(&key)? else {
            return Err(TlsError::new(
                &key,
                "the authority's key is missing here; without it nothing can be signed",
            ));
        };
        let params = make_authority_params(&cluster).map_err(|error| TlsError::new(&cert, error))?;
        Ok(Authority { directory: directory.to_owned(), cluster, issuer: Issuer::new(params, pair) })
    }

    /// The cluster that the authority is for.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The authority's own certificate. Every client and every server needs it.
    pub fn certificate(&self) -> PathBuf {
        make_file_paths(&self.directory, AUTHORITY).0
    }

    /// Signs a certificate for a holder, reachable at `addresses` (names and IP addresses). If the holder has a key already, it
    /// stays.
    ///
    /// # Errors
    /// A name is wrong, or a file cannot be read or written.
    pub fn sign(
        &self,
        role: Role,
        name: &str,
        addresses: &[String],
        validity: Validity,
    ) -> Result<Issued, TlsError> {
        let (cert, key) = make_file_paths(&self.directory, &format!("{role}-{name}"));
        let wrong = |why: String| TlsError::new(&cert, why);
        let peer = Peer { cluster: self.cluster.clone(), role, name: name.to_owned() };
        if let Some(Err(why)) = Peer::from_uri(&peer.uri()) {
            return Err(wrong(format!("the certificate cannot be made: it {why}")));
        }
        let _lock = lock(&self.directory);
        let present = self.check_existing(&cert)?;
        let params = make_peer_params(&peer, addresses, validity)
            .map_err(|error| wrong(format!("the certificate cannot be made for {addresses:?}: {error}")))?;
        let (pair, is_new_key) = read_or_create_key(&key)?;
        let signed = params.signed_by(&pair, &self.issuer).map_err(|error| wrong(error.to_string()))?;
        self.remember(present.into_iter().chain([signed.der().clone()]))?;
        write(&cert, &encode_pem("CERTIFICATE", signed.der()))?;
        Ok(Issued { cert, key, is_new_key })
    }

    /// Reads a certificate that is to be replaced. Refuses one that another authority has signed.
    fn check_existing(&self, cert: &Path) -> Result<Option<CertificateDer<'static>>, TlsError> {
        match read_certificate(cert)? {
            Some(present) if !self.has_signed(&present)? => {
                Err(TlsError::new(cert, "another authority has signed this certificate; move it away first"))
            }
            present => Ok(present),
        }
    }

    fn has_signed(&self, certificate: &CertificateDer<'_>) -> Result<bool, TlsError> {
        let Some(own) = read_certificate(&self.certificate())? else { return Ok(true) };
        let issuer = issuer_and_subject(certificate).map(|(issuer, _)| issuer);
        let subject = issuer_and_subject(&own).map(|(_, subject)| subject);
        Ok(issuer == subject)
    }
}

/// The paths of a certificate and its key.
fn make_file_paths(directory: &Path, name: &str) -> (PathBuf, PathBuf) {
    (directory.join(format!("{name}.pem")), directory.join(format!("{name}.key")))
}

/// The URI by which the authority's certificate names its cluster.
fn authority_uri(cluster: &str) -> String {
    format!("holdfast://{cluster}/authority")
}

/// The cluster of the authority whose certificate this is. `None` if the file does not exist.
fn read_cluster_id(cert: &Path) -> Result<Option<String>, TlsError> {
    let Some(certificate) = read_certificate(cert)? else { return Ok(None) };
    let parsed = webpki::EndEntityCert::try_from(&certificate).map_err(|error| TlsError::new(cert, error))?;
    let of_ours = |uri: &str| Some(uri.strip_prefix("holdfast://")?.strip_suffix("/authority")?.to_owned());
    match parsed.valid_uri_names().find_map(of_ours) {
        Some(cluster) => Ok(Some(cluster)),
        None => {
            Err(TlsError::new(cert, "is not an authority made by `holdfast cert`; use another directory"))
        }
    }
}

/// The authority's certificate. Its name has to stay the same, since the certificates that it has signed contain it.
fn make_authority_params(cluster: &str) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::default();
    params.distinguished_name = make_distinguished_name(&format!("{cluster} authority"));
    params.subject_alt_names = vec![SanType::URI(authority_uri(cluster).try_into()?)];
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.serial_number = Some(new_serial_number());
    Ok(params)
}

fn make_peer_params(
    peer: &Peer,
    addresses: &[String],
    validity: Validity,
) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(addresses)?;
    params.subject_alt_names.push(SanType::URI(peer.uri().try_into()?));
    params.distinguished_name = make_distinguished_name(&format!("{} {}", peer.role, peer.name));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    if matches!(peer.role, Role::Node | Role::Gateway) {
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
    }
    params.use_authority_key_identifier_extension = true;
    params.serial_number = Some(new_serial_number());
    set_validity(&mut params, validity);
    Ok(params)
}

fn make_distinguished_name(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::OrganizationName, "Holdfast");
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn new_serial_number() -> SerialNumber {
    SerialNumber::from_slice(&rand::random::<[u8; 16]>())
}

fn set_validity(params: &mut CertificateParams, validity: Validity) {
    let epoch = date_time_ymd(1970, 1, 1);
    params.not_before = epoch + Duration::from_secs(validity.from_s);
    params.not_after = epoch + Duration::from_secs(validity.until_s);
}
