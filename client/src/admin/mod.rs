//! Reads and operators' calls. Reads are linearizable unless the handle was made with [`Client::with_stale_reads`]. The answers
//! are messages of the wire format.
//!
//! The `Kind` of a call decides whether the client may repeat it after a failure.

pub(crate) mod backup;
mod clocks;
pub(crate) mod closing;
mod emergency;
pub(crate) mod events;
pub(crate) mod key_use;
pub(crate) mod keys;
mod limits;
mod lists;
mod members;
mod people;
mod registry;
mod search;
mod tenants;
mod upgrades;
pub(crate) mod usage;
pub(crate) mod webhooks;

use futures_util::FutureExt;
use futures_util::future::join_all;
use holdfast_proto::convert::answers::{Decided, Done};
use holdfast_proto::json::Audited;
use holdfast_proto::ledger::answer::Receipt;
use holdfast_proto::ledger::command::{
    Freeze, RemoveCredential, ResolveUnknown, SetCredential, SetWebhook, Unfreeze,
};
use holdfast_proto::ledger::credential::SecretHash;
use holdfast_proto::ledger::plan::TenantRecord;
use holdfast_proto::ledger::{Adjust, ReservationId};
use holdfast_proto::v1::quotas_client::QuotasClient;
use holdfast_proto::v1::{self, methods};
use holdfast_proto::{ErrorReason, Failure, FieldError};
use tonic::Streaming;

use crate::Command;
use crate::Labels;
use crate::client::Client;
use crate::core::Kind;
use crate::error::{CallError, Unknown};
use crate::limits::LARGE_PLAN_BYTES;
use crate::transport::unary::{Answer, bounded};

impl Client {
    /// Returns the reservation with an id.
    ///
    /// # Errors
    /// *Rejected* with NOT_FOUND if the ledger does not know the id.
    pub async fn get(&self, id: ReservationId) -> Result<Decided, CallError> {
        let request = v1::GetReservationRequest { id: id.to_string(), stale: self.options.stale };
        let answer = self.unary(Kind::Read, request, methods::LEDGER_GET_RESERVATION).await?;
        let receipt = answer.receipt.ok_or_else(|| FieldError::missing("receipt"));
        match receipt.and_then(Receipt::try_from) {
            Ok(receipt) => {
                let done = Done::Receipt(Box::new(receipt));
                Ok(Decided { revision: answer.revision, digest: None, done, quota: Vec::new() })
            }
            // This client cannot read the answer. A read has no effect, so the outcome is not unknown.
            Err(error) => {
                Err(CallError::Unavailable(Failure::new(ErrorReason::Unsupported, error.to_string())))
            }
        }
    }

    /// The limits of a tenant, and of one of its users if `user` is set, with what is used and left. Joins all
    /// [pages](Client::quota_page).
    pub async fn quota(&self, tenant: &str, user: Option<&str>) -> Result<v1::GetQuotaResponse, CallError> {
        self.quota_with(tenant, user, &Labels::NONE).await
    }

    /// As [`Client::quota`], for the subject with these labels.
    pub async fn quota_with(
        &self,
        tenant: &str,
        user: Option<&str>,
        labels: &Labels,
    ) -> Result<v1::GetQuotaResponse, CallError> {
        self.read_whole_quota(self.quota_request(tenant, user, labels)).await
    }

    /// As [`Client::quota_with`], for the shadow lane: the dry run, in which limits count requests but refuse none. Limits
    /// without any booking there are left out.
    pub async fn quota_in_shadow(
        &self,
        tenant: &str,
        user: Option<&str>,
        labels: &Labels,
    ) -> Result<v1::GetQuotaResponse, CallError> {
        self.read_whole_quota(v1::GetQuotaRequest {
            shadow: true,
            ..self.quota_request(tenant, user, labels)
        })
        .await
    }

    pub(crate) async fn watch_events(
        &self,
        request: v1::WatchEventsRequest,
    ) -> Result<Streaming<v1::WatchEventsResponse>, CallError> {
        self.open(&|channel, metadata| {
            let request = metadata.map(|()| request.clone());
            let mut client = bounded!(QuotasClient, channel);
            async move {
                client.watch_events(request).await.map(|stream| -> Answer { Box::new(stream.into_inner()) })
            }
            .boxed()
        })
        .await
    }

    /// Publishes a plan document. `force` publishes the plan even if it removes limits that have holds or debt.
    ///
    /// The client does not repeat a publish that may have been done. If the outcome is *unknown*, read the active plan.
    pub async fn publish_plan(
        &self,
        document: &str,
        expected_generation: Option<u64>,
        force: bool,
        actor: &str,
    ) -> Result<v1::PublishResponse, CallError> {
        let request = v1::PublishRequest {
            expected_generation,
            document: document.to_owned(),
            actor: actor.to_owned(),
            force,
        };
        self.unary(Kind::Once, request, methods::PLANS_PUBLISH).await
    }

    /// The active plan, or the plan of a generation.
    pub async fn plan(&self, generation: Option<u64>) -> Result<v1::GetPlanResponse, CallError> {
        let request = v1::GetPlanRequest { generation, stale: self.options.stale };
        self.unary(Kind::Read, request, methods::PLANS_GET).await
    }

    /// All plans that the ledger keeps, newest first.
    pub async fn plans(&self) -> Result<v1::ListPlansResponse, CallError> {
        let request = v1::ListPlansRequest { stale: self.options.stale };
        self.unary(Kind::Read, request, methods::PLANS_LIST).await
    }

    /// The differences between two plans.
    pub async fn diff_plans(
        &self,
        from: v1::PlanRef,
        to: v1::PlanRef,
    ) -> Result<v1::DiffPlansResponse, CallError> {
        let is_large = |side: &v1::PlanRef| match &side.plan {
            Some(v1::plan_ref::Plan::Document(document)) => document.len() >= LARGE_PLAN_BYTES,
            _ => false,
        };
        let client = if is_large(&from) || is_large(&to) {
            // A quick read finds a member that answers. That member then gets all the remaining time.
            let began = tokio::time::Instant::now();
            self.plans().await?;
            self.with_patience(self.options.deadline.saturating_sub(began.elapsed()))
        } else {
            self.clone()
        };
        let request = v1::DiffPlansRequest { from: Some(from), to: Some(to), stale: self.options.stale };
        client.unary(Kind::Read, request, methods::PLANS_DIFF).await
    }

    /// Publishes the content of an earlier generation again.
    ///
    /// The client does not repeat a roll-back that may have been done. If the outcome is *unknown*, read the active plan.
    pub async fn roll_back_plan(
        &self,
        to: u64,
        expected_generation: Option<u64>,
        actor: &str,
    ) -> Result<v1::PublishResponse, CallError> {
        let request = v1::RollbackRequest { generation: to, expected_generation, actor: actor.to_owned() };
        self.unary(Kind::Once, request, methods::PLANS_ROLLBACK).await
    }

    /// How the active plan is rolled out, and how far generations that were rolled back have drained.
    pub async fn plan_status(&self) -> Result<v1::PlanStatusResponse, CallError> {
        let request = v1::PlanStatusRequest { stale: self.options.stale };
        self.unary(Kind::Read, request, methods::PLANS_STATUS).await
    }

    /// Sets or removes the webhook of a tenant. Repeating the call changes nothing.
    pub async fn set_webhook(&self, set: &SetWebhook) -> Result<v1::SetWebhookResponse, CallError> {
        let request = v1::SetWebhookRequest::from(set);
        self.unary(Kind::Once, request, methods::PLANS_SET_WEBHOOK).await
    }

    /// Makes an event that only the platform's webhook gets.
    pub async fn test_webhook(&self) -> Result<v1::TestWebhookResponse, CallError> {
        self.unary(Kind::Once, v1::TestWebhookRequest {}, methods::PLANS_TEST_WEBHOOK).await
    }

    /// Sets a credential, or gives it another secret. Only the hash of the secret is sent
    /// ([`SecretHash::of`](holdfast_proto::ledger::credential::SecretHash::of)). Repeating the call changes nothing.
    pub async fn set_credential(&self, set: &SetCredential) -> Result<v1::SetCredentialResponse, CallError> {
        let request = v1::SetCredentialRequest::from(set);
        self.unary(Kind::Once, request, methods::PLANS_SET_CREDENTIAL).await
    }

    /// Removes a credential. Its secret no longer works.
    pub async fn remove_credential(
        &self,
        remove: &RemoveCredential,
    ) -> Result<v1::SetCredentialResponse, CallError> {
        let request = v1::RemoveCredentialRequest::from(remove);
        self.unary(Kind::Once, request, methods::PLANS_REMOVE_CREDENTIAL).await
    }

    /// Returns the credential that a secret belongs to. Only the hash of the secret is sent.
    ///
    /// # Errors
    /// *Rejected* with NOT_FOUND if no credential has this secret, or the credential was removed. If it has expired, the fact
    /// `expired_at_ms` says when.
    pub async fn find_credential(&self, secret: &str) -> Result<v1::CredentialEntry, CallError> {
        let secret_hash = SecretHash::of(secret).0.to_vec().into();
        let request = v1::FindCredentialRequest { secret_hash, stale: self.options.stale };
        let found = self.unary(Kind::Read, request, methods::PLANS_FIND_CREDENTIAL).await?;
        found.credential.ok_or_else(|| FieldError::missing("credential").into())
    }

    /// Replaces the whole record of a tenant, or removes it. The client does not repeat a call that may have been done.
    pub async fn set_tenant(
        &self,
        tenant: &str,
        record: Option<&TenantRecord>,
        expected_generation: Option<u64>,
        actor: &str,
    ) -> Result<v1::PublishResponse, CallError> {
        let request = v1::SetTenantRequest {
            tenant: tenant.to_owned(),
            record: record.map(v1::TenantRecord::from),
            expected_generation,
            actor: actor.to_owned(),
        };
        self.unary(Kind::Once, request, methods::PLANS_SET_TENANT).await
    }

    /// The record of a tenant as it is now. With a `generation`, returns the last record that a command set up to that
    /// generation. 0 means the active generation.
    pub async fn tenant(
        &self,
        tenant: &str,
        generation: Option<u64>,
    ) -> Result<v1::GetTenantResponse, CallError> {
        let tenant = tenant.to_owned();
        let request = v1::GetTenantRequest { tenant, stale: self.options.stale, generation };
        self.unary(Kind::Read, request, methods::PLANS_GET_TENANT).await
    }

    /// Checks that the figures of every account add up in the asked member's copy of the ledger.
    pub async fn audit(&self) -> Result<v1::AuditResponse, CallError> {
        let request = v1::AuditRequest { stale: self.options.stale };
        self.unary(Kind::Read, request, methods::OPERATIONS_AUDIT).await
    }

    /// Asks each of these members for an audit of its own state, so that differences between replicas show. `describe` makes the
    /// text of an error from the name of the call and the error.
    ///
    /// The handle's deadline does not count, since the time grows with the book. A member that stops answering pings ends its call.
    pub async fn audit_members(
        &self,
        members: Vec<v1::Member>,
        describe: fn(&str, CallError) -> String,
    ) -> Vec<Audited> {
        let audits = members.into_iter().map(|member| async move {
            let client = self.at(&member.client_address).with_stale_reads().with_one_attempt();
            let answer = client.with_patience(crate::limits::AUDIT_TIME_MAX).audit().await;
            let answer = answer.map_err(|error| describe(&format!("audit of node {}", member.id), error));
            Audited { node_id: member.id, client: member.client_address, answer }
        });
        join_all(audits).await
    }

    /// A page of the reservations in state USAGE_UNKNOWN, oldest first. `after` is the position of the last entry of the page
    /// before.
    pub async fn unknowns(
        &self,
        tenant: Option<&str>,
        after: Option<v1::UnknownPlace>,
    ) -> Result<v1::ListUnknownResponse, CallError> {
        let tenant = tenant.map(ToOwned::to_owned);
        let request = v1::ListUnknownRequest {
            tenant,
            after,
            entries_max: self.options.page_entries_max,
            stale: self.options.stale,
        };
        self.unary(Kind::Read, request, methods::OPERATIONS_LIST_UNKNOWN).await
    }

    /// A page of the open reservations, in no useful order. `after`: `next` of the page before; empty: the first page. A page may
    /// be empty and still have a next one.
    pub async fn open_reservations_page(
        &self,
        tenant: Option<&str>,
        after: &str,
    ) -> Result<v1::ListOpenResponse, CallError> {
        let tenant = tenant.map(str::to_owned);
        let page = self.make_page_request(after);
        let request = v1::ListOpenRequest { tenant, page, stale: self.options.stale };
        self.unary(Kind::Read, request, methods::OPERATIONS_LIST_OPEN).await
    }

    /// Ends a reservation in state USAGE_UNKNOWN with the usage that an operator gives. Repeating the call with the same
    /// content gives the same receipt.
    pub async fn resolve_unknown(&self, resolve: &ResolveUnknown) -> Result<Decided, CallError> {
        let request = v1::ResolveUnknownRequest::from(resolve);
        let answer = self.unary(Kind::Repeatable, request, methods::OPERATIONS_RESOLVE_UNKNOWN).await?;
        // The call succeeded, but this client cannot read the answer.
        Decided::try_from(answer).map_err(|error| {
            let command = Some(Command::ResolveUnknown(resolve.clone()));
            CallError::Unknown(Box::new(Unknown { command, attempts: 1, why: error.to_string() }))
        })
    }

    /// Stops admissions for a subject and route. The client does not repeat a call that may have been done.
    pub async fn freeze(&self, freeze: &Freeze) -> Result<v1::FreezeResponse, CallError> {
        let request = v1::FreezeRequest::from(freeze);
        self.unary(Kind::Once, request, methods::OPERATIONS_FREEZE).await
    }

    /// Lifts a freeze. The client does not repeat a call that may have been done.
    pub async fn unfreeze(&self, unfreeze: &Unfreeze) -> Result<v1::UnfreezeResponse, CallError> {
        let request = v1::UnfreezeRequest::from(unfreeze);
        self.unary(Kind::Once, request, methods::OPERATIONS_UNFREEZE).await
    }

    /// Books an adjustment. Repeating the call books nothing twice: the same id gives the same receipt.
    pub async fn adjust(&self, adjust: &Adjust) -> Result<v1::AdjustResponse, CallError> {
        let request = v1::AdjustRequest::from(adjust);
        self.unary(Kind::Repeatable, request, methods::OPERATIONS_ADJUST).await
    }

    /// The status of all members, or only of the asked member. With `only_this`, the client also learns the ledger's time from
    /// the answer, unless the handle is pinned to a single member ([`Client::at`]).
    pub async fn status(&self, only_this: bool) -> Result<v1::StatusResponse, CallError> {
        let request = v1::StatusRequest { only_this };
        let sent_ms = self.local_time_ms();
        let answer = self.unary(Kind::Read, request, methods::MEMBERS_STATUS).await?;
        if only_this && self.pinned().is_none() {
            self.core().clock.heard(answer.ledger_ms, sent_ms, self.local_time_ms());
        }
        Ok(answer)
    }

    /// The members and the leader, as the asked member knows them. Needs no leader.
    pub async fn members(&self) -> Result<v1::ListMembersResponse, CallError> {
        let list = self.unary(Kind::Read, v1::ListMembersRequest {}, methods::MEMBERS_LIST).await?;
        if self.pinned().is_none() {
            self.core().router.learn(list.clone());
        }
        Ok(list)
    }

    /// Hands leadership to a member; 0 means the one with the longest log. The client does not repeat a call that may have been
    /// done.
    pub async fn transfer_leader(&self, to: u64) -> Result<v1::TransferLeaderResponse, CallError> {
        let request = v1::TransferLeaderRequest { to };
        self.unary(Kind::Once, request, methods::MEMBERS_TRANSFER_LEADER).await
    }

    /// Ended reservations, events and statements. If the asked member lacks some of them, the others are asked.
    pub async fn history(
        &self,
        request: v1::ReadHistoryRequest,
    ) -> Result<v1::ReadHistoryResponse, CallError> {
        self.call_member_with_rows(|client| {
            let request = request.clone();
            async move { client.unary(Kind::Read, request, methods::HISTORY_READ).await }
        })
        .await
    }
}
