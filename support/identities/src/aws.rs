//! Credentials of AWS, and the signature (SigV4) of a request.

use hyper::header::{CONTENT_TYPE, HOST, HeaderName, HeaderValue};
use hyper::{Request, Uri};
use percent_encoding::percent_decode_str;
use reqsign_aws_v4::{ECSCredentialProvider, IMDSv2CredentialProvider, PercentEncodingMode, RequestSigner};
use reqsign_core::{Context, SignRequest};

use crate::credential::Credential;
use crate::crypto::AwsLc;
use crate::recipe::read_variable;
use crate::settings::{IdentitySettings, IdentitySource, SettingError};
use crate::transport::{Transport, encode_pairs};

pub(crate) async fn fetch_for_container(
    settings: &IdentitySettings,
    transport: &Transport,
) -> Result<Credential, String> {
    let mut provider = ECSCredentialProvider::new().with_endpoint(&settings.endpoint);
    if !settings.token_file.is_empty() {
        provider = provider.with_auth_token_file(&settings.token_file);
    }
    Credential::from_aws(transport.run(provider).await?)
}

pub(crate) async fn fetch_for_instance(
    settings: &IdentitySettings,
    transport: &Transport,
) -> Result<Credential, String> {
    let provider = IMDSv2CredentialProvider::new().with_endpoint(settings.endpoint.trim_end_matches('/'));
    Credential::from_aws(transport.run(provider).await?)
}

pub(crate) fn read_environment() -> Result<Credential, String> {
    Credential::from_aws(reqsign_aws_v4::Credential {
        access_key_id: read_variable("AWS_ACCESS_KEY_ID").unwrap_or_default(),
        secret_access_key: read_variable("AWS_SECRET_ACCESS_KEY").unwrap_or_default(),
        session_token: read_variable("AWS_SESSION_TOKEN"),
        expires_in: None,
    })
}

/// The parts of a host from `bedrock-runtime` or `bedrock-mantle` on. A VPC endpoint has its id before them.
fn split_host(upstream: &Uri) -> impl Iterator<Item = &str> {
    upstream.host().unwrap_or_default().split('.').skip_while(|part| !part.starts_with("bedrock"))
}

pub(crate) fn is_region(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        && text.ends_with(|last: char| last.is_ascii_digit())
}

pub(crate) fn find_region(settings: &IdentitySettings, upstream: &Uri) -> Result<String, SettingError> {
    let region = match settings.region.as_str() {
        "" => split_host(upstream)
            .nth(1)
            .filter(|text| is_region(text))
            .ok_or("is missing, and the upstream's host has none"),
        written => Some(written).filter(|text| is_region(text)).ok_or("is wrong"),
    };
    region
        .map(str::to_owned)
        .map_err(|problem| SettingError::new("region", format!("{problem}; write one such as eu-west-1")))
}

/// The path and the query in the one spelling that AWS and the library read alike. Otherwise a caller could cause a wrong signature,
/// which would count against the upstream.
fn normalize(target: &Uri) -> String {
    let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
    let pairs =
        target.query().unwrap_or_default().split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let pairs = pairs.map(|(name, value)| (decode(name), decode(value)));
    let query = encode_pairs(
        pairs.filter(|(name, _)| !name.is_empty() && !name.to_lowercase().starts_with("x-amz-")),
    );
    let mark = if query.is_empty() { "" } else { "?" };
    format!("{}{mark}{query}", target.path())
}

/// AWS wants its own headers in the signature. `X-Amzn-Trace-Id` is left out, because load balancers change it.
fn needs_signature(name: &HeaderName) -> bool {
    name == CONTENT_TYPE
        || ["x-amz-", "x-amzn-bedrock-"].iter().any(|prefix| name.as_str().starts_with(prefix))
}

/// Signs the requests for one upstream.
#[derive(Debug)]
pub struct AwsSigner {
    signer: RequestSigner,
    context: Context,
}

impl AwsSigner {
    /// `None` if the identity is not at AWS, or if [`crate::Recipe::new`] refuses its region.
    pub fn new(settings: &IdentitySettings, upstream: &Uri) -> Option<AwsSigner> {
        if !settings.source.is_some_and(IdentitySource::is_aws) {
            return None;
        }
        let region = find_region(settings, upstream).ok()?;
        let service = match settings.service.as_str() {
            "" if split_host(upstream).next() == Some("bedrock-mantle") => "bedrock-mantle",
            "" => "bedrock",
            written => written,
        };
        // The library's default is for S3, the only service that encodes a path once.
        let signer =
            RequestSigner::new(service, &region).with_percent_encoding_mode(PercentEncodingMode::Double);
        Some(AwsSigner { signer, context: Context::new().with_crypto(AwsLc) })
    }

    /// Adds the signature. `host` is the header that the request will have. The request must have no header of a signature yet.
    ///
    /// # Errors
    /// The credential has just ended, or is not of AWS.
    pub async fn sign<B>(
        &self,
        request: &mut Request<B>,
        host: &str,
        body_hash: &str,
        credential: &Credential,
    ) -> Result<(), String> {
        let key = credential.aws_key()?;
        let target = normalize(request.uri());
        let mut signed = Request::builder().method(request.method()).uri(format!("https://{host}{target}"));
        signed = signed.header(HOST, host).header("x-amz-content-sha256", body_hash);
        let names = Vec::from_iter(request.headers().keys().filter(|name| needs_signature(name)).cloned());
        for name in names {
            // Only one ASCII value with single spaces is read alike by AWS and the library.
            if let Some(Ok(text)) = request.headers_mut().remove(&name).as_ref().map(HeaderValue::to_str) {
                signed = signed.header(name, text.split_whitespace().collect::<Vec<_>>().join(" "));
            }
        }
        let (mut head, ()) = signed.body(()).map_err(|error| error.to_string())?.into_parts();
        let outcome = self.signer.sign_request(&self.context, &mut head, Some(key), None).await;
        outcome.map_err(|error| format!("the request cannot be signed: {}", error.kind()))?;
        *request.uri_mut() = head.uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        request.headers_mut().extend(head.headers);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn the_host_gives_region_and_service() {
        let key = reqsign_aws_v4::Credential {
            access_key_id: "a".into(),
            secret_access_key: "s".into(),
            ..Default::default()
        };
        let credential = Credential::from_aws(key).unwrap();
        for (host, scope) in [
            ("bedrock-runtime.eu-west-1.amazonaws.com", "/eu-west-1/bedrock/"),
            ("bedrock-runtime-fips.us-gov-west-1.amazonaws.com", "/us-gov-west-1/bedrock/"),
            ("bedrock-mantle.us-east-1.api.aws", "/us-east-1/bedrock-mantle/"),
        ] {
            let settings = IdentitySettings::new(IdentitySource::AwsEnvironment);
            let signer = AwsSigner::new(&settings, &format!("https://{host}").parse().unwrap()).unwrap();
            let mut request = Request::get("/v1/a%3Ab?q=a+b&&flag&X-Amz-Date=1").body(()).unwrap();
            signer.sign(&mut request, host, "00", &credential).await.unwrap();
            assert!(request.headers()["authorization"].to_str().unwrap().contains(scope), "{host}");
            assert_eq!(request.uri(), "/v1/a%3Ab?q=a%20b&flag=");
        }
    }
}
