//! The part of the `Plans` service for credentials.

use holdfast_ledger::Command;
use holdfast_ledger::credential::is_child_id;
use holdfast_ledger::ids::CredentialId;
use holdfast_ledger::rules::{ACCESS_ROLES, CHILD_KEYS, KEY_OPTIONS, REGISTRY};
use holdfast_proto::convert::answers::encode_credential_set;
use holdfast_proto::convert::credentials::{decode_child_key, decode_secret_hash};
use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::upgrades::RULES_METADATA;
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use tonic::Request;
use tonic::metadata::MetadataMap;

use super::plans::PlansService;
use crate::api::access::records::labels_of_key;
use crate::api::{access, deadline, failures, fields, pages};
use crate::limits::CREDENTIALS_PER_LOOK;

impl PlansService {
    pub(super) async fn propose_credential(
        &self,
        metadata: &MetadataMap,
        command: Result<Command, FieldError>,
        only_new: bool,
    ) -> Result<v1::SetCredentialResponse, Failure> {
        let at = deadline::for_call(metadata, self.cx.bounds.deadline)?;
        let command = command?;
        // A parent often removes a child that is gone, and each search for a misspelling would read all keys.
        if !access::is_parent() {
            self.cx.refuse_twins_in(&command, at).await?;
        }
        let (answer, revision) = if only_new {
            self.cx.propose_new_key(command, at).await?
        } else {
            self.cx.propose_one(command, at).await?
        };
        encode_credential_set(&answer, revision)
    }

    pub(super) async fn propose_child_key(
        &self,
        request: Request<v1::SetChildKeyRequest>,
    ) -> Result<v1::FindCredentialResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let parent_secret_hash = self.cx.admit_parent(at).await?;
        let set = self.cx.replica().read(|book| {
            let published = book.plan().ok_or_else(|| failures::not_found("plan"))?;
            let set = decode_child_key(request.get_ref(), parent_secret_hash, &published.plan)?;
            let parent = book.find_credential(&parent_secret_hash, 0).map(|row| &row.id);
            let is_own_name = parent.is_some_and(|parent| is_child_id(set.id.as_str(), parent.as_str()));
            if is_own_name && book.credential(&set.id).is_some_and(|row| row.options.parent.is_none()) {
                return Err(Failure::new(ErrorReason::Conflict, format!("key {} exists already", set.id)));
            }
            Ok(set)
        })?;
        let id = set.id.clone();
        let (answer, revision) = self.cx.propose_one(Command::SetChildKey(Box::new(set)), at).await?;
        encode_credential_set(&answer, revision)?;
        let credential = self
            .cx
            .replica()
            .read(|book| book.credential(&id).map(|row| self.cx.encode_listed_key(book, row)));
        let credential = credential
            .ok_or_else(|| failures::not_found(format!("child {id} any more")).at_revision(revision))?;
        Ok(v1::FindCredentialResponse { revision, credential: Some(credential) })
    }

    pub(super) async fn read_named_credential(
        &self,
        request: Request<v1::GetCredentialRequest>,
    ) -> Result<v1::FindCredentialResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let id: CredentialId = fields::parse_name("id", &request.get_ref().id)?;
        self.cx.wait_for_read_point(request.get_ref().stale, at).await?;
        let (revision, found) =
            self.cx.read_with_permissions(|permissions, book| match book.credential(&id) {
                found if permissions.sees_all() || found.is_some_and(|row| permissions.sees_key(row)) => {
                    Ok((book.revision(), found.map(|row| self.cx.encode_listed_key(book, row))))
                }
                _ => Err(access::foreign_key_failure()),
            })?;
        let credential =
            found.ok_or_else(|| failures::not_found(format!("credential {id}")).at_revision(revision))?;
        Ok(v1::FindCredentialResponse { revision, credential: Some(credential) })
    }

    pub(super) async fn read_credentials(
        &self,
        request: Request<v1::ListCredentialsRequest>,
    ) -> Result<v1::ListCredentialsResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::ListCredentialsRequest { stale, page } = request.into_inner();
        let after = pages::parse_after::<CredentialId>(page.as_ref())?;
        self.cx.wait_for_read_point(stale, at).await?;
        let (revision, listed) = match access::tenant() {
            None => self.cx.replica().read(|book| {
                let credentials =
                    book.credentials_after(after.as_ref()).map(|row| self.cx.encode_listed_key(book, row));
                (book.revision(), self.cx.fill_page(page.as_ref(), credentials, |entry| entry.id.clone()))
            }),
            Some(_) => {
                let (revision, found) = self
                    .cx
                    .collect_visible(after, page.as_ref(), |permissions, book, after, found| {
                        let rows: Vec<_> = book.credentials_after(after).take(CREDENTIALS_PER_LOOK).collect();
                        found.extend(
                            rows.iter()
                                .filter(|row| permissions.sees_key(row))
                                .map(|row| self.cx.encode_listed_key(book, row)),
                        );
                        rows.last().map(|row| row.id.clone())
                    })
                    .await;
                (revision, self.cx.fill_page(page.as_ref(), found.into_iter(), |entry| entry.id.clone()))
            }
        };
        let (credentials, next) = listed?;
        Ok(v1::ListCredentialsResponse { revision, credentials, next })
    }

    /// Finds a credential by the hash of its secret, for a gateway that authenticates a caller.
    ///
    /// The gateway sends the rules version that it supports. `REGISTRY`, `ACCESS_ROLES` and `KEY_OPTIONS` are such
    /// versions. A key that the gateway is too old to understand is reported as not found.
    pub(super) async fn read_credential(
        &self,
        request: Request<v1::FindCredentialRequest>,
    ) -> Result<v1::FindCredentialResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let hash = decode_secret_hash(request.get_ref())?;
        let supports =
            request.metadata().get(RULES_METADATA).and_then(|value| value.to_str().ok()?.parse().ok());
        let supports = |needed: u32| supports.is_some_and(|version: u32| version >= needed);
        self.cx.wait_for_read_point(request.get_ref().stale, at).await?;
        let now_ms = self.cx.now_ms();
        let (revision, entry) = self.cx.replica().read(|book| {
            let entry = book.find_credential(&hash, now_ms);
            let labels = |row| encode_labels(&labels_of_key(book, row, self.cx.access.spelling));
            (
                book.revision(),
                entry.map(|row| v1::CredentialEntry {
                    labels: labels(row),
                    ..self.cx.encode_key_entry(book, row)
                }),
            )
        });
        // An older gateway ignores the fields `stopped` and `person_frozen`, so a stopped key is returned as an error.
        // Only a frozen person's key is returned normally, and only to a gateway that knows these fields.
        let is_returned_normally =
            |key: &v1::CredentialEntry| key.stopped.is_empty() || (key.person_frozen && supports(REGISTRY));
        if let Some(key) = entry.as_ref().filter(|key| !is_returned_normally(key)) {
            return Err(
                Failure::new(ErrorReason::NotFound, key.stopped.clone()).with_metadata("stopped", true)
            );
        }
        let entry = self.cx.first_admin(&hash).or(entry);
        let entry = entry.map(|entry| v1::CredentialEntry {
            user: self.cx.access.spelling.text(entry.user.clone()),
            ..entry
        });

        // A gateway of an earlier release would treat every holder without a tenant as an operator.
        let entry = entry.filter(|entry| entry.role == 0 || supports(ACCESS_ROLES));
        // An older gateway would also let a forward-only key reserve, and would ignore the labels and the users of a
        // key.
        let entry = entry.filter(|entry| {
            let has_options = entry.forward_only || entry.names_users || !entry.labels.is_empty();
            !has_options || supports(KEY_OPTIONS)
        });
        // It would also count a child's requests apart from its parent's.
        let entry = entry.filter(|entry| entry.parent.is_none() || supports(CHILD_KEYS));
        let credential = entry.ok_or_else(|| match self.cx.expired_at_ms(&hash) {
            // The reason must be `NotFound`, because older gateways refuse their caller for no other reason.
            Some(end_ms) => {
                Failure::new(ErrorReason::NotFound, "the credential with that secret has expired")
                    .with_metadata("expired_at_ms", end_ms)
            }
            None => failures::not_found("credential with that secret"),
        })?;
        Ok(v1::FindCredentialResponse { revision, credential: Some(credential) })
    }
}
