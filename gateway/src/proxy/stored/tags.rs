//! Tags of stored objects: they say which tenant made an object, and which upstream stores it.

use hmac::{Hmac, Mac};
use holdfast_proto::ledger::ids::TenantId;
use sha2::Sha256;

use crate::upstream::Keeper;

/// The prefix of a tag. It lets the gateway also recognise tags that were made with another secret.
const MARK: &str = "_hf_";

/// Characters of a tag: the mark, then 112 bits in hexadecimal digits.
const TAG_CHARS: usize = 32;

/// Makes tags and finds out who made one.
#[derive(Clone)]
pub(super) struct Tags {
    taggers: Vec<Tagger>,
    /// The index of the upstream whose objects get tags.
    pub(super) answering: usize,
}

/// Makes the tags for what one upstream stores.
#[derive(Clone)]
struct Tagger {
    index: usize,
    mac: Hmac<Sha256>,
}

impl Tags {
    pub(super) fn new(keepers: Vec<Keeper>) -> Tags {
        let (mut named, mut nameless) = (Vec::new(), Vec::new());
        for Keeper { index, name, secret } in keepers {
            let tagger = |purpose: &str| {
                let Ok(mut mac) = Hmac::<Sha256>::new_from_slice(&secret) else {
                    unreachable!("HMAC takes keys of any length")
                };
                mac.update(purpose.as_bytes());
                mac.update(b"\0");
                Tagger { index, mac }
            };
            if !name.is_empty() {
                named.push(tagger(&format!("holdfast stored ids of {name}")));
            }
            // Also knows the tags from before the upstream had a name.
            nameless.push(tagger("holdfast stored ids"));
        }
        named.extend(nameless);
        let answering = named.first().map_or(0, |tagger| tagger.index);
        Tags { taggers: named, answering }
    }

    /// The tags of a tenant.
    pub(super) fn of(&self, tenant: &TenantId) -> Tags {
        self.clone().within(tenant.as_str())
    }

    /// Tags that fit only where the same name is given.
    pub(super) fn within(mut self, name: &str) -> Tags {
        for tagger in &mut self.taggers {
            tagger.mac.update(name.as_bytes());
            tagger.mac.update(b"\0");
        }
        self
    }

    /// An id with its tag. `None` if the upstream stores nothing.
    pub(super) fn add_to(&self, id: &str) -> Option<String> {
        let mut mac = self.taggers.iter().find(|tagger| tagger.index == self.answering)?.mac.clone();
        mac.update(id.as_bytes());
        let mut tagged = String::with_capacity(id.len() + TAG_CHARS);
        tagged.push_str(id);
        tagged.push_str(MARK);
        for byte in mac.finalize().into_bytes().iter().take((TAG_CHARS - MARK.len()) / 2) {
            tagged.push_str(&format!("{byte:02x}"));
        }
        Some(tagged)
    }

    /// The provider's id, and the index of the upstream that stores the object. `None` if the tenant did not get this id from a
    /// gateway.
    pub(super) fn find<'a>(&self, id: &'a str) -> Option<(&'a str, usize)> {
        let (own, digits) = split(id)?;
        let tag = u128::from_str_radix(digits, 16).ok()?.to_be_bytes();
        let has_made = |tagger: &&Tagger| {
            let mut mac = tagger.mac.clone();
            mac.update(own.as_bytes());
            // The number has 16 bytes, the tag fewer.
            mac.verify_truncated_left(&tag[MARK.len() / 2..]).is_ok()
        };
        self.taggers.iter().find(has_made).map(|tagger| (own, tagger.index))
    }
}

/// The provider's id and the digits of the tag, whoever made the tag. `None` if the id has no tag.
pub(super) fn split(id: &str) -> Option<(&str, &str)> {
    let (own, digits) = id.rsplit_once(MARK)?;
    let is_tag =
        digits.len() + MARK.len() == TAG_CHARS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_tag.then_some((own, digits))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The tags of a tenant at upstreams with these names, which share a secret.
    fn tags(names: &[&str], tenant: &str) -> Tags {
        let keeper = |(index, name): (usize, &&str)| Keeper {
            index,
            name: (*name).to_owned(),
            secret: b"a secret".to_vec(),
        };
        Tags::new(names.iter().enumerate().map(keeper).collect()).of(&tenant.parse().unwrap())
    }

    #[test]
    fn case_132_an_id_belongs_to_one_tenant() {
        let (acme, beta) = (tags(&[""], "acme"), tags(&[""], "beta"));
        let id = acme.add_to("resp_1").unwrap();
        // Callers keep such ids, so a tag never changes.
        assert_eq!(id, "resp_1_hf_d0511aa6e24545353f7a4da42c8c");
        assert_eq!(
            tags(&[""], "acme").find(&id),
            Some(("resp_1", 0)),
            "another gateway with the same secret"
        );
        let other = beta.add_to("resp_1").unwrap();
        for foreign in [other, format!("x{id}"), "resp_1".into(), String::new(), "é".repeat(40)] {
            assert_eq!(acme.find(&foreign), None, "{foreign}");
        }
        let opened = || crate::upstream::Upstreams::open(&Default::default()).unwrap();
        let random = || Tags::new(opened().keepers);
        assert_eq!(random().find(&random().add_to("resp_1").unwrap()), None);
        assert_eq!(Tags::new(Vec::new()).add_to("resp_1"), None);
    }

    #[test]
    fn a_tag_tells_which_upstream_stores_the_object() {
        let mut acme = tags(&["one", "two"], "acme");
        let first = acme.add_to("resp_1").unwrap();
        acme.answering = 1;
        let second = acme.add_to("resp_1").unwrap();
        assert_ne!(first, second);
        assert_eq!((acme.find(&first), acme.find(&second)), (Some(("resp_1", 0)), Some(("resp_1", 1))));
        assert_eq!(tags(&["one", "two"], "beta").find(&first), None);
        // From the time when the upstream was the only one.
        assert_eq!(acme.find(&tags(&[""], "acme").add_to("resp_1").unwrap()), Some(("resp_1", 0)));
        assert_eq!(tags(&[""], "acme").find(&first), None);
    }
}
