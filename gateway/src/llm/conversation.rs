//! Hashes the beginning of a prompt, which is the same in all requests of one conversation. With this hash, the gateway
//! sends the requests of a conversation to the same upstream.

use xxhash_rust::xxh3::Xxh3Default;

use super::Body;
use super::json::{elements, find_members, members};

/// Adds the prompt to a digest, up to the end of its first user message. A system prompt alone may be that of all callers. Returns
/// whether the body has a prompt.
pub(crate) fn add_opening(body: &Body, digest: &mut Xxh3Default) -> bool {
    for text in ["system", "instructions"].into_iter().filter_map(|field| body.raw(field)) {
        add_content(text, digest);
    }
    let Some(prompt) = ["messages", "input", "prompt"].into_iter().find_map(|field| body.raw(field)) else {
        return false;
    };
    if !prompt.starts_with('[') {
        add_content(prompt, digest);
    }
    for message in elements(prompt) {
        add_content(find_members(message, "content").next().unwrap_or(message), digest);
        if find_members(message, "role").any(|role| role == "\"user\"") {
            break;
        }
    }
    true
}

/// Hashes content without `type` and `cache_control`, so a plain string and a list with one text part give the same
/// hash. Clients switch between the two forms when they move their prompt cache markers from turn to turn.
fn add_content(content: &str, digest: &mut Xxh3Default) {
    if !content.starts_with('[') {
        return digest.update(content.as_bytes());
    }
    for part in elements(content) {
        if !part.starts_with('{') {
            digest.update(part.as_bytes());
        }
        let content_members =
            members(part).filter(|(name, _)| !["type", "cache_control"].contains(&name.as_str()));
        for (_, value) in content_members {
            digest.update(value.as_bytes());
        }
    }
}
