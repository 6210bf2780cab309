//! Assumes roles at the token service of AWS (STS).

use hyper::Uri;
use reqsign_aws_v4::{
    AssumeRoleCredentialProvider, AssumeRoleGrant, AssumeRoleWithWebIdentityCredentialProvider,
    RequestSigner, StaticCredentialProvider,
};
use reqsign_core::{Context, Signer};

use crate::aws::is_region;
use crate::credential::Credential;
use crate::crypto::AwsLc;
use crate::recipe::{Environment, read_variable};
use crate::settings::{IdentitySettings, IdentitySource, SettingError};
use crate::transport::{Transport, check_endpoint};

/// The beginnings of the regions that are not at `amazonaws.com`, each with its domain.
const DOMAINS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("eu-isoe-", "cloud.adc-e.uk"),
    ("us-isof-", "csp.hci.ic.gov"),
];

/// STS is always reached as this source reaches it: with TLS, and through the proxy.
const STS: IdentitySource = IdentitySource::AwsWebIdentity;

const SESSION_NAME: &str = "holdfast";

/// The region in which this process runs.
pub(crate) fn find_own_region(environment: Environment<'_>) -> Option<String> {
    environment("AWS_REGION").or_else(|| environment("AWS_DEFAULT_REGION"))
}

pub(crate) fn find_sts_endpoint(region: &str, environment: Environment<'_>) -> String {
    environment("AWS_ENDPOINT_URL_STS").unwrap_or_else(|| {
        let known = DOMAINS.iter().find(|(start, _)| region.starts_with(start));
        format!("https://sts.{region}.{}", known.map_or("amazonaws.com", |(_, domain)| domain))
    })
}

/// STS takes only signatures for its own region.
fn find_region_of(endpoint: &str) -> Option<String> {
    let url: Uri = endpoint.parse().ok()?;
    match url.host()? {
        "sts.amazonaws.com" => Some("us-east-1".to_owned()),
        host => {
            let mut parts = host.split('.').skip_while(|part| !matches!(*part, "sts" | "sts-fips"));
            parts.nth(1).filter(|part| is_region(part)).map(str::to_owned)
        }
    }
}

fn read_session_name() -> String {
    read_variable("AWS_ROLE_SESSION_NAME").unwrap_or(SESSION_NAME.to_owned())
}

pub(crate) async fn fetch_for_web_identity(
    settings: &IdentitySettings,
    transport: &Transport,
) -> Result<Credential, String> {
    let provider = AssumeRoleWithWebIdentityCredentialProvider::new()
        .with_role_arn(&settings.role_arn)
        .with_web_identity_token_file(&settings.token_file)
        .with_role_session_name(read_session_name())
        .with_sts_endpoint(&settings.endpoint);
    Credential::from_aws(transport.run(provider).await?)
}

/// A role that is assumed with the credential of a source.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ChainedRole {
    pub(crate) arn: String,
    pub(crate) endpoint: String,
    external_id: Option<String>,
    region: String,
}

impl ChainedRole {
    /// The role that the settings name, if any.
    pub(crate) fn resolve(
        settings: &IdentitySettings,
        region: &str,
        environment: Environment<'_>,
    ) -> Result<Option<ChainedRole>, SettingError> {
        let IdentitySettings { assume_role_arn, external_id, sts_endpoint, .. } = settings;
        if assume_role_arn.is_empty() {
            if external_id.is_empty() && sts_endpoint.is_empty() {
                return Ok(None);
            }
            return Err(SettingError::new(
                "assume_role_arn",
                "is missing; external_id and sts_endpoint need it",
            ));
        }
        let endpoint = match sts_endpoint.as_str() {
            "" if settings.source == Some(STS) => settings.endpoint.clone(),
            "" => find_sts_endpoint(region, environment),
            written => written.to_owned(),
        };
        let role = ChainedRole {
            arn: assume_role_arn.clone(),
            external_id: Some(external_id.clone()).filter(|id| !id.is_empty()),
            region: find_region_of(&endpoint).unwrap_or_else(|| region.to_owned()),
            endpoint,
        };
        role.check()?;
        Ok(Some(role))
    }

    fn check(&self) -> Result<(), SettingError> {
        check_endpoint(&self.endpoint, STS).map_err(|problem| SettingError::new("sts_endpoint", problem))?;
        let grant = AssumeRoleGrant::new(&self.arn, SESSION_NAME);
        if grant.validate_for_region(&self.region).is_err() {
            let problem = format!(
                "must be a role such as arn:aws:iam::123456789012:role/NAME, in the partition of the region {}",
                self.region
            );
            return Err(SettingError::new("assume_role_arn", problem));
        }
        if let Some(id) = &self.external_id
            && grant.with_external_id(id).validate_for_region(&self.region).is_err()
        {
            return Err(SettingError::new("external_id", "must have 2 to 1224 letters, digits or _+=,.@:/-"));
        }
        Ok(())
    }

    pub(crate) async fn assume(&self, source: &Credential) -> Result<Credential, String> {
        let key = source.aws_key()?;
        let mut keys = StaticCredentialProvider::new(&key.access_key_id, &key.secret_access_key);
        if let Some(token) = &key.session_token {
            keys = keys.with_session_token(token);
        }
        let signer =
            Signer::new(Context::new().with_crypto(AwsLc), keys, RequestSigner::new("sts", &self.region));
        let mut provider = AssumeRoleCredentialProvider::new(self.arn.clone(), signer)
            .with_role_session_name(read_session_name())
            .with_region(self.region.clone())
            .with_sts_endpoint(&self.endpoint);
        if let Some(id) = &self.external_id {
            provider = provider.with_external_id(id.clone());
        }
        let assumed = Transport::new(STS).run(provider).await;
        Credential::from_aws(
            assumed.map_err(|why| format!("the role in assume_role_arn cannot be assumed: {why}"))?,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_endpoint_gives_the_region_of_the_signature() {
        for (endpoint, region) in [
            ("https://sts.amazonaws.com", Some("us-east-1")),
            ("https://sts-fips.us-east-2.amazonaws.com/", Some("us-east-2")),
            ("https://vpce-1.sts.eu-west-1.vpce.amazonaws.com", Some("eu-west-1")),
            ("https://sts.my.internal", None),
        ] {
            assert_eq!(find_region_of(endpoint).as_deref(), region, "{endpoint}");
        }
    }
}
