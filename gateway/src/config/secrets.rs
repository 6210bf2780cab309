//! The secrets of an upstream. Each is in an environment variable or in a file. No message here contains a secret.

use std::borrow::Cow;
use std::fmt;
use std::path::Path;

use axum::http::HeaderValue;
use holdfast_config::{Suspects, cut_secrets};

use super::Upstream;
use crate::limits::{IDS_SECRET_BYTES_MIN, SECRET_FILE_BYTES_MAX};

/// Where a secret is.
#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    Variable(&'a str),
    /// A file may change while the gateway runs, unlike an environment variable.
    File(&'a Path),
}

/// A provider's API key, as the headers that carry it.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ApiKey {
    /// For `Authorization`.
    pub(crate) bearer: HeaderValue,
    /// For headers that have only the key.
    pub(crate) plain: HeaderValue,
}

impl<'a> Source<'a> {
    /// The source that is configured. If both are, the file takes precedence.
    fn from_variable_or_file(variable: &'a str, file: &'a Path) -> Option<Self> {
        match (variable.is_empty(), file.as_os_str().is_empty()) {
            (_, false) => Some(Source::File(file)),
            (false, true) => Some(Source::Variable(variable)),
            (true, true) => None,
        }
    }

    /// Of two configuration keys, the one that names this source.
    pub(super) fn key<'k>(self, of_variable: &'k str, of_file: &'k str) -> &'k str {
        if matches!(self, Source::File(_)) { of_file } else { of_variable }
    }

    pub(super) fn read(self) -> Result<String, String> {
        let path = match self {
            Source::Variable(name) => return std::env::var(name).map_err(|_| format!("{self} is not set")),
            Source::File(path) => path,
        };
        let read_error = |why: &dyn fmt::Display| format!("{self} cannot be read: {why}");
        // A pipe or a device may never end.
        let metadata = std::fs::metadata(path).map_err(|error| read_error(&error))?;
        if !metadata.is_file() || metadata.len() > SECRET_FILE_BYTES_MAX {
            return Err(format!("{self} must be a regular file of at most {SECRET_FILE_BYTES_MAX} bytes"));
        }
        let bytes = std::fs::read(path).map_err(|error| read_error(&error))?;
        match holdfast_config::decode(bytes).map_err(|why| read_error(&why))?.trim() {
            "" => Err(format!("{self} is empty; it must have only the secret")),
            secret => Ok(secret.to_owned()),
        }
    }
}

impl fmt::Display for Source<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Variable(name) => match cut_secrets(name, Suspects::RandomWords) {
                Cow::Borrowed(name) => write!(f, "the environment variable {name}"),
                Cow::Owned(_) => {
                    f.write_str("the environment variable (write its name here, not the secret itself)")
                }
            },
            Source::File(path)
                if path.is_relative()
                    && path.extension().is_none()
                    && matches!(
                        cut_secrets(&path.to_string_lossy(), Suspects::RandomWords),
                        Cow::Owned(_)
                    ) =>
            {
                f.write_str("the file (write its path here, not the secret itself)")
            }
            Source::File(path) => write!(f, "the file {}", path.display()),
        }
    }
}

impl ApiKey {
    /// # Errors
    /// The source has no valid key.
    pub(crate) fn read(source: Source<'_>) -> Result<ApiKey, String> {
        let header = |text: &str| -> Result<HeaderValue, String> {
            let value = HeaderValue::from_bytes(text.as_bytes());
            let mut value = value.map_err(|_| format!("{source} has characters that no key can have"))?;
            value.set_sensitive(true);
            Ok(value)
        };
        let key = source.read()?;
        let key = holdfast_identities::trim_secret(&key);
        Ok(ApiKey { bearer: header(&format!("Bearer {key}"))?, plain: header(key)? })
    }

    /// Whether it is the token of an identity provider (a JWT), such as Microsoft Entra ID.
    pub(crate) fn is_token(&self) -> bool {
        self.plain.to_str().is_ok_and(|key| key.starts_with("eyJ") && key.contains('.'))
    }
}

impl Upstream {
    pub(crate) fn api_key_source(&self) -> Option<Source<'_>> {
        Source::from_variable_or_file(&self.api_key_env, &self.api_key_file)
    }

    pub(crate) fn ids_secret_source(&self) -> Option<Source<'_>> {
        Source::from_variable_or_file(&self.ids_secret_env, &self.ids_secret_file)
    }

    /// The tenants that have a key of their own, and where each key is.
    pub(crate) fn tenant_key_sources(&self) -> impl Iterator<Item = (&String, Source<'_>)> {
        let variables = self.tenant_keys.iter().map(|(tenant, name)| (tenant, Source::Variable(name)));
        variables.chain(self.tenant_key_files.iter().map(|(tenant, path)| (tenant, Source::File(path))))
    }

    /// For each secret that has both a variable and a file, the configuration keys of the two.
    pub(super) fn doubled_secrets(&self) -> Vec<(String, String)> {
        let upstream_secrets = [
            ("api_key", &self.api_key_env, &self.api_key_file),
            ("ids_secret", &self.ids_secret_env, &self.ids_secret_file),
        ];
        let upstream_secrets = upstream_secrets
            .into_iter()
            .filter(|(_, name, file)| !name.is_empty() && !file.as_os_str().is_empty());
        let upstream_secrets =
            upstream_secrets.map(|(stem, ..)| (format!("{stem}_env"), format!("{stem}_file")));
        let tenants = self.tenant_keys.keys().filter(|tenant| self.tenant_key_files.contains_key(*tenant));
        upstream_secrets
            .chain(tenants.map(|name| (format!("tenant_keys.{name}"), format!("tenant_key_files.{name}"))))
            .collect()
    }

    /// The API key, if it has one.
    ///
    /// # Errors
    /// As [`ApiKey::read`].
    pub(crate) fn api_key(&self) -> Result<Option<ApiKey>, String> {
        self.api_key_source().map(ApiKey::read).transpose()
    }

    /// The secret that marks ids of stored responses. `None` if there is none that is long enough.
    ///
    /// # Errors
    /// The secret cannot be read, or is too short.
    pub(crate) fn ids_secret(&self) -> Result<Option<Vec<u8>>, String> {
        let Some(source) = self.ids_secret_source() else {
            let key = self.api_key()?.map(|key| key.bearer.as_bytes().to_vec());
            return Ok(key.filter(|key| key.len() >= "Bearer ".len() + IDS_SECRET_BYTES_MIN));
        };
        let secret = source.read()?;
        if secret.len() < IDS_SECRET_BYTES_MIN {
            let length = secret.len();
            return Err(format!("{source} has {length} bytes; must have at least {IDS_SECRET_BYTES_MIN}"));
        }
        Ok(Some(secret.into_bytes()))
    }
}
