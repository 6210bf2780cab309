//! The certificates and the key of a program, which it reads again when their files change.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;

use crate::certificate;
use crate::crypto::provider;
use crate::limits::{END_NOTICE, FILE_BYTES_MAX, LIST_BYTES_MAX};
use crate::peer::Peer;
use crate::permissions::report_permissions;
use crate::revocations::{Revocations, RevokedCertificates};
use crate::settings::{Mode, ServerSettings, Settings};
use crate::verify::is_signed;
use crate::watch::FileWatcher;

/// Why certificates or keys cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {problem}", .file.display())]
pub struct TlsError {
    /// The file at fault.
    pub file: PathBuf,
    /// What is wrong with it.
    pub problem: String,
}

impl TlsError {
    pub(crate) fn new(file: &Path, problem: impl ToString) -> Self {
        TlsError { file: file.to_owned(), problem: problem.to_string() }
    }
}

/// The certificates and the key of a program. Clones share them.
///
/// The files are read again when they change. New connections then use the new ones, and open connections go on. If the new ones
/// cannot be used, the log says so, and the old ones stay in use.
///
/// The same holds for the revocation list of a node or a gateway. Open connections end if the certificate of the other end is on a
/// new list.
#[derive(Clone)]
pub struct Certificates(Arc<CertificateStore>);

pub(crate) struct CertificateStore {
    pub(crate) settings: ServerSettings,
    /// The holder that this program's certificate must name.
    owner: Option<Peer>,
    current: RwLock<Arc<LoadedCertificates>>,
    revocations: Revocations,
    /// Connections that were refused before or during their handshake.
    refused: AtomicU64,
}

/// The usable contents of the files.
pub(crate) struct LoadedCertificates {
    /// The authorities.
    pub(crate) roots: Arc<RootCertStore>,
    /// Checks callers' certificates. `None` without an authority.
    pub(crate) callers: Option<Arc<dyn ClientCertVerifier>>,
    /// This program's certificate with its key.
    pub(crate) own: Option<Arc<CertifiedKey>>,
    /// The holder that this program's certificate names.
    pub(crate) holder: Option<Peer>,
    /// When this program's certificate expires, in seconds since the Unix epoch.
    end: Option<u64>,
    /// The latest expiry time among the authorities.
    authority_end: Option<u64>,
}

/// The contents of the files. Has no `Debug`, since one file contains the private key.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct FileContents {
    ca: Vec<u8>,
    cert: Vec<u8>,
    key: Vec<u8>,
}

impl Certificates {
    /// Reads the files, and reads them again when they change.
    ///
    /// # Errors
    /// A file cannot be read or used.
    pub fn read(settings: &Settings) -> Result<Self, TlsError> {
        Self::open(&settings.clone().into(), None)
    }

    /// As [`Certificates::read`], for a certificate that must name `owner`.
    ///
    /// # Errors
    /// As [`Certificates::read`], or the certificate names somebody else.
    pub fn read_as(settings: &Settings, owner: Peer) -> Result<Self, TlsError> {
        Self::open(&settings.clone().into(), Some(owner))
    }

    /// As [`Certificates::read`], for a node or a gateway. If there is an `owner`, this program's certificate must name it.
    ///
    /// # Errors
    /// As [`Certificates::read_as`], or the revocation list cannot be used.
    pub fn open(settings: &ServerSettings, owner: Option<Peer>) -> Result<Self, TlsError> {
        let texts = FileContents::read(settings)?;
        let loaded = LoadedCertificates::parse(settings, &texts, owner.as_ref())?;
        let shared = Arc::new(CertificateStore {
            settings: settings.clone(),
            owner,
            current: RwLock::new(Arc::new(loaded)),
            revocations: Revocations::default(),
            refused: AtomicU64::new(0),
        });
        let list = shared.read_list();
        if shared.has_list() {
            let revoked = shared
                .parse_revocation_list(&list)
                .map_err(|problem| TlsError::new(&settings.list_path(), problem))?;
            shared.revocations.replace(Ok(revoked));
        }
        report_permissions(&settings.key);
        let watch = FileWatcher::new(&shared, texts, list);
        let thread = std::thread::Builder::new().name("certificates".into()).spawn(move || watch.run());
        thread.map_err(|error| {
            TlsError::new(&settings.cert, format!("cannot start a thread to watch this file: {error}"))
        })?;
        Ok(Certificates(shared))
    }

    pub(crate) fn current(&self) -> Arc<LoadedCertificates> {
        self.0.current()
    }

    pub(crate) fn revocations(&self) -> &Revocations {
        &self.0.revocations
    }

    /// How many certificates are on the revocation list. 0 without one.
    pub fn revoked(&self) -> u64 {
        self.0.revocations.count()
    }

    /// Whether certificates that were revoked lately may still be accepted: the list cannot be used, or has expired.
    pub fn misses_revocations(&self) -> bool {
        self.0.revocations.problem(now_s()).is_some()
    }

    /// Whether connections without TLS are accepted too.
    pub fn mode(&self) -> Mode {
        self.0.settings.mode
    }

    pub(crate) fn settings(&self) -> &ServerSettings {
        &self.0.settings
    }

    /// The holder that this program's certificate names.
    pub fn holder(&self) -> Option<Peer> {
        self.current().holder.clone()
    }

    /// Whether this program has a certificate that none of its authorities has signed.
    pub fn has_unknown_issuer(&self) -> bool {
        let current = self.current();
        let algorithms = provider().signature_verification_algorithms;
        current.own.as_ref().is_some_and(|own| !is_signed(&own.cert, &current.roots, &algorithms))
    }

    pub(crate) fn count_refused(&self) {
        self.0.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// How many connections were refused before the caller was identified: without TLS, with a wrong certificate, or too slow.
    pub fn refused(&self) -> u64 {
        self.0.refused.load(Ordering::Relaxed)
    }

    /// How long the certificates are still valid, in seconds: `own` and `authority`. Negative: they have expired.
    pub fn left_s(&self) -> Vec<(&'static str, i64)> {
        let current = self.current();
        let now_s = now_s();
        let ends = [("own", current.end), ("authority", current.authority_end)];
        ends.into_iter().filter_map(|(name, end)| Some((name, seconds_left(end?, now_s)))).collect()
    }

    /// A sentence for operators if a certificate expires soon or has expired.
    pub fn notice(&self) -> Option<String> {
        self.0.describe_expiry(&self.current(), now_s())
    }

    /// Everything that operators have to do about the files, one sentence or more each.
    pub fn notices(&self) -> Vec<String> {
        self.0.notices()
    }
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Certificates").field(&self.0.settings).finish()
    }
}

impl CertificateStore {
    fn current(&self) -> Arc<LoadedCertificates> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Puts new contents in use, if they can be used.
    pub(crate) fn renew(&self, texts: &FileContents) {
        let loaded = LoadedCertificates::parse(&self.settings, texts, self.owner.as_ref());
        let loaded = loaded.and_then(|loaded| {
            if loaded.end.is_some_and(|end| end <= now_s()) {
                Err(TlsError::new(&self.settings.cert, "the new certificate has ended already"))
            } else {
                Ok(loaded)
            }
        });
        match loaded {
            Ok(loaded) => {
                let days = loaded.end.map(|end| end.saturating_sub(now_s()) / 86_400);
                *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(loaded);
                tracing::info!(days, "new certificates are in use; open connections go on");
            }
            Err(error) => tracing::error!("new certificates cannot be used, so the old ones stay: {error}"),
        }
    }

    /// A list that no setting names may come later.
    pub(crate) fn has_list(&self) -> bool {
        !self.settings.crl.as_os_str().is_empty() || self.settings.list_path().exists()
    }

    /// The contents of the file with the revocation list, or why it cannot be read.
    pub(crate) fn read_list(&self) -> Result<Vec<u8>, String> {
        read(&self.settings.list_path(), LIST_BYTES_MAX).map_err(|error| format!("cannot be read: {error}"))
    }

    fn parse_revocation_list(&self, list: &Result<Vec<u8>, String>) -> Result<RevokedCertificates, String> {
        let text = list.as_ref().map_err(String::clone)?;
        RevokedCertificates::read(text, &self.current().roots, &provider().signature_verification_algorithms)
    }

    /// Activates a new revocation list, if it can be used. Otherwise, `notices` say why.
    pub(crate) fn renew_list(&self, list: &Result<Vec<u8>, String>) {
        let revoked = self.parse_revocation_list(list);
        let is_good = revoked.is_ok();
        self.revocations.replace(revoked);
        if is_good {
            let certificates = self.revocations.count();
            tracing::info!(
                certificates,
                "the revocation list was read again; connections with revoked certificates are closed"
            );
        }
    }

    pub(crate) fn notices(&self) -> Vec<String> {
        let current = self.current();
        let now_s = now_s();
        let mut notices: Vec<String> = self.describe_expiry(&current, now_s).into_iter().collect();
        let own = current.own.as_ref().and_then(|own| own.cert.first());
        if own.is_some_and(|own| self.revocations.has(own)) {
            let file = self.settings.cert.display();
            notices.push(format!(
                "The certificate in {file} is revoked: others refuse it. Make a new one (docs/operate/tls.md)"
            ));
        }
        if let Some(problem) = self.revocations.problem(now_s) {
            let file = self.settings.list_path();
            notices.push(format!("The file {} {problem}. Replace it (docs/operate/tls.md)", file.display()));
        }
        notices
    }

    fn describe_expiry(&self, loaded: &LoadedCertificates, now_s: u64) -> Option<String> {
        let certificates = [
            ("certificate", &self.settings.cert, loaded.end),
            ("authority", &self.settings.ca, loaded.authority_end),
        ];
        certificates.into_iter().find_map(|(what, file, end)| {
            let file = file.display();
            let left_s = seconds_left(end?, now_s);
            let days = left_s / 86_400;
            match left_s {
                ..=0 => Some(format!(
                    "The {what} in {file} has ended: new connections fail. Renew it (docs/operate/tls.md)"
                )),
                _ if left_s as u64 > END_NOTICE.as_secs() => None,
                _ => {
                    Some(format!("The {what} in {file} ends in {days} days. Renew it (docs/operate/tls.md)"))
                }
            }
        })
    }
}

impl LoadedCertificates {
    fn parse(
        settings: &ServerSettings,
        texts: &FileContents,
        owner: Option<&Peer>,
    ) -> Result<LoadedCertificates, TlsError> {
        let provider = provider();

        // Load the trusted CAs, and note when the last of them expires.
        let mut roots = RootCertStore::empty();
        let mut authority_end = None;
        for certificate in parse_certificates(&settings.ca, &texts.ca)? {
            authority_end = authority_end.max(certificate::read_expiry(&certificate));
            roots.add(certificate).map_err(|error| TlsError::new(&settings.ca, error))?;
        }
        let roots = Arc::new(roots);

        // Build the verifier for callers' certificates, if there is a CA.
        let callers = if roots.is_empty() {
            None
        } else {
            let verifier =
                WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
            Some(verifier.build().map_err(|error| TlsError::new(&settings.ca, error))?)
        };

        // Load this program's certificate, if it has one. With an `owner`, it must name the owner and be signed by a trusted CA.
        let chain = parse_certificates(&settings.cert, &texts.cert)?;
        let (own, holder, end) = match chain.first() {
            None => (None, None, None),
            Some(first) => {
                let wrong = |problem: String| TlsError::new(&settings.cert, problem);
                let holder = certificate::read_holder(first).map_err(wrong)?;
                let end = certificate::read_expiry(first);
                if let Some(owner) = owner
                    && holder.as_ref() != Some(owner)
                {
                    let named = holder.map_or_else(|| "nobody".to_owned(), |holder| holder.to_string());
                    let uri = owner.uri();
                    return Err(wrong(format!(
                        "the certificate names {named}, but this is {owner}; make one with the alternative name {uri}"
                    )));
                }
                if owner.is_some() && !is_signed(&chain, &roots, &provider.signature_verification_algorithms)
                {
                    let ca = settings.ca.display();
                    return Err(wrong(format!(
                        "no authority in {ca} has signed the certificate, so the others would refuse it"
                    )));
                }
                (Some(Arc::new(make_certified_key(settings, &texts.key, chain, &provider)?)), holder, end)
            }
        };
        Ok(LoadedCertificates { roots, callers, own, holder, end, authority_end })
    }
}

/// All certificates of a file. Empty if no file is configured.
pub(crate) fn parse_certificates(path: &Path, text: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found = CertificateDer::pem_slice_iter(text).collect::<Result<Vec<_>, _>>();
    let found = found.map_err(|error| TlsError::new(path, format!("is not PEM: {error}")))?;
    if found.is_empty() && !path.as_os_str().is_empty() {
        return Err(TlsError::new(path, "has no certificate"));
    }
    Ok(found)
}

fn make_certified_key(
    settings: &ServerSettings,
    text: &[u8],
    chain: Vec<CertificateDer<'static>>,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, TlsError> {
    let key = PrivateKeyDer::from_pem_slice(text)
        .map_err(|error| TlsError::new(&settings.key, format!("has no usable key: {error}")))?;
    CertifiedKey::from_der(chain, key, provider).map_err(|error| {
        let certificate = settings.cert.display();
        TlsError::new(&settings.key, format!("cannot be used with the certificate in {certificate}: {error}"))
    })
}

impl FileContents {
    pub(crate) fn read(settings: &ServerSettings) -> Result<FileContents, TlsError> {
        let read = |path: &Path| {
            let text = read(path, FILE_BYTES_MAX);
            text.map_err(|error| TlsError::new(path, format!("cannot be read: {error}")))
        };
        Ok(FileContents { ca: read(&settings.ca)?, cert: read(&settings.cert)?, key: read(&settings.key)? })
    }
}

/// The contents of a file. Nothing if the path is empty.
pub(crate) fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    if !path.as_os_str().is_empty() {
        File::open(path)?.take(bytes_max + 1).read_to_end(&mut text)?;
    }
    if text.len() as u64 > bytes_max {
        return Err(io::Error::other(format!("it has more than {bytes_max} bytes")));
    }
    Ok(text)
}

/// How long the first certificate in a file is still valid, in seconds. Negative: it has expired.
///
/// # Errors
/// The file cannot be read, or has no certificate.
pub fn read_seconds_left(path: &Path) -> Result<i64, TlsError> {
    let text = read(path, FILE_BYTES_MAX)
        .map_err(|error| TlsError::new(path, format!("cannot be read: {error}")))?;
    let end_s = parse_certificates(path, &text)?.first().and_then(|first| certificate::read_expiry(first));
    end_s.map(|end_s| seconds_left(end_s, now_s())).ok_or_else(|| TlsError::new(path, "has no certificate"))
}

fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

fn seconds_left(end_s: u64, now_s: u64) -> i64 {
    let signed = |seconds: u64| i64::try_from(seconds).unwrap_or(i64::MAX);
    signed(end_s) - signed(now_s)
}
