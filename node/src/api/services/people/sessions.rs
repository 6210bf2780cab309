//! Begins and ends the sessions of people who sign in to the console. The node creates a session only for an SSO token
//! that it has verified itself, so a gateway's own credential cannot create one.

use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::ids::{CredentialId, TenantId, UserId};
use holdfast_oidc::{TokenError, key_prefix, session_secret, user_of_session};
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use tonic::Request;

use super::PeopleService;
use crate::limits::{SESSION_LIFE_MS, SESSIONS_PER_PERSON_MAX, SIGN_IN_BURST_MS};

/// The failure for a refused token. It has the fact `token` with the reason, so that the gateway does not think that
/// its own credential was refused.
fn token_failure(error: TokenError) -> Failure {
    let code = match error {
        TokenError::NoKeys => "provider_unreachable",
        TokenError::NoAccess | TokenError::Removed | TokenError::Frozen => "no_access",
        _ => "bad_token",
    };
    Failure::new(ErrorReason::Denied, error.to_string()).with_metadata("token", code)
}

impl PeopleService {
    pub(super) async fn begin_session(
        &self,
        request: Request<v1::SignInRequest>,
    ) -> Result<v1::SignInResponse, Failure> {
        let at = self.wait_for_read_point(&request).await?;
        let no_tokens = || {
            Failure::new(
                ErrorReason::Unsupported,
                "this node takes no tokens: its configuration has no oidc.issuer",
            )
        };
        let verifier = self.cx.access.tokens.as_deref().ok_or_else(no_tokens)?;
        let v1::SignInRequest { token, access_token } = request.get_ref();
        let sign_in = verifier.sign_in(token, access_token).await.map_err(token_failure)?;
        let person = &sign_in.person;
        let access = sign_in.person.check_access();
        let session = session_secret(&person.user, rand::random());
        let now_ms = self.cx.now_ms();
        let edit = |record: &mut v1::PersonRecord| {
            // The record of a person who has lost all access is updated too, so that their keys stop working. An
            // unknown person without access gets no record.
            let before = record.facts.clone();
            if access.is_err() && before.is_none() {
                return Ok(None);
            }
            sign_in.write(record, now_ms, |team| self.has_keys(team, &person.user)).map_err(token_failure)?;
            if access.is_ok() {
                add_session(record, &session, now_ms)?;
            }
            Ok((record.facts != before).then(|| ("CHANGED", person.name.clone())))
        };
        // `false`: this is not an operator's change.
        self.cx.change_person(&person.user, (false, at), edit).await?;
        access.map_err(token_failure)?;
        Ok(v1::SignInResponse { session, life_ms: SESSION_LIFE_MS, name: person.name.to_string() })
    }

    fn has_keys(&self, tenant: &TenantId, user: &UserId) -> bool {
        let prefix = key_prefix(tenant, Some(user));
        let first = CredentialId::new(&prefix).ok();
        self.cx.replica().read(|book| {
            book.credentials_after(first.as_ref())
                .next()
                .is_some_and(|row| row.id.as_str().starts_with(&prefix))
        })
    }

    pub(super) async fn end_session(
        &self,
        request: Request<v1::SignOutRequest>,
    ) -> Result<v1::SignOutResponse, Failure> {
        let at = self.wait_for_read_point(&request).await?;
        let secret = &request.get_ref().session;
        let user = user_of_session(secret)
            .ok_or_else(|| FieldError::new("session", "is not the secret of a session"))?;
        let edit = |record: &mut v1::PersonRecord| {
            record.sessions.retain(|session| *session.hash != SecretHash::of(secret).0);
            Ok(None)
        };
        self.cx.change_person(&user, (false, at), edit).await?;
        Ok(v1::SignOutResponse {})
    }

    /// The person's record with only the requested session. Without such a session, the gateway learns only whether the
    /// person is frozen or removed.
    pub(super) async fn read_for_gateway(
        &self,
        request: Request<v1::FindPersonRequest>,
    ) -> Result<v1::FindPersonResponse, Failure> {
        self.wait_for_read_point(&request).await?;
        let v1::FindPersonRequest { user, session_hash } = request.get_ref();
        let (mut record, _) = self.read_record(&self.parse_user(user)?);
        record.sessions.retain(|session| session.hash == *session_hash);
        if record.sessions.is_empty() {
            record = v1::PersonRecord {
                frozen: record.frozen,
                removed: record.removed,
                stopped_in: record.stopped_in,
                ..Default::default()
            };
        }
        Ok(v1::FindPersonResponse { record: Some(record) })
    }
}

/// Adds a session. If the person has too many, the oldest one ends.
fn add_session(record: &mut v1::PersonRecord, secret: &str, now_ms: u64) -> Result<(), Failure> {
    let ends_at_ms = now_ms + SESSION_LIFE_MS;
    record.sessions.retain(|session| now_ms < session.ends_at_ms);
    if record.sessions.len() >= SESSIONS_PER_PERSON_MAX {
        // Refuses if even the oldest session has just begun. Each sign-in writes to the ledger, and one token could
        // cause any number of them.
        if record.sessions[0].ends_at_ms + SIGN_IN_BURST_MS > ends_at_ms {
            return Err(Failure::new(
                ErrorReason::Denied,
                "this person has signed in too often; wait some seconds",
            )
            .with_metadata("token", "too_often"));
        }
        record.sessions.remove(0);
    }
    record.sessions.push(v1::PersonSession { hash: SecretHash::of(secret).0.to_vec().into(), ends_at_ms });
    Ok(())
}
