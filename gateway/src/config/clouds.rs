//! The settings of a provider's API that runs at a cloud: how the gateway signs in there (`identity`), and under which
//! paths the cloud serves the API.

use holdfast_identities::{IdentitySource, Recipe};
use hyper::Uri;
use serde::{Deserialize, Serialize};

use super::{GatewayConfig, Upstream};
use crate::llm::vertex;

/// A cloud that serves a provider's API under its own paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Hosting {
    /// Claude on Google's Vertex AI.
    Vertex,
}

impl Upstream {
    pub(crate) fn has_google_identity(&self) -> bool {
        let source = self.identity.as_ref().and_then(|identity| identity.source);
        matches!(source, Some(IdentitySource::GoogleMetadata | IdentitySource::GoogleFile))
    }

    /// Calls `say` with the key and the text of each problem.
    pub(super) fn check_cloud(&self, mut say: impl FnMut(&str, String)) {
        let url: Uri = self.url.parse().unwrap_or_default();
        if let Some(identity) = &self.identity {
            if let Err(error) = Recipe::new(identity, &url) {
                say(&format!("identity.{}", error.key), error.problem);
            }
            if let Some(source) = self.api_key_source() {
                say(
                    source.key("api_key_env", "api_key_file"),
                    "cannot be set beside identity; keep one of them".to_owned(),
                );
            }
        }
        if self.hosted.is_none() && self.has_google_identity() && vertex::is_location(url.path()) {
            say("hosted", "is missing; for Claude set it to \"vertex\", and for other models add /endpoints/openapi to url".to_owned());
        }
        if self.hosted.is_some() {
            if self.dialect.apis() != [vertex::HOSTED_API] {
                say("dialect", format!("must be {:?} with hosted = \"vertex\"", vertex::HOSTED_API.name));
            }
            if self.identity.is_some() && !self.has_google_identity() {
                say(
                    "identity.source",
                    "must be google-metadata or google-file with hosted = \"vertex\"".to_owned(),
                );
            }
            if !vertex::is_location(url.path()) {
                say(
                    "url",
                    "must end in /v1/projects/PROJECT/locations/REGION with hosted = \"vertex\"".to_owned(),
                );
            }
        }
    }
}

impl GatewayConfig {
    /// A line of the summary for each identity.
    pub(super) fn describe_identities(&self) -> impl Iterator<Item = String> {
        self.used_upstreams().into_iter().filter_map(|(key, upstream)| {
            let recipe = Recipe::new(upstream.identity.as_ref()?, &upstream.url.parse().ok()?).ok()?;
            let name = if upstream.name.is_empty() { &key } else { &upstream.name };
            Some(format!("signs in for {name} with {recipe}"))
        })
    }
}
