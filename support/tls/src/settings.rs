//! The files of certificates and keys, as a configuration names them.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The files of a program that connects or serves. An empty path: there is no such file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The certificates of the authorities that sign the others' certificates (PEM).
    pub ca: PathBuf,
    /// This program's certificate and the intermediate certificates (PEM).
    pub cert: PathBuf,
    /// The key of this program's certificate (PEM).
    pub key: PathBuf,
    /// Whether connections without TLS are accepted too.
    pub mode: Mode,
}

/// The keys `tls.…` of a node or a gateway: its files, and a list of certificates that it refuses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ServerSettings {
    /// As [`Settings::ca`].
    pub ca: PathBuf,
    /// As [`Settings::cert`].
    pub cert: PathBuf,
    /// As [`Settings::key`].
    pub key: PathBuf,
    /// The revocation lists of the authorities (PEM). Empty: the file beside `ca` with the extension `crl`, if it exists.
    pub crl: PathBuf,
    /// As [`Settings::mode`].
    pub mode: Mode,
}

/// Whether connections without TLS are accepted beside those with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Every connection needs TLS.
    #[default]
    Required,
    /// Both kinds are accepted. A program that connects tries TLS first. Use this mode while a running cluster migrates to TLS.
    Optional,
}

impl Settings {
    /// Whether no file is named, so that connections have no TLS.
    pub fn is_empty(&self) -> bool {
        [&self.ca, &self.cert, &self.key].iter().all(|path| path.as_os_str().is_empty())
    }

    /// Checks the file settings of a server. Returns each problem with its configuration key. `needs_ca`: the server also
    /// verifies certificates of others.
    pub fn problems(&self, needs_ca: bool) -> Vec<(&'static str, String)> {
        if self.is_empty() {
            let wrong = "is \"optional\", but tls.cert is empty; name the certificate, or remove this key";
            return if self.mode == Mode::Optional { vec![("mode", wrong.to_owned())] } else { Vec::new() };
        }
        let files = [("ca", &self.ca, needs_ca), ("cert", &self.cert, true), ("key", &self.key, true)];
        let missing =
            files.into_iter().filter(|(_, path, is_needed)| *is_needed && path.as_os_str().is_empty());
        missing
            .map(|(key, ..)| (key, "is empty, but other keys of tls are set; name the file".to_owned()))
            .collect()
    }

    /// Checks the file settings of a client.
    pub fn problems_of_caller(&self) -> Vec<(&'static str, String)> {
        let has = |path: &PathBuf| !path.as_os_str().is_empty();
        let mut problems = Vec::new();
        if !self.is_empty() && !has(&self.ca) {
            problems.push(("ca", "is empty; name the certificate of the cluster's authority".to_owned()));
        }
        match (has(&self.cert), has(&self.key)) {
            (true, false) => problems.push(("key", "is empty; name the key of the certificate".to_owned())),
            (false, true) => problems.push(("cert", "is empty; name the certificate of the key".to_owned())),
            _ => {}
        }
        problems
    }
}

impl From<Settings> for ServerSettings {
    fn from(Settings { ca, cert, key, mode }: Settings) -> Self {
        ServerSettings { ca, cert, key, mode, crl: PathBuf::new() }
    }
}

impl ServerSettings {
    fn files(&self) -> Settings {
        let ServerSettings { ca, cert, key, mode, crl: _ } = self.clone();
        Settings { ca, cert, key, mode }
    }

    /// Whether no file is named, so that connections have no TLS.
    pub fn is_empty(&self) -> bool {
        self.files().is_empty() && self.crl.as_os_str().is_empty()
    }

    /// The file with the revocation lists.
    pub(crate) fn list_path(&self) -> PathBuf {
        if self.crl.as_os_str().is_empty() { self.ca.with_extension("crl") } else { self.crl.clone() }
    }

    /// As [`Settings::problems`].
    pub fn problems(&self, needs_ca: bool) -> Vec<(&'static str, String)> {
        self.files().problems(needs_ca).into_iter().chain(self.check_revocation_list()).collect()
    }

    /// As [`Settings::problems_of_caller`].
    pub fn problems_of_caller(&self) -> Vec<(&'static str, String)> {
        self.files().problems_of_caller().into_iter().chain(self.check_revocation_list()).collect()
    }

    fn check_revocation_list(&self) -> Option<(&'static str, String)> {
        let is_alone = self.ca.as_os_str().is_empty() && !self.crl.as_os_str().is_empty();
        let problem = "names a revocation list, but ca is empty; name the authority that has signed the list";
        is_alone.then(|| ("crl", problem.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(ca: &str, cert: &str, key: &str) -> Settings {
        Settings { ca: ca.into(), cert: cert.into(), key: key.into(), mode: Mode::Required }
    }

    #[test]
    fn a_missing_file_is_named_by_its_key() {
        let keys = |problems: Vec<(&'static str, String)>| {
            problems.into_iter().map(|(key, _)| key).collect::<Vec<_>>()
        };
        assert!(settings("", "", "").problems(true).is_empty());
        assert_eq!(keys(settings("a", "", "").problems(true)), ["cert", "key"]);
        assert_eq!(keys(settings("", "b", "c").problems(true)), ["ca"]);
        assert!(settings("", "b", "c").problems(false).is_empty());
        let optional = Settings { mode: Mode::Optional, ..Settings::default() };
        assert_eq!(keys(optional.problems(false)), ["mode"]);
        assert!(settings("a", "", "").problems_of_caller().is_empty());
        assert_eq!(keys(settings("", "b", "").problems_of_caller()), ["ca", "key"]);
        assert_eq!(keys(settings("a", "", "c").problems_of_caller()), ["cert"]);
        let listed = |ca, cert, key| ServerSettings { crl: "d".into(), ..settings(ca, cert, key).into() };
        assert!(listed("a", "b", "c").problems(true).is_empty());
        assert!(!listed("", "", "").is_empty());
        assert_eq!(keys(listed("", "", "").problems(false)), ["crl"]);
        assert_eq!(keys(listed("", "", "").problems_of_caller()), ["crl"]);
    }
}
