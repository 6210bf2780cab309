//! The table `identity` in an upstream's configuration. It says how the gateway gets its credentials at AWS, Google or
//! Azure.

use serde::{Deserialize, Serialize};

/// The keys that all sources at AWS take.
const AWS_KEYS: &[&str] = &["region", "service", "assume_role_arn", "external_id", "sts_endpoint"];

/// Where a credential comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum IdentitySource {
    /// EKS with IAM roles for service accounts.
    AwsWebIdentity,
    /// EKS Pod Identity, and ECS.
    AwsContainer,
    /// The role of an EC2 instance.
    AwsInstance,
    /// An access key in environment variables.
    AwsEnvironment,
    /// GKE, Compute Engine and Cloud Run.
    GoogleMetadata,
    /// A service account's key, or workload identity federation.
    GoogleFile,
    /// AKS with workload identity.
    AzureWorkload,
    /// The managed identity of a virtual machine or of App Service.
    AzureManaged,
    /// An application at Azure with a client secret.
    AzureSecret,
}

/// How the gateway signs in at a cloud. An empty setting comes from the variable that the cloud's own SDK reads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct IdentitySettings {
    /// It is required. The gateway never tries one source after the other.
    pub source: Option<IdentitySource>,
    /// The address of the token service.
    pub endpoint: String,
    /// A file with the token that the platform gives this process.
    pub token_file: String,
    /// Google's JSON file.
    pub credentials_file: String,
    /// The role at AWS.
    pub role_arn: String,
    /// A further role at AWS, which is assumed with the source's credential. It may be in another account.
    pub assume_role_arn: String,
    /// The text that the trust policy of that role asks for.
    pub external_id: String,
    /// The address of the token service for that role.
    pub sts_endpoint: String,
    /// The directory at Azure.
    pub tenant_id: String,
    /// The application or managed identity at Azure.
    pub client_id: String,
    /// The environment variable with the application's secret.
    pub client_secret_env: String,
    /// A file with that secret, in place of the variable.
    pub client_secret_file: String,
    /// What a token of Google or Azure is for.
    pub scope: String,
    /// The region in signatures for AWS. By default, it is in the upstream's host.
    pub region: String,
    /// The service in signatures for AWS.
    pub service: String,
}

/// What is wrong with a setting.
#[derive(Debug)]
#[non_exhaustive]
pub struct SettingError {
    /// Its key in the table.
    pub key: &'static str,
    /// The problem, and what to do.
    pub problem: String,
}

impl SettingError {
    pub(crate) fn new(key: &'static str, problem: impl Into<String>) -> Self {
        SettingError { key, problem: problem.into() }
    }
}

impl IdentitySource {
    /// Its name in the configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::AwsWebIdentity => "aws-web-identity",
            Self::AwsContainer => "aws-container",
            Self::AwsInstance => "aws-instance",
            Self::AwsEnvironment => "aws-environment",
            Self::GoogleMetadata => "google-metadata",
            Self::GoogleFile => "google-file",
            Self::AzureWorkload => "azure-workload",
            Self::AzureManaged => "azure-managed",
            Self::AzureSecret => "azure-secret",
        }
    }

    fn list_keys(self) -> Vec<&'static str> {
        let own_keys: &[&str] = match self {
            Self::AwsWebIdentity => &["endpoint", "token_file", "role_arn"],
            Self::AwsContainer => &["endpoint", "token_file"],
            Self::AwsInstance => &["endpoint"],
            Self::AwsEnvironment => &[],
            Self::GoogleMetadata => &["endpoint", "scope"],
            Self::GoogleFile => &["endpoint", "credentials_file", "scope"],
            Self::AzureWorkload => &["endpoint", "token_file", "tenant_id", "client_id", "scope"],
            Self::AzureManaged => &["endpoint", "client_id", "scope"],
            Self::AzureSecret => {
                &["endpoint", "tenant_id", "client_id", "client_secret_env", "client_secret_file", "scope"]
            }
        };
        [own_keys, if self.is_aws() { AWS_KEYS } else { &[] }].concat()
    }

    pub(crate) fn is_aws(self) -> bool {
        matches!(self, Self::AwsWebIdentity | Self::AwsContainer | Self::AwsInstance | Self::AwsEnvironment)
    }

    /// Whether the platform serves it on this machine. Such a service has no TLS, and a proxy would get the credentials of its own machine.
    pub(crate) fn is_local(self) -> bool {
        matches!(self, Self::AwsContainer | Self::AwsInstance | Self::GoogleMetadata | Self::AzureManaged)
    }
}

impl IdentitySettings {
    /// A source with its defaults.
    pub fn new(source: IdentitySource) -> Self {
        IdentitySettings { source: Some(source), ..Default::default() }
    }

    /// The source, if it uses all keys that are set.
    pub(crate) fn check_source(&self) -> Result<IdentitySource, SettingError> {
        let source = self
            .source
            .ok_or_else(|| SettingError::new("source", "is missing; name one, such as aws-container"))?;
        let values = [
            ("endpoint", &self.endpoint),
            ("token_file", &self.token_file),
            ("credentials_file", &self.credentials_file),
            ("role_arn", &self.role_arn),
            ("tenant_id", &self.tenant_id),
            ("client_id", &self.client_id),
            ("assume_role_arn", &self.assume_role_arn),
            ("external_id", &self.external_id),
            ("sts_endpoint", &self.sts_endpoint),
            ("client_secret_env", &self.client_secret_env),
            ("client_secret_file", &self.client_secret_file),
            ("scope", &self.scope),
            ("region", &self.region),
            ("service", &self.service),
        ];
        let used = source.list_keys();
        match values.into_iter().find(|(key, value)| !value.is_empty() && !used.contains(key)) {
            Some((key, _)) => Err(SettingError::new(
                key,
                format!("is not used by {}, which takes {}", source.as_str(), used.join(", ")),
            )),
            None => Ok(source),
        }
    }
}
