//! Tokens of Microsoft Entra ID, for a workload identity, a managed identity or a client secret.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, http};
use serde_json::Value;

use crate::credential::{Credential, trim_secret};
use crate::recipe::read_variable;
use crate::settings::{IdentitySettings, SettingError};
use crate::transport::{NO_CREDENTIAL, Transport, encode_pairs, load_file, read_file};

pub(crate) async fn fetch_for_workload(
    settings: &IdentitySettings,
    transport: &Transport,
) -> Result<Credential, String> {
    let assertion = load_file(&settings.token_file).await?;
    let proof = [
        ("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"),
        ("client_assertion", &assertion),
    ];
    fetch_for_application(settings, &proof, transport).await
}

/// This blocks. No error repeats a setting, because people paste the secret itself there.
pub(crate) fn read_client_secret(settings: &IdentitySettings) -> Result<String, SettingError> {
    let secret = match (settings.client_secret_env.as_str(), settings.client_secret_file.as_str()) {
        ("", "") => read_variable("AZURE_CLIENT_SECRET").ok_or_else(|| {
            SettingError::new(
                "client_secret_file",
                "is missing, and the variable AZURE_CLIENT_SECRET is not set",
            )
        }),
        (variable, "") => read_variable(variable)
            .ok_or_else(|| SettingError::new("client_secret_env", "names a variable that is not set")),
        ("", file) => read_file(file).map_err(|problem| {
            SettingError::new("client_secret_file", problem.replacen(&format!("{file} "), "", 1))
        }),
        _ => Err(SettingError::new(
            "client_secret_file",
            "cannot be set beside client_secret_env; keep one of them",
        )),
    }?;
    Ok(trim_secret(&secret).to_owned())
}

pub(crate) async fn fetch_by_secret(
    settings: &IdentitySettings,
    transport: &Transport,
) -> Result<Credential, String> {
    let copy = settings.clone();
    let read = tokio::task::spawn_blocking(move || read_client_secret(&copy)).await;
    let secret = read
        .map_err(|error| error.to_string())?
        .map_err(|error| format!("{}: {}", error.key, error.problem))?;
    fetch_for_application(settings, &[("client_secret", &secret)], transport).await
}

/// `proof`: the fields by which the application proves who it is.
async fn fetch_for_application(
    settings: &IdentitySettings,
    proof: &[(&str, &str)],
    transport: &Transport,
) -> Result<Credential, String> {
    let fields = [
        ("grant_type", "client_credentials"),
        ("client_id", &settings.client_id),
        ("scope", &settings.scope),
    ];
    let form = encode_pairs([&fields, proof].concat());
    let url = format!("{}/{}/oauth2/v2.0/token", settings.endpoint.trim_end_matches('/'), settings.tenant_id);
    let request = Request::post(url).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    exchange(request.body(form.into()), transport).await
}

pub(crate) async fn fetch_managed(
    settings: &IdentitySettings,
    transport: &Transport,
) -> Result<Credential, String> {
    let resource = settings.scope.trim_end_matches("/.default");
    let pairs = [("resource", resource), ("client_id", &settings.client_id)];
    let query = encode_pairs(pairs.into_iter().filter(|(_, value)| !value.is_empty()));
    let endpoint = &settings.endpoint;
    // App Service and Container Apps set this variable. A virtual machine has the instance metadata service.
    let request = match read_variable("IDENTITY_HEADER") {
        Some(secret) => Request::get(format!("{endpoint}?api-version=2019-08-01&{query}"))
            .header("x-identity-header", secret),
        None => {
            let server = endpoint.trim_end_matches('/');
            Request::get(format!("{server}/metadata/identity/oauth2/token?api-version=2018-02-01&{query}"))
                .header("metadata", "true")
        }
    };
    exchange(request.body(Bytes::new()), transport).await
}

async fn exchange(
    request: http::Result<Request<Bytes>>,
    transport: &Transport,
) -> Result<Credential, String> {
    let began = SystemTime::now();
    let response =
        transport.send(request.map_err(|error| format!("the settings give no request: {error}"))?).await?;
    let json: Value = serde_json::from_slice(response.body()).unwrap_or_default();
    let read_end = |name: &str, from: SystemTime| {
        let seconds = json[name].as_u64().or_else(|| json[name].as_str()?.parse().ok())?;
        from.checked_add(Duration::from_secs(seconds))
    };
    // A cached token may come with its whole lifetime in `expires_in`.
    let ends = [read_end("expires_in", began), read_end("expires_on", SystemTime::UNIX_EPOCH)];
    let ends_at = ends.into_iter().flatten().min().ok_or(NO_CREDENTIAL)?;
    Credential::from_token(json["access_token"].as_str().unwrap_or_default(), ends_at)
}
