//! Access tokens of Google Cloud, from the metadata server or by a file of credentials.

use reqsign_google::{
    ServiceAccount, ServiceAccountTokenCredentialProvider, StaticCredentialProvider,
    VmMetadataCredentialProvider,
};
use serde_json::Value;

use crate::credential::Credential;
use crate::crypto::parse_private_key;
use crate::google_from_aws::AwsWorkload;
use crate::settings::{IdentitySettings, IdentitySource};
use crate::transport::{NO_CREDENTIAL, Transport, check_endpoint, load_file, read_file};

/// The library sends the assertion of a service account here, and names this address as its audience.
const OAUTH_URL: &str = "https://oauth2.googleapis.com/token";

struct CredentialsFile {
    account: Account,
    token_url: String,
}

enum Account {
    Service(ServiceAccount),
    /// The whole file, which says where the token of another platform is.
    External(Value),
    Aws(AwsWorkload),
}

impl CredentialsFile {
    /// `endpoint` replaces the address in the file, unless it is empty.
    fn parse(text: &str, endpoint: &str) -> Result<CredentialsFile, String> {
        let json: Value = serde_json::from_str(text)
            .map_err(|error| format!("the file is not JSON at line {}", error.line()))?;
        let read = |name: &str| {
            json[name].as_str().map(str::to_owned).ok_or_else(|| format!("the file has no {name}"))
        };
        let (account, own_url) = match read("type")?.as_str() {
            "service_account" => {
                let account = ServiceAccount::new(read("client_email")?, read("private_key")?);
                parse_private_key(account.private_key())
                    .ok_or("the file's private_key is no RSA key of at least 2048 bits")?;
                (Account::Service(account), read("token_uri").unwrap_or(OAUTH_URL.to_owned()))
            }
            "external_account" if !json["credential_source"]["environment_id"].is_null() => {
                (Account::Aws(AwsWorkload::parse(&json)?), read("token_url")?)
            }
            "external_account" if json["credential_source"]["executable"].is_null() => {
                (Account::External(json.clone()), read("token_url")?)
            }
            "external_account" => {
                return Err("the gateway runs no executable; use a file as the credential_source".to_owned());
            }
            _ => return Err("the file's type must be service_account or external_account".to_owned()),
        };
        let token_url = if endpoint.is_empty() { own_url } else { endpoint.to_owned() };
        check_endpoint(&token_url, IdentitySource::GoogleFile)
            .map_err(|problem| format!("the file's address for tokens {problem}"))?;
        Ok(CredentialsFile { account, token_url })
    }
}

/// Checks the file, and returns where it gets tokens.
pub(crate) fn find_token_url(settings: &IdentitySettings) -> Result<String, String> {
    Ok(CredentialsFile::parse(&read_file(&settings.credentials_file)?, &settings.endpoint)?.token_url)
}

pub(crate) async fn fetch_from_metadata(
    settings: &IdentitySettings,
    transport: &Transport,
) -> Result<Credential, String> {
    let host = settings.endpoint.trim_start_matches("http://").trim_end_matches('/');
    take_token(
        transport
            .run(VmMetadataCredentialProvider::new().with_endpoint(host).with_scope(&settings.scope))
            .await?,
    )
}

pub(crate) async fn fetch_by_file(
    settings: &IdentitySettings,
    transport: &Transport,
) -> Result<Credential, String> {
    let file = CredentialsFile::parse(&load_file(&settings.credentials_file).await?, &settings.endpoint)?;
    take_token(match file.account {
        Account::Service(account) => {
            // As in Google's SDKs, the audience stays the same at a private endpoint.
            let provider = ServiceAccountTokenCredentialProvider::new(account).with_scope(&settings.scope);
            transport.with_address(file.token_url.parse().unwrap_or_default()).run(provider).await?
        }
        Account::Aws(workload) => {
            let provider = workload.prepare_exchange(&file.token_url, transport).await?;
            transport.run(provider.with_scope(&settings.scope)).await?
        }
        Account::External(mut json) => {
            json["token_url"] = file.token_url.into();
            transport.run(StaticCredentialProvider::new(json.to_string()).with_scope(&settings.scope)).await?
        }
    })
}

fn take_token(credential: reqsign_google::Credential) -> Result<Credential, String> {
    let token = credential.token().ok_or(NO_CREDENTIAL)?;
    Credential::from_token(token.access_token(), token.expires_at().ok_or(NO_CREDENTIAL)?.as_system_time())
}
