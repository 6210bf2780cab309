//! The configuration key `paths`: which HTTP paths the gateway forwards to providers. Each rule also names the route of
//! the plan that counts its requests, and the form of their bodies.

use serde::{Deserialize, Serialize};

use super::GatewayConfig;
use crate::llm::{APIS, Api, BuiltInPath, Form, MEDIA_FORM, PathKind};

/// The number of built-in paths in the first release. As in that release, a list that names one of them replaces the built-in
/// paths.
const FIRST_PATHS: usize = 6;

/// A path that is forwarded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PathRule {
    /// The path; `/*` at the end takes everything below.
    pub path: String,
    /// The route of the plan for requests to this path.
    pub route: String,
    /// How its bodies are read.
    #[serde(default)]
    pub form: Form,
    /// The methods that are forwarded; empty: `POST` for bodies that are read, `GET` for others.
    #[serde(default)]
    pub methods: Vec<Method>,
    /// If a request asks for more than the remaining quota, its completions are limited to what is left. At least this many
    /// tokens must be left. 0: such requests are refused. The request header `X-Quota-Min-Tokens` overrides this value.
    #[serde(default)]
    pub min_tokens: u64,
}

/// A method that may be forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[allow(missing_docs)]
pub enum Method {
    Get,
    Post,
    Put,
    Patch,
    Delete,
}

/// The paths that are forwarded by default.
pub(super) fn built_in_paths() -> Vec<PathRule> {
    let rule = |path: &BuiltInPath| PathRule {
        path: path.path.into(),
        route: path.route.into(),
        form: path.form,
        methods: if path.is_unread_post { vec![Method::Post] } else { Vec::new() },
        min_tokens: 0,
    };
    APIS.iter().flat_map(|api| api.paths).map(rule).collect()
}

impl PathRule {
    /// Whether this rule forwards requests for a path.
    pub(crate) fn covers(&self, path: &str) -> bool {
        match self.path.strip_suffix("/*") {
            Some(stem) => path.strip_prefix(stem).is_some_and(|rest| rest.len() > 1 && rest.starts_with('/')),
            None => self.path == path,
        }
    }

    /// The special handling that a built-in path without a `form` gets, for example as media or as a batch. `None` for
    /// a rule that lists its `methods`: it forwards the path without reading the body, as in releases that did not know
    /// the path.
    pub(crate) fn kind(&self) -> Option<PathKind> {
        if self.form != Form::Plain || !self.methods.is_empty() {
            return None;
        }
        let known = APIS.iter().flat_map(|api| api.paths).find(|known| known.path == self.path)?;
        // In those releases, a rule without `methods` forwards `GET`, which is enough to read files and batches. So
        // these paths get their special handling only if the rule also has the built-in route.
        known.kind.filter(|kind| kind.objects().is_none() || known.route == self.route)
    }

    /// The form in which its requests are admitted.
    pub(crate) fn admission_form(&self) -> Form {
        match self.kind() {
            Some(PathKind::Media(_)) => MEDIA_FORM,
            _ => self.form,
        }
    }

    /// Whether its requests ask a model.
    pub(crate) fn is_for_models(&self) -> bool {
        self.admission_form() != Form::Plain
    }

    /// Whether any upstream of its model can answer a request. Batches and files belong to one upstream.
    pub(crate) fn runs_anywhere(&self) -> bool {
        self.is_for_models() && self.kind().and_then(PathKind::objects).is_none()
    }

    /// Whether its requests are only counted: no tokens and no money are booked for them.
    pub(super) fn is_uncharged(&self) -> bool {
        self.form == Form::Plain && self.kind().is_none()
    }

    /// The API of the requests to this path. `None`: a header of each request determines the API.
    pub(crate) fn api(&self) -> Option<&'static Api> {
        let objects = self.kind().and_then(PathKind::objects);
        objects.map(|(batches, _)| batches.api).or_else(|| Api::from_path(&self.path, self.admission_form()))
    }

    /// The methods that are forwarded, at least one.
    pub(crate) fn allowed_methods(&self) -> Vec<Method> {
        match (self.methods.is_empty(), self.admission_form()) {
            (false, _) => self.methods.clone(),
            // Files and batches can be read and created. A path of a single object also allows deleting it.
            (true, Form::Plain) if self.kind().is_some() => {
                let is_single_object = self.path.ends_with("/*");
                [Method::Get, Method::Post]
                    .into_iter()
                    .chain(is_single_object.then_some(Method::Delete))
                    .collect()
            }
            (true, Form::Plain) => vec![Method::Get],
            (true, _) => vec![Method::Post],
        }
    }
}

impl GatewayConfig {
    /// The forwarded paths: `paths`, plus the built-in paths unless `paths` replaces them. The list replaces them if it is empty
    /// or names a built-in path of the first release. So a configuration can also forward fewer paths.
    pub fn forwarded(&self) -> Vec<PathRule> {
        let mut paths = self.paths.clone();
        let built_in = built_in_paths();
        let is_named = |known: &PathRule| paths.iter().any(|rule| rule.covers(&known.path));
        if self.built_in_paths && !paths.is_empty() && !built_in[..FIRST_PATHS].iter().any(is_named) {
            let others: Vec<PathRule> = built_in.into_iter().filter(|known| !is_named(known)).collect();
            paths.extend(others);
        }
        paths
    }

    /// The forwarded paths whose requests are only counted: no tokens and no money are booked for them.
    pub fn uncharged_paths(&self) -> Vec<String> {
        let is_served = |rule: &PathRule| !self.upstreams_for(rule).is_empty();
        let rules = self.forwarded().into_iter();
        rules.filter(|rule| rule.is_uncharged() && is_served(rule)).map(|rule| rule.path).collect()
    }
}

/// What is wrong with the path of a rule.
pub(super) fn wrong_path(path: &str) -> Option<String> {
    const OWN: [&str; 6] = ["/api/", "/admin/", "/livez", "/readyz", "/metrics", "/openapi.json"];
    let stem = path.trim_suffix("/*");
    if !path.starts_with('/') || stem.contains(['*', '{', '}', '?', '#', ' ']) {
        return Some(format!("is {path:?}; must be a path such as /v1/models or /v1/models/*"));
    }
    let own = matches!(path, "/*" | "/usage") || OWN.iter().any(|own| path.starts_with(own));
    own.then(|| format!("is {path:?}, which the gateway answers itself; must be another path"))
}
