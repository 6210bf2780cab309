//! Prepares and sends a request to a provider's API that runs at a cloud. It rewrites the path for Vertex AI, and adds
//! the token or the signature with which the gateway signs in there.

use std::sync::Arc;

use axum::http::header::AUTHORIZATION;
use axum::http::{Request, Response, StatusCode, Uri};
use bytes::Buf;
use holdfast_https::{Pieces, PooledBody};
use holdfast_identities::{AwsSigner, Identity, Recipe, hash_body};
use holdfast_proto::ledger::ids::TenantId;
use percent_encoding::percent_decode_str;
use tokio::runtime::Handle;

use super::{NoAnswer, Upstream, Upstreams};
use crate::large_work::run_blocking_if_large;
use crate::llm::vertex;

/// How the gateway signs in at one upstream.
pub(super) struct SignIn {
    identity: Arc<Identity>,
    signer: Option<AwsSigner>,
}

impl Upstream {
    /// A tenant's key replaces the identity, unless it is only a subscription key.
    fn signs_in_for(&self, tenant: &TenantId) -> bool {
        !self.has_key_of(tenant) || self.keys.find_subscription_header().is_some()
    }

    /// Whether the tenant's requests need the identity, and that has no valid credential now.
    pub(crate) fn lacks_credential(&self, tenant: &TenantId) -> bool {
        self.signs_in_for(tenant) && self.identity().is_some_and(|identity| identity.credential().is_err())
    }

    /// Starts its identity, unless one of the `others` has an equal one.
    pub(super) fn open_identity<'a>(
        &mut self,
        others: impl Iterator<Item = &'a Arc<Upstream>>,
    ) -> Result<(), String> {
        let Some(settings) = &self.config.identity else { return Ok(()) };
        let recipe = Recipe::new(settings, &self.url)
            .map_err(|error| format!("identity.{} {}", error.key, error.problem))?;
        let identity =
            match others.filter_map(|other| other.identity()).find(|other| *other.recipe() == recipe) {
                Some(equal) => Arc::clone(equal),
                None => Arc::new(Identity::start(
                    recipe,
                    &Handle::try_current().map_err(|error| error.to_string())?,
                )),
            };
        self.sign_in = Some(SignIn { identity, signer: AwsSigner::new(settings, &self.url) });
        Ok(())
    }

    pub(crate) fn identity(&self) -> Option<&Arc<Identity>> {
        self.sign_in.as_ref().map(|sign_in| &sign_in.identity)
    }

    /// `path`: the one that the caller has asked for.
    pub(super) async fn send_to_cloud(
        &self,
        mut request: Request<Pieces>,
        path: &str,
        tenant: &TenantId,
    ) -> Result<Response<PooledBody>, NoAnswer> {
        if self.config.hosted.is_some() {
            self.adapt_to_vertex(&mut request, path)?;
        }
        let Some(SignIn { identity, signer }) = self.sign_in.as_ref().filter(|_| self.signs_in_for(tenant))
        else {
            return Ok(self.pool.send_pieces(request).await?);
        };
        let credential = identity.credential().map_err(NoAnswer::NotSent)?;
        request.headers_mut().extend(credential.bearer().map(|token| (AUTHORIZATION, token.clone())));
        if let Some(signer) = signer {
            // AWS would check the signature against the path without the empty segment.
            if request.uri().path().contains("//") {
                return Err(NoAnswer::Refused("the path has an empty segment".to_owned()));
            }
            let hash =
                run_blocking_if_large(request.body().remaining(), || hash_body(request.body().clone()));
            signer
                .sign(&mut request, self.pool.host(), &hash, &credential)
                .await
                .map_err(NoAnswer::NotSent)?;
        }
        let response = self.pool.send_pieces(request).await?;
        let status = response.status();
        if status == StatusCode::UNAUTHORIZED || (status == StatusCode::FORBIDDEN && signer.is_some()) {
            identity.renew_early();
        }
        Ok(response)
    }

    /// All APIs of Google take parameters that cut fields such as the usage from a response, or bill another project.
    pub(super) fn check_google_parameters(&self, target: &Uri) -> Result<(), NoAnswer> {
        let Some(query) = target.query() else { return Ok(()) };
        let is_google = self.config.has_google_identity()
            || self.url.host().is_some_and(|host| host.ends_with(".googleapis.com"));
        let is_system_parameter = |pair: &str| {
            let pair = percent_decode_str(pair).decode_utf8_lossy();
            ["$", "fields=", "userProject=", "callback="].iter().any(|start| pair.starts_with(start))
        };
        if is_google && query.split('&').any(is_system_parameter) {
            return Err(NoAnswer::Refused(
                "the query has a system parameter of Google, such as fields; leave it out".to_owned(),
            ));
        }
        Ok(())
    }

    fn adapt_to_vertex(&self, request: &mut Request<Pieces>, path: &str) -> Result<(), NoAnswer> {
        let pieces = Vec::from_iter(request.body().iter().cloned());
        let adapted = run_blocking_if_large(request.body().remaining(), || {
            vertex::adapt(path, request.headers(), &pieces)
        });
        let (method, body) = adapted.map_err(NoAnswer::Refused)?;
        let target = Uri::try_from([self.url.path().trim_end_matches('/'), &method].concat());
        *request.uri_mut() = target.map_err(|error| NoAnswer::Refused(error.to_string()))?;
        *request.body_mut() = Pieces::from_iter(body);
        Ok(())
    }
}

impl Upstreams {
    /// Whether the gateway has just started, and an identity is still in its first attempt. A reload never makes a gateway unready.
    pub(crate) fn are_signing_in(&self) -> bool {
        !self.is_reloaded
            && self.iter().filter_map(|upstream| upstream.identity()).any(|identity| !identity.has_tried())
    }
}
