//! Completes the settings of an identity from the environment. Nothing here calls a service.

use std::fmt;

use hyper::Uri;

use crate::aws::find_region;
use crate::aws_roles::{ChainedRole, find_own_region, find_sts_endpoint};
use crate::settings::{IdentitySettings, IdentitySource, SettingError};
use crate::transport::{check_endpoint, read_file};

/// Where virtual machines at AWS and Azure have their metadata.
const METADATA_ADDRESS: &str = "http://169.254.169.254";
const ECS_ADDRESS: &str = "http://169.254.170.2";
const GOOGLE_SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";
const AZURE_SCOPE: &str = "https://cognitiveservices.azure.com/.default";

/// All that decides which credential an identity gets. Upstreams with equal recipes can share one identity.
#[derive(Clone, PartialEq, Eq)]
pub struct Recipe {
    pub(crate) source: IdentitySource,
    pub(crate) settings: IdentitySettings,
    pub(crate) role: Option<ChainedRole>,
}

/// A variable that is set and not empty.
pub(crate) fn read_variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

pub(crate) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

pub(crate) fn is_aws_metadata_disabled(environment: Environment<'_>) -> bool {
    environment("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

fn fill_if_empty(setting: &mut String, default: Option<String>) {
    if setting.is_empty() {
        *setting = default.unwrap_or_default();
    }
}

fn require(
    key: &'static str,
    setting: &mut String,
    variable: &str,
    environment: Environment<'_>,
) -> Result<(), SettingError> {
    fill_if_empty(setting, environment(variable));
    if setting.is_empty() {
        return Err(SettingError::new(
            key,
            format!("is missing, and the variable {variable} is not set; set one of them"),
        ));
    }
    Ok(())
}

fn find_endpoint(
    source: IdentitySource,
    region: Option<&str>,
    environment: Environment<'_>,
) -> Option<String> {
    let read_or = |name: &str, usual: &str| environment(name).unwrap_or_else(|| usual.to_owned());
    match source {
        IdentitySource::AwsWebIdentity => Some(find_sts_endpoint(region?, environment)),
        IdentitySource::AwsContainer => {
            environment("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI").map(|path| format!("{ECS_ADDRESS}{path}"))
        }
        IdentitySource::AwsInstance => {
            let has_ipv6 = read_or("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE", "").eq_ignore_ascii_case("ipv6");
            let usual = if has_ipv6 { "http://[fd00:ec2::254]" } else { METADATA_ADDRESS };
            Some(read_or("AWS_EC2_METADATA_SERVICE_ENDPOINT", usual))
        }
        IdentitySource::GoogleMetadata => {
            Some(format!("http://{}", read_or("GCE_METADATA_HOST", "metadata.google.internal")))
        }
        IdentitySource::AzureWorkload | IdentitySource::AzureSecret => {
            let host = read_or("AZURE_AUTHORITY_HOST", "login.microsoftonline.com");
            Some(if host.contains("://") { host } else { format!("https://{host}") })
        }
        // App Service has its address in `IDENTITY_ENDPOINT`, which `resolve` reads.
        IdentitySource::AzureManaged if environment("IDENTITY_HEADER").is_some() => None,
        IdentitySource::AzureManaged => Some(read_or("AZURE_POD_IDENTITY_AUTHORITY_HOST", METADATA_ADDRESS)),
        IdentitySource::AwsEnvironment | IdentitySource::GoogleFile => None,
    }
}

impl Recipe {
    /// The recipe for an upstream with this address.
    ///
    /// # Errors
    /// A setting is missing or wrong, or a file cannot be read.
    pub fn new(settings: &IdentitySettings, upstream: &Uri) -> Result<Recipe, SettingError> {
        let recipe = Recipe::resolve(settings, upstream, &read_variable)?;
        if !recipe.settings.token_file.is_empty() {
            read_file(&recipe.settings.token_file)
                .map_err(|problem| SettingError::new("token_file", problem))?;
        }
        if recipe.source == IdentitySource::GoogleFile {
            crate::google::find_token_url(&recipe.settings)
                .map_err(|problem| SettingError::new("credentials_file", problem))?;
        }
        if recipe.source == IdentitySource::AzureSecret {
            crate::azure::read_client_secret(&recipe.settings)?;
        }
        Ok(recipe)
    }

    fn resolve(
        written: &IdentitySettings,
        upstream: &Uri,
        environment: Environment<'_>,
    ) -> Result<Recipe, SettingError> {
        let source = written.check_source()?;
        let region = source.is_aws().then(|| find_region(written, upstream)).transpose()?;
        let sts_region = region.map(|of_upstream| find_own_region(environment).unwrap_or(of_upstream));
        // The region and the service belong to signatures, not to the credential.
        let mut settings =
            IdentitySettings { region: String::new(), service: String::new(), ..written.clone() };
        fill_if_empty(&mut settings.endpoint, find_endpoint(source, sts_region.as_deref(), environment));
        Self::complete_for_source(&mut settings, source, environment)?;
        if !settings.endpoint.is_empty() {
            check_endpoint(&settings.endpoint, source)
                .map_err(|problem| SettingError::new("endpoint", problem))?;
        }
        let role = match sts_region {
            Some(region) => ChainedRole::resolve(&settings, &region, environment)?,
            None => None,
        };
        Ok(Recipe { source, settings, role })
    }

    /// Fills empty settings from the environment and from defaults. Fails if `source` lacks something that it needs.
    fn complete_for_source(
        settings: &mut IdentitySettings,
        source: IdentitySource,
        environment: Environment<'_>,
    ) -> Result<(), SettingError> {
        let IdentitySettings {
            endpoint,
            token_file,
            credentials_file,
            role_arn,
            tenant_id,
            client_id,
            scope,
            ..
        } = settings;
        match source {
            IdentitySource::AwsWebIdentity => {
                require("role_arn", role_arn, "AWS_ROLE_ARN", environment)?;
                require("token_file", token_file, "AWS_WEB_IDENTITY_TOKEN_FILE", environment)?;
            }
            IdentitySource::AwsContainer => {
                require("endpoint", endpoint, "AWS_CONTAINER_CREDENTIALS_FULL_URI", environment)?;
                fill_if_empty(token_file, environment("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"));
            }
            IdentitySource::AwsInstance => {
                if is_aws_metadata_disabled(environment) {
                    return Err(SettingError::new(
                        "source",
                        "is turned off by the variable AWS_EC2_METADATA_DISABLED",
                    ));
                }
            }
            IdentitySource::AwsEnvironment => {
                if environment("AWS_ACCESS_KEY_ID").and(environment("AWS_SECRET_ACCESS_KEY")).is_none() {
                    return Err(SettingError::new(
                        "source",
                        "needs the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
                    ));
                }
            }
            IdentitySource::GoogleMetadata if !endpoint.starts_with("http://") => {
                return Err(SettingError::new("endpoint", "must begin with http://"));
            }
            IdentitySource::GoogleMetadata => fill_if_empty(scope, Some(GOOGLE_SCOPE.to_owned())),
            IdentitySource::GoogleFile => {
                require("credentials_file", credentials_file, "GOOGLE_APPLICATION_CREDENTIALS", environment)?;
                fill_if_empty(scope, Some(GOOGLE_SCOPE.to_owned()));
            }
            IdentitySource::AzureWorkload => {
                require("tenant_id", tenant_id, "AZURE_TENANT_ID", environment)?;
                require("client_id", client_id, "AZURE_CLIENT_ID", environment)?;
                require("token_file", token_file, "AZURE_FEDERATED_TOKEN_FILE", environment)?;
                fill_if_empty(scope, Some(AZURE_SCOPE.to_owned()));
            }
            IdentitySource::AzureSecret if !scope.is_empty() && !scope.ends_with("/.default") => {
                return Err(SettingError::new("scope", "must end in /.default"));
            }
            IdentitySource::AzureSecret => {
                require("tenant_id", tenant_id, "AZURE_TENANT_ID", environment)?;
                require("client_id", client_id, "AZURE_CLIENT_ID", environment)?;
                fill_if_empty(scope, Some(AZURE_SCOPE.to_owned()));
            }
            IdentitySource::AzureManaged => {
                require("endpoint", endpoint, "IDENTITY_ENDPOINT", environment)?;
                fill_if_empty(client_id, environment("AZURE_CLIENT_ID"));
                fill_if_empty(scope, Some(AZURE_SCOPE.to_owned()));
            }
        }
        Ok(())
    }
}

/// The source and its address.
impl fmt::Display for Recipe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(role) = &self.role {
            write!(f, "the role {} at {}, from ", role.arn, role.endpoint)?;
        }
        let endpoint = &self.settings.endpoint;
        let location = match self.source {
            IdentitySource::AwsEnvironment => return f.write_str(self.source.as_str()),
            IdentitySource::GoogleFile => &crate::google::find_token_url(&self.settings).unwrap_or_default(),
            // At ECS, the path alone gives access to the credential.
            _ if endpoint.starts_with(&format!("{ECS_ADDRESS}/")) => ECS_ADDRESS,
            _ => endpoint.split('?').next().unwrap_or_default(),
        };
        write!(f, "{} at {location}", self.source.as_str())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::IdentitySource::*;
    use super::*;

    #[test]
    fn endpoints_default_to_those_of_the_clouds() {
        let role = "AWS_ROLE_ARN=r AWS_WEB_IDENTITY_TOKEN_FILE=t";
        let application = "AZURE_TENANT_ID=t AZURE_CLIENT_ID=c AZURE_FEDERATED_TOKEN_FILE=f";
        let bedrock = Uri::from_static("https://vpce-1.bedrock-runtime.eu-west-1.vpce.amazonaws.com");
        for (source, variables, wanted) in [
            (AwsWebIdentity, role, Ok("https://sts.eu-west-1.amazonaws.com")),
            (
                AwsWebIdentity,
                &format!("{role} AWS_REGION=us-east-2"),
                Ok("https://sts.us-east-2.amazonaws.com"),
            ),
            (AwsWebIdentity, &format!("{role} AWS_ENDPOINT_URL_STS=http://sts.internal"), Err("endpoint")),
            (AwsWebIdentity, "", Err("role_arn")),
            (AwsContainer, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/v2/credentials/hidden", Ok(ECS_ADDRESS)),
            (AwsContainer, "", Err("endpoint")),
            (AwsInstance, "", Ok(METADATA_ADDRESS)),
            (AwsInstance, "AWS_EC2_METADATA_DISABLED=true", Err("source")),
            (GoogleMetadata, "", Ok("http://metadata.google.internal")),
            (AzureWorkload, application, Ok("https://login.microsoftonline.com")),
            (AzureManaged, "", Ok(METADATA_ADDRESS)),
            (
                AzureManaged,
                "IDENTITY_HEADER=h IDENTITY_ENDPOINT=http://localhost:1/msi",
                Ok("http://localhost:1/msi"),
            ),
        ] {
            let environment = |name: &str| {
                variables
                    .split(' ')
                    .find_map(|pair| Some(pair.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
            };
            let recipe = Recipe::resolve(&IdentitySettings::new(source), &bedrock, &environment);
            let wanted = wanted.map(|endpoint| format!("{} at {endpoint}", source.as_str()));
            assert_eq!(
                recipe.map(|recipe| recipe.to_string()).map_err(|error| error.key),
                wanted,
                "{variables}"
            );
        }
    }
}
