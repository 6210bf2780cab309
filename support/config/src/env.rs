//! Reads a configuration from environment variables.
//!
//! A misspelt variable would set nothing, and nobody would notice. So a variable that begins like a key's variable
//! (`HOLDFAST_RAFT_…`) must match an existing key. Other names with the prefix belong to other programs.

use crate::{ConfigProblem, Layer};

pub(crate) fn make_variable_name(prefix: &str, key: &str) -> String {
    format!("{prefix}{}", key.replace('.', "_").to_ascii_uppercase())
}

/// The values that the environment sets, in the order of their keys, and the misspelt variables.
pub(crate) fn read_layers(
    prefix: &str,
    keys: &[String],
    removed_keys: &[(&str, &str)],
    env: impl IntoIterator<Item = (String, String)>,
) -> (Vec<Layer>, Vec<ConfigProblem>) {
    let keys_by_variable: Vec<(String, &String)> =
        keys.iter().map(|key| (make_variable_name(prefix, key), key)).collect();
    // For example `RAFT` of `HOLDFAST_RAFT_HEARTBEAT_MS`.
    let first_word = |name: &str| Some(name.strip_prefix(prefix)?.split('_').next()?.to_owned());
    let mut layers = Vec::new();
    let mut problems = Vec::new();
    for (source, text) in env {
        if let Some((_, key)) = keys_by_variable.iter().find(|(name, _)| *name == source) {
            layers.push(Layer { source, key: (*key).clone(), text });
            continue;
        }
        if let Some((key, _)) = removed_keys.iter().find(|(key, _)| make_variable_name(prefix, key) == source)
        {
            layers.push(Layer { source, key: (*key).to_owned(), text });
            continue;
        }
        let Some(first) = first_word(&source) else { continue };
        let similar_names = keys_by_variable.iter().map(|(name, _)| name.as_str());
        let similar_names: Vec<&str> =
            similar_names.filter(|name| first_word(name).as_ref() == Some(&first)).collect();
        if !similar_names.is_empty() && !is_service_link(&source, &text) {
            let problem =
                format!("this variable sets no key; similar variables are {}", similar_names.join(", "));
            problems.push(ConfigProblem::new(source, problem));
        }
    }
    layers.sort_by(|a, b| a.key.cmp(&b.key));
    problems.sort_by(|a, b| a.key.cmp(&b.key));
    (layers, problems)
}

/// Whether Kubernetes sets the variable in every container, for a service with a name such as `holdfast-client`.
fn is_service_link(name: &str, text: &str) -> bool {
    name.ends_with("_SERVICE_HOST") || name.contains("_SERVICE_PORT") || is_port_link(name, text)
}

/// For example `…_PORT=tcp://…`, or `…_PORT_7401_TCP` and its parts.
fn is_port_link(name: &str, text: &str) -> bool {
    let Some((_, rest)) = name.split_once("_PORT") else { return false };
    match rest.strip_prefix('_').and_then(|rest| rest.split('_').next()) {
        None => rest.is_empty() && text.contains("://"),
        Some(port) => port.parse::<u16>().is_ok(),
    }
}
