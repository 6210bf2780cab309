//! Looks up credentials in the book, and hashes them for the digest.

use xxhash_rust::xxh3::xxh3_128;

use crate::book::Book;
use crate::book::store::bytes::RowBytes;
use crate::credential::{Credential, CredentialRow, Holder, KeyOptions, SecretHash};
use crate::ids::{CredentialId, UserId};

impl Book {
    /// All credentials by id, expired ones included.
    pub fn credentials(&self) -> impl Iterator<Item = &CredentialRow> {
        self.credentials.values()
    }

    /// The credential with this id, also if it has expired.
    pub fn credential(&self, id: &CredentialId) -> Option<&CredentialRow> {
        self.credentials.get(id)
    }

    /// The credential whose secret has this hash, at max(book time, `at_ms`). `None`: there is none, or it has expired.
    ///
    /// The time of a look-up may reveal something about stored hashes. That is harmless: nobody can compute a secret from its
    /// hash.
    pub fn find_credential(&self, hash: &SecretHash, at_ms: u64) -> Option<&CredentialRow> {
        let row = self.credentials.get(self.derived.secrets.get(hash)?)?;
        let now_ms = at_ms.max(self.header.clock_ms);
        self.find_credential_end_ms(row).is_none_or(|end_ms| now_ms < end_ms).then_some(row)
    }

    /// When a credential stops working, ms. A child works only while its parent does.
    pub fn find_credential_end_ms(&self, row: &CredentialRow) -> Option<u64> {
        let parent = row.options.parent.as_ref().and_then(|id| self.credentials.get(id));
        [Some(row), parent].into_iter().filter_map(|row| row?.credential.expires_at_ms).min()
    }

    /// The children of a key, by id.
    pub(crate) fn list_children<'a>(
        &'a self,
        parent: &'a CredentialId,
    ) -> impl Iterator<Item = &'a CredentialRow> {
        let prefix = format!("{parent}.");
        let first = CredentialId::new(&prefix).ok();
        let later = first.into_iter().flat_map(|first| self.credentials.iter_from(first)).map(|(_, row)| row);
        later
            .take_while(move |row| row.id.as_str().starts_with(&prefix))
            .filter(move |row| row.options.parent.as_ref() == Some(parent))
    }

    /// Adds a credential to the indexes. False: another one has its secret.
    pub(crate) fn index_credential(&mut self, row: &CredentialRow) -> bool {
        self.derived.children_due.extend(row.find_removal());
        self.derived.secrets.insert(row.credential.secret_hash, row.id.clone()).is_none()
    }

    pub(crate) fn unindex_credential(&mut self, row: &CredentialRow) {
        if let Some(removal) = row.find_removal() {
            self.derived.children_due.remove(&removal);
        }
        self.derived.secrets.remove(&row.credential.secret_hash);
    }
}

impl CredentialRow {
    /// For a child key: when the book removes it, ms, and its id.
    fn find_removal(&self) -> Option<(u64, CredentialId)> {
        self.options.parent.as_ref()?;
        Some((self.credential.expires_at_ms?, self.id.clone()))
    }

    pub(crate) fn hash(&self) -> u128 {
        let CredentialRow { id, credential, options, created_at_ms, set_at_ms, actor } = self;
        let Credential { secret_hash, holder, label, expires_at_ms } = credential;
        let mut out = RowBytes::default();
        out.put_u8(30);
        out.put_text(id.as_str());
        out.put_bytes(&secret_hash.0);
        match holder {
            Holder::Operator => out.put_u8(0),
            Holder::Tenant { tenant, user } => {
                out.put_u8(1);
                out.put_text(tenant.as_str());
                out.put_optional_text(user.as_ref().map(UserId::as_str));
            }
            Holder::Gateway => out.put_u8(2),
            Holder::Observer => out.put_u8(3),
            Holder::Admin => out.put_u8(4),
        }
        out.put_text(label);
        out.put_options([*expires_at_ms]);
        out.put_u64(*created_at_ms);
        out.put_u64(*set_at_ms);
        out.put_text(actor.as_str());
        let KeyOptions { forward_only, names_users, labels, makes_keys, parent } = options;
        // Nothing is written without options, as under earlier rules versions.
        if *options != KeyOptions::default() {
            out.put_raw(&[*forward_only, *names_users].map(u8::from));
            out.put_text(labels.as_text());
        }
        if makes_keys.is_some() || parent.is_some() {
            out.put_optional_text(makes_keys.as_deref());
            out.put_optional_text(parent.as_ref().map(CredentialId::as_str));
        }
        xxh3_128(out.as_slice())
    }
}
