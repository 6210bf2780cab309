//! Makes and checks tags. A tag is an HMAC that shows which tenant made the object, and which upstream stores it.
//!
//! The tag of a user's object begins with a hash of the user, and has a shorter signature. So a request without a user can check it too.

use hmac::{Hmac, KeyInit, Mac};
use holdfast_proto::ledger::ids::TenantId;
use sha2::Sha256;

use crate::proxy::request::owner::{OWNER_BYTES, Owner};
use crate::upstream::IdSigner;

/// The prefix of a tag. It lets the gateway also recognise tags that were made with another secret.
const MARK: &str = "_hf_";

/// Characters of a tag: the mark, then 112 bits in hexadecimal digits.
const TAG_CHARS: usize = 32;

/// Bytes of a tag after its prefix.
const TAG_BYTES: usize = (TAG_CHARS - MARK.len()) / 2;

/// Makes tags and finds out who made one.
#[derive(Clone)]
pub(super) struct Tags {
    taggers: Vec<Tagger>,
    /// The index of the upstream whose objects get tags.
    pub(super) answering: usize,
    /// Who sends the ids.
    caller: Option<Owner>,
    /// Whose objects get tags.
    pub(super) owner: Option<Owner>,
}

/// Makes the tags for what one upstream stores.
#[derive(Clone)]
struct Tagger {
    index: usize,
    mac: Hmac<Sha256>,
}

impl Tagger {
    fn compute_mac(&self, id: &str, owner: Option<Owner>) -> Hmac<Sha256> {
        let mut mac = self.mac.clone();
        mac.update(id.as_bytes());
        if let Some(Owner(number)) = owner {
            // No id has this byte, since ids are UTF-8.
            mac.update(&[0xff]);
            mac.update(&number.to_be_bytes());
        }
        mac
    }
}

impl Tags {
    pub(super) fn new(signers: Vec<IdSigner>) -> Tags {
        let mut named = Vec::new();
        let mut nameless = Vec::new();
        for IdSigner { index, name, secret, .. } in signers {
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
        Tags { taggers: named, answering, caller: None, owner: None }
    }

    /// The tags of a tenant, or of a user of it.
    pub(super) fn for_tenant(&self, tenant: &TenantId, caller: Option<Owner>) -> Tags {
        Tags { caller, owner: caller, ..self.clone() }.with_scope(tenant.as_str())
    }

    /// Adds a name to what is signed, so that the tags are valid only under the same name.
    pub(super) fn with_scope(mut self, name: &str) -> Tags {
        for tagger in &mut self.taggers {
            tagger.mac.update(name.as_bytes());
            tagger.mac.update(b"\0");
        }
        self
    }

    /// An id with its tag. `None` if the upstream stores nothing.
    pub(super) fn add_to(&self, id: &str) -> Option<String> {
        let tagger = self.taggers.iter().find(|tagger| tagger.index == self.answering)?;
        let owner =
            self.owner.iter().flat_map(|owner| owner.0.to_be_bytes().into_iter().skip(8 - OWNER_BYTES));
        let mut tagged = String::with_capacity(id.len() + TAG_CHARS);
        tagged.push_str(id);
        tagged.push_str(MARK);
        let tag = owner.chain(tagger.compute_mac(id, self.owner).finalize().into_bytes()).take(TAG_BYTES);
        tagged.push_str(&hex::encode(Vec::from_iter(tag)));
        Some(tagged)
    }

    /// The provider's id, and the index of the upstream that stores the object. `None` if the tenant did not get this id from a
    /// gateway, or if the object is a colleague's.
    pub(super) fn find<'a>(&self, id: &'a str) -> Option<(&'a str, usize)> {
        self.find_owned(id).map(|(provider_id, index, _)| (provider_id, index))
    }

    /// As [`Tags::find`], with the owner of the object.
    pub(super) fn find_owned<'a>(&self, id: &'a str) -> Option<(&'a str, usize, Option<Owner>)> {
        let (provider_id, digits) = split(id)?;
        let tag = &hex::decode(digits).ok()?[..];
        // A tag does not say which kind it is, so try both: only a signature, or a user's hash followed by a shorter
        // signature.
        let readings = [(None, tag), (Some(Owner::from_leading_bytes(tag)), &tag[OWNER_BYTES..])];
        let mut accessible = readings.into_iter().filter(|(owner, _)| Owner::may_access(self.caller, *owner));
        accessible.find_map(|(owner, signature)| {
            let has_made = |tagger: &&Tagger| {
                tagger.compute_mac(provider_id, owner).verify_truncated_left(signature).is_ok()
            };
            self.taggers.iter().find(has_made).map(|tagger| (provider_id, tagger.index, owner))
        })
    }
}

/// The provider's id and the digits of the tag, whoever made the tag. `None` if the id has no tag.
pub(super) fn split(id: &str) -> Option<(&str, &str)> {
    let (provider_id, digits) = id.rsplit_once(MARK)?;
    let is_tag =
        digits.len() + MARK.len() == TAG_CHARS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_tag.then_some((provider_id, digits))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The tags of a tenant at upstreams with these names, which share a secret.
    fn tags(names: &[&str], tenant: &str) -> Tags {
        let signer = |(index, name): (usize, &&str)| IdSigner {
            index,
            name: (*name).to_owned(),
            secret: b"a secret".to_vec(),
            is_configured: true,
        };
        Tags::new(names.iter().enumerate().map(signer).collect()).for_tenant(&tenant.parse().unwrap(), None)
    }

    #[test]
    fn an_id_belongs_to_one_tenant() {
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
        let random = || Tags::new(opened().signers);
        assert_eq!(random().find(&random().add_to("resp_1").unwrap()), None);
        assert_eq!(Tags::new(Vec::new()).add_to("resp_1"), None);
    }

    #[test]
    fn no_digit_of_a_users_tag_can_be_changed() {
        let of = |user: &str| {
            let owner = Some(Owner::from_user(&"acme".parse().unwrap(), &user.parse().unwrap()));
            Tags { caller: owner, owner, ..tags(&[""], "acme") }
        };
        let (team, id) = (tags(&[""], "acme"), of("ada").add_to("resp_1").unwrap());
        // Callers keep such ids, so a tag never changes.
        assert_eq!(id, "resp_1_hf_637d8b41cc9044958302ebeed9f8");
        assert!(of("ada").find(&id).is_some() && team.find(&id).is_some());
        assert!(of("bob").find(&id).is_none() && tags(&[""], "beta").find(&id).is_none());
        for at in id.len() - 2 * TAG_BYTES..id.len() {
            let mut changed = id.clone();
            changed.replace_range(at..=at, if &id[at..=at] == "0" { "1" } else { "0" });
            assert_eq!(team.find(&changed), None, "{changed}");
        }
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
