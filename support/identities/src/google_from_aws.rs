//! Proves to Google that this process has a role at AWS. The proof, or subject token, is a signed `GetCallerIdentity` request,
//! which Google sends to AWS.
//!
//! The signing library makes this token differently than Google's SDKs: it does not URL-encode it, and signs
//! `UNSIGNED-PAYLOAD` in place of the empty body. Its signer also always adds a header that the SDKs do not send. So the token
//! is made here, and the library only exchanges it.

use std::collections::BTreeMap;
use std::time::Duration;

use aws_lc_rs::hmac;
use bytes::Bytes;
use hyper::header::CONTENT_LENGTH;
use hyper::http::request::Builder;
use hyper::{Request, Uri};
use reqsign_aws_v4::{Credential as AwsKey, EMPTY_STRING_SHA256};
use reqsign_core::time::Timestamp;
use reqsign_google::{ExternalAccountConfig, ExternalAccountCredentialProvider};
use serde_json::{Value, json};

use crate::aws::read_environment;
use crate::aws_roles::find_own_region;
use crate::credential::Credential;
use crate::crypto::hash_body;
use crate::recipe::{is_aws_metadata_disabled, read_variable};
use crate::transport::{Transport, encode};

const TOKEN_TYPE: &str = "urn:ietf:params:aws:token-type:aws4_request";
const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// What Google's file says about a workload on AWS.
pub(crate) struct AwsWorkload {
    audience: String,
    /// With `{region}` in place of the region.
    verification_url: String,
    zone_url: Option<String>,
    roles_url: Option<String>,
    /// For IMDSv2.
    session_url: Option<String>,
    impersonation_url: Option<String>,
    impersonation_seconds: Option<u64>,
}

impl AwsWorkload {
    pub(crate) fn parse(file: &Value) -> Result<AwsWorkload, String> {
        let source = &file["credential_source"];
        if source["environment_id"] != "aws1" {
            return Err("the file's environment_id must be aws1".to_owned());
        }
        let read = |value: &Value| value.as_str().map(str::to_owned);
        Ok(AwsWorkload {
            audience: read(&file["audience"]).ok_or("the file has no audience")?,
            verification_url: read(&source["regional_cred_verification_url"])
                .ok_or("the file has no regional_cred_verification_url")?,
            zone_url: read(&source["region_url"]),
            roles_url: read(&source["url"]),
            session_url: read(&source["imdsv2_session_token_url"]),
            impersonation_url: read(&file["service_account_impersonation_url"]),
            impersonation_seconds: file["service_account_impersonation"]["token_lifetime_seconds"].as_u64(),
        })
    }

    pub(crate) async fn prepare_exchange(
        &self,
        token_url: &str,
        transport: &Transport,
    ) -> Result<ExternalAccountCredentialProvider, String> {
        let region = self.find_region(transport).await?;
        let credential = self.find_credential(transport).await?;
        let url = self.verification_url.replace("{region}", &region);
        let mut headers = sign_empty_post(&url, &region, credential.aws_key()?)?;
        headers.insert("x-goog-cloud-target-resource", self.audience.clone());
        let headers = Vec::from_iter(headers.iter().map(|(key, value)| json!({"key": key, "value": value})));
        let token = encode(json!({"headers": headers, "method": "POST", "url": url}).to_string());

        let mut config = ExternalAccountConfig::new(&self.audience, TOKEN_TYPE, token_url);
        if let Some(url) = &self.impersonation_url {
            config = config.with_service_account_impersonation_url(url);
        }
        if let Some(seconds) = self.impersonation_seconds {
            config = config.with_service_account_impersonation_lifetime(Duration::from_secs(seconds));
        }
        Ok(ExternalAccountCredentialProvider::from_subject_token(config, token))
    }

    async fn find_region(&self, transport: &Transport) -> Result<String, String> {
        if let Some(region) = find_own_region(&read_variable) {
            return Ok(region);
        }
        let url = self.zone_url.as_ref().ok_or("the file has no region_url, and AWS_REGION is not set")?;
        let zone = self.fetch_metadata(url, transport).await?;
        Ok(zone.trim_end_matches(char::is_alphabetic).to_owned())
    }

    async fn find_credential(&self, transport: &Transport) -> Result<Credential, String> {
        if let Ok(credential) = read_environment() {
            return Ok(credential);
        }
        let url = self
            .roles_url
            .as_ref()
            .ok_or("the file's credential_source has no url, and no access key is set")?;
        let role = self.fetch_metadata(url, transport).await?;
        let text = self.fetch_metadata(&format!("{}/{role}", url.trim_end_matches('/')), transport).await?;
        let document: Value = serde_json::from_str(&text).unwrap_or_default();
        let read = |name: &str| document[name].as_str().map(str::to_owned);
        Credential::from_aws(AwsKey {
            access_key_id: read("AccessKeyId").unwrap_or_default(),
            secret_access_key: read("SecretAccessKey").unwrap_or_default(),
            session_token: read("Token"),
            expires_in: None,
        })
    }

    async fn fetch_metadata(&self, url: &str, transport: &Transport) -> Result<String, String> {
        if is_aws_metadata_disabled(&read_variable) {
            return Err(
                "the metadata service is turned off by the variable AWS_EC2_METADATA_DISABLED".to_owned()
            );
        }
        let mut request = Request::get(url);
        if let Some(session_url) = &self.session_url {
            let opening = Request::put(session_url)
                .header("x-aws-ec2-metadata-token-ttl-seconds", 300)
                .header(CONTENT_LENGTH, 0);
            request = request.header("x-aws-ec2-metadata-token", fetch_text(opening, transport).await?);
        }
        let hint = if self.session_url.is_none() {
            "; for IMDSv2, create the file with --enable-imdsv2"
        } else {
            ""
        };
        fetch_text(request, transport).await.map_err(|why| why + hint)
    }
}

async fn fetch_text(request: Builder, transport: &Transport) -> Result<String, String> {
    let request =
        request.body(Bytes::new()).map_err(|error| format!("the file gives no request: {error}"))?;
    Ok(String::from_utf8_lossy(transport.send(request).await?.body()).trim().to_owned())
}

/// The headers of a request to STS, with its signature (SigV4).
fn sign_empty_post(url: &str, region: &str, key: &AwsKey) -> Result<BTreeMap<&'static str, String>, String> {
    let url: Uri = url.parse().unwrap_or_default();
    let host = url.host().ok_or("the file's regional_cred_verification_url is no URL")?;
    let now = Timestamp::now();
    let time = now.format_iso8601();
    let mut headers = BTreeMap::from([("host", host.to_owned()), ("x-amz-date", time.clone())]);
    headers.extend(key.session_token.clone().map(|token| ("x-amz-security-token", token)));

    let mut query = Vec::from_iter(url.query().unwrap_or_default().split('&'));
    query.sort_unstable();
    let lines = String::from_iter(headers.iter().map(|(name, value)| format!("{name}:{value}\n")));
    let names = Vec::from_iter(headers.keys().copied()).join(";");
    let request = ["POST", url.path(), &query.join("&"), &lines, &names, EMPTY_STRING_SHA256].join("\n");
    let scope = format!("{}/{region}/sts/aws4_request", now.format_date());
    let message = [ALGORITHM, &time, &scope, &hash_body(request.as_bytes())].join("\n");

    // Each result is the key of the next step.
    let mut result = format!("AWS4{}", key.secret_access_key).into_bytes();
    for part in scope.split('/').chain([message.as_str()]) {
        result = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &result), part.as_bytes()).as_ref().to_vec();
    }
    let signature = hex::encode(result);
    let key_id = &key.access_key_id;
    headers.insert(
        "Authorization",
        format!("{ALGORITHM} Credential={key_id}/{scope}, SignedHeaders={names}, Signature={signature}"),
    );
    Ok(headers)
}
