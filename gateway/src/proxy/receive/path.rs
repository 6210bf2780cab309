//! Refuses paths that servers may read in different ways, and finds the right path for a wrong one.

use std::borrow::Cow;

use axum::http::Method;
use percent_encoding::percent_decode_str;

use super::azure;
use crate::answer::{ErrorAnswer, format_for_message};
use crate::config::PathRule;
use crate::llm::Form;
use crate::proxy::stored::ids::{OPERATIONS, is_about_stored};

/// The maximum number of segments of a wrong path for which the right one is searched.
const SEGMENTS_MAX: usize = 16;

/// How many layers of encoding a path may have. Decoding each layer costs as much as reading the path.
const ENCODED_MAX: usize = 8;

/// The forwarded path that a caller probably meant: the longest suffix of `requested_path` that is a forwarded path, with `/v1` added if
/// needed. This corrects doubled slashes, a trailing slash, and a wrong prefix.
pub(crate) fn right_path(requested_path: &str, rules: &[PathRule]) -> Option<String> {
    let segments: Vec<&str> =
        requested_path.split('/').filter(|segment| !segment.is_empty()).take(SEGMENTS_MAX + 1).collect();
    if segments.len() > SEGMENTS_MAX {
        return None;
    }
    // A longer prefix is a resource of the API. The files of a container are not those of `/v1/files`.
    let may_begin_at = |start: &usize| {
        *start <= 1 || segments[*start] == "v1" || ["v1", "deployments"].contains(&segments[*start - 1])
    };
    let suffixes = (0..segments.len()).filter(may_begin_at).map(|start| segments[start..].join("/"));
    let mut paths = suffixes.flat_map(|end| [format!("/{end}"), format!("/v1/{end}")]);
    // Any segments can be the name of a deployment, so Azure's paths are only searched as they were written.
    let is_azure_path =
        |path: &str| requested_path.trim_end_matches('/').ends_with(path) && azure::is_forwarded(path, rules);
    let is_forwarded = |path: &str| rules.iter().any(|rule| rule.covers(path)) || is_azure_path(path);
    paths.find(|path| path != requested_path && is_forwarded(path) && is_plain(path))
}

/// The rule for a request that reads or cancels a stored response. `None` if a configured rule covers its path. Without this, callers
/// could not get the answers of background responses under the built-in paths.
pub(crate) fn stored_rule(method: &Method, path: &str, rules: &[PathRule]) -> Option<PathRule> {
    let (creating_rule, allowed_method) = find_creating_rule(path, rules)?;
    if rules.iter().any(|rule| rule.covers(path)) {
        return None;
    }
    (method == allowed_method).then(|| PathRule {
        path: format!("{}/*", creating_rule.path),
        route: creating_rule.route.clone(),
        form: Form::Plain,
        methods: Vec::new(),
        min_tokens: 0,
    })
}

/// For the path of a stored response, returns the rule that creates such responses and the HTTP method of the path.
pub(super) fn find_creating_rule<'a>(path: &str, rules: &'a [PathRule]) -> Option<(&'a PathRule, Method)> {
    let mut creating_rules = rules.iter().filter(|rule| rule.form.spec().is_stored && is_about_stored(path));
    creating_rules.find_map(|rule| {
        let rest = path.strip_prefix(rule.path.as_str())?.strip_prefix('/')?;
        let (id, method) = match rest.strip_suffix("/cancel") {
            Some(id) => (id, Method::POST),
            None => (rest, Method::GET),
        };
        let is_id = !id.is_empty() && !id.contains('/') && !OPERATIONS.contains(&id);
        is_id.then_some((rule, method))
    })
}

/// Whether every server reads the path in the same way. Some servers resolve `..`, join slashes or decode first. Otherwise a
/// request could count as one route here and be served as another one upstream, with the platform's own key.
pub(crate) fn is_plain(path: &str) -> bool {
    let mut path = Cow::Borrowed(path);
    let mut times = 0;
    loop {
        let decoded = percent_decode_str(&path).decode_utf8_lossy().into_owned();
        if decoded == path {
            break;
        }
        if times == ENCODED_MAX {
            return false;
        }
        times += 1;
        path = Cow::Owned(decoded);
    }
    let mut segments = path.trim_prefix('/').split(['/', '\\']).peekable();
    while let Some(segment) = segments.next() {
        let is_last = segments.peek().is_none();
        if matches!(segment, "." | "..") || (segment.is_empty() && !is_last) || segment.contains('\0') {
            return false;
        }
    }
    true
}

/// Refuses a path that the provider may read as another one.
pub(crate) fn check_plain(path: &str) -> Result<(), ErrorAnswer> {
    let wrong = || {
        ErrorAnswer::invalid(&format!(
            "the path {} has empty, `.` or `..` segments; remove them",
            format_for_message(path)
        ))
    };
    is_plain(path).then_some(()).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::GatewayConfig;

    #[test]
    fn a_wrong_path_has_a_right_one() {
        let rules = GatewayConfig::default().forwarded();
        let right = |path: &str| right_path(path, &rules);
        for path in [
            "//v1/chat/completions",
            "/v1//chat/completions",
            "/v1/chat/completions/",
            "/chat/completions",
            "/v1/v1/chat/completions",
            "/openai/v1/chat/completions",
            "/api/chat/completions//",
        ] {
            assert_eq!(right(path).as_deref(), Some("/v1/chat/completions"), "{path}");
        }
        let azures = "/openai/deployments/large/chat/completions";
        for path in
            [format!("/{azures}"), format!("/v1{azures}"), format!("/openai{azures}"), format!("{azures}/")]
        {
            assert_eq!(right(&path).as_deref(), Some(azures), "{path}");
        }
        // The name of the deployment is missing.
        assert_eq!(right("/openai/deployments//chat/completions").as_deref(), Some("/v1/chat/completions"));
        assert_eq!(right("/completions").as_deref(), Some("/v1/completions"));
        assert_eq!(right("/v1/models/").as_deref(), Some("/v1/models"));
        assert_eq!(right("/models/large").as_deref(), Some("/v1/models/large"));
        for path in ["/", "", "//", "/v1", "/v1/files", "/models/..", "/models/%2e%2e"] {
            assert_eq!(right(path), None, "{path}");
        }
        for path in ["/v1/containers/cntr_1/files/cfile_1/content", "/v1/threads/thread_1/messages"] {
            assert_eq!(right(path), None, "{path}");
        }
        assert_eq!(right(&"/v1/models".repeat(1_000)), None);
    }

    #[test]
    fn callers_can_read_and_cancel_their_responses() {
        let (rules, get) = (GatewayConfig::default().forwarded(), Method::GET);
        let rule = |method: &Method, path: &str| stored_rule(method, path, &rules).map(|rule| rule.route);
        let route = Some("chat.generate".to_owned());
        assert_eq!(rule(&get, "/v1/responses/resp_1"), route);
        assert_eq!(rule(&Method::POST, "/v1/responses/resp_1/cancel"), route);
        for (method, path) in [
            (&Method::DELETE, "/v1/responses/resp_1"),
            (&Method::POST, "/v1/responses/resp_1"),
            (&get, "/v1/responses/resp_1/cancel"),
            (&get, "/v1/responses/resp_1/input_items"),
            (&get, "/v1/responses/input_tokens"),
            (&get, "/v1/responses/"),
            (&get, "/v1/responses"),
            (&get, "/v1/files/file_1"),
        ] {
            assert_eq!(rule(method, path), None, "{method} {path}");
        }
        // Without tags in the ids, tenants could read each other's responses there.
        let maker = PathRule { path: "/ai/responses".into(), form: Form::Responses, ..rules[2].clone() };
        assert_eq!(stored_rule(&get, "/ai/responses/resp_1", &[maker]), None);
        // A configured rule decides alone, also about its methods.
        let own = PathRule { path: "/v1/responses/*".into(), form: Form::Plain, ..rules[2].clone() };
        assert_eq!(stored_rule(&get, "/v1/responses/resp_1", &[rules[2].clone(), own]), None);
    }

    #[test]
    fn what_could_be_another_path_is_none() {
        for good in [
            "/v1/models",
            "/v1/models/",
            "/v1/models/org%2Fmodel-1.5",
            "/v1/models/ft:x..y",
            "/v1/models/100%25",
        ] {
            assert!(is_plain(good), "{good}");
        }
        for bad in [
            "/v1/models/../files",
            "/v1/models/%2e%2E/files",
            "/v1/models/x/..%2f..%2ffiles",
            "/v1/models/%252e%252e/files",
            "/v1/models/..\\files",
            "/v1/models/..%5Cfiles",
            "/v1/models//files",
            "/v1/models/./x",
            "/v1/models/..",
            "/v1/models/x%00",
        ] {
            assert!(!is_plain(bad), "{bad}");
        }
        let encoded = |times: usize| format!("/v1/models/%{}41", "25".repeat(times - 1));
        assert!(is_plain(&encoded(ENCODED_MAX)) && !is_plain(&encoded(ENCODED_MAX + 1)));
        assert!(!is_plain(&encoded(30_000)));
    }
}
