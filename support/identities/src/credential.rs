//! The credential that a gateway has got from a cloud: a bearer token or an AWS access key, with its expiry time.

use std::time::{Duration, SystemTime};

use hyper::header::HeaderValue;

use crate::transport::NO_CREDENTIAL;

/// The signing library refuses a credential of AWS so long before its end.
const AWS_MARGIN: Duration = Duration::from_secs(10);

/// A secret without what people copy with it: the quotes of a command that prints JSON, and spaces, also of zero width.
pub fn trim_secret(text: &str) -> &str {
    let is_space = |char: char| char.is_whitespace() || char == '\u{200b}';
    let unquoted = text.trim_matches(|char: char| is_space(char) || char == '"');
    // In `user="a"`, the quotes are a part of the value.
    if unquoted.contains('"') { text.trim_matches(is_space) } else { unquoted }
}

/// A token, or an access key of AWS. It has no `Debug`, so that it reaches no log.
pub struct Credential {
    pub(crate) secret: Secret,
    /// `None`: it does not end.
    pub(crate) ends_at: Option<SystemTime>,
}

pub(crate) enum Secret {
    Bearer(HeaderValue),
    Aws(reqsign_aws_v4::Credential),
}

impl Credential {
    pub(crate) fn from_token(token: &str, ends_at: SystemTime) -> Result<Credential, String> {
        if token.is_empty() || !token.is_ascii() {
            return Err(NO_CREDENTIAL.into());
        }
        let mut header = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| NO_CREDENTIAL)?;
        header.set_sensitive(true);
        Ok(Credential { secret: Secret::Bearer(header), ends_at: Some(ends_at) })
    }

    pub(crate) fn from_aws(mut key: reqsign_aws_v4::Credential) -> Result<Credential, String> {
        if key.access_key_id.is_empty() || key.secret_access_key.is_empty() {
            return Err(NO_CREDENTIAL.to_owned());
        }
        key.session_token.take_if(|token| token.is_empty());
        Ok(Credential {
            ends_at: key.expires_in.map(|end| end.as_system_time() - AWS_MARGIN),
            secret: Secret::Aws(key),
        })
    }

    /// The header `Authorization`. `None`: requests must be signed instead.
    pub fn bearer(&self) -> Option<&HeaderValue> {
        match &self.secret {
            Secret::Bearer(header) => Some(header),
            Secret::Aws(_) => None,
        }
    }

    pub(crate) fn aws_key(&self) -> Result<&reqsign_aws_v4::Credential, String> {
        match &self.secret {
            Secret::Aws(key) => Ok(key),
            Secret::Bearer(_) => Err("the credential is not of AWS".to_owned()),
        }
    }

    /// When it stops working. `None`: never.
    pub fn ends_at(&self) -> Option<SystemTime> {
        self.ends_at
    }

    pub(crate) fn time_left(&self) -> Duration {
        self.ends_at.map_or(Duration::MAX, |end| end.duration_since(SystemTime::now()).unwrap_or_default())
    }

    pub(crate) fn list_secrets(&self) -> Vec<&str> {
        match &self.secret {
            Secret::Bearer(header) => {
                Vec::from_iter(header.to_str().ok().and_then(|text| text.strip_prefix("Bearer ")))
            }
            Secret::Aws(key) => {
                let parts =
                    [&key.access_key_id, &key.secret_access_key].into_iter().chain(&key.session_token);
                parts.map(String::as_str).collect()
            }
        }
    }
}
