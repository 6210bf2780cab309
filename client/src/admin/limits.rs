//! Operators' calls about single subjects. They override the amount of a limit, set the labels of a tenant, set a key
//! with options, and explain which limits apply to a request.

use holdfast_proto::FieldError;
use holdfast_proto::convert::commands::encode_other_names;
use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::ledger::command::SetKey;
use holdfast_proto::ledger::labels::LineageId;
use holdfast_proto::ledger::labels::{SetAmount, SetTenantLabels};
use holdfast_proto::ledger::query::BalanceChange;
use holdfast_proto::v1::preview_change_request::Change;
use holdfast_proto::v1::{self, methods};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;
use crate::reserve::request::Request;

impl Client {
    /// Sets or removes the amount of a limit for one subject. Repeating the call changes nothing.
    pub async fn set_amount(&self, set: &SetAmount) -> Result<v1::PublishResponse, CallError> {
        self.unary(Kind::Once, set.into(), methods::LIMITS_SET_AMOUNT).await
    }

    /// One balance, as it would be after a change. Changes nothing.
    pub async fn preview_change(
        &self,
        subject: &LineageId,
        change: Option<BalanceChange>,
    ) -> Result<v1::PreviewChangeResponse, CallError> {
        let change = change.map(|change| match change {
            BalanceChange::Amount(amount) => Change::Amount(amount.into()),
            BalanceChange::Adjustment(what) => Change::Adjustment(what.into()),
        });
        let request = v1::PreviewChangeRequest { subject: Some(subject.into()), change };
        self.unary(Kind::Read, request, methods::LIMITS_PREVIEW_CHANGE).await
    }

    /// A page of the amounts that were set for subjects with all values of `filter`. `after`: `next` of the page before; empty: the
    /// first page. A page may be empty and still have a next one.
    pub async fn amounts_page(
        &self,
        filter: &v1::LimitSubject,
        after: &str,
    ) -> Result<v1::ListAmountsResponse, CallError> {
        let request = v1::ListAmountsRequest {
            filter: Some(filter.clone()),
            page: self.make_page_request(after),
            stale: self.options.stale,
        };
        self.unary(Kind::Read, request, methods::LIMITS_LIST_AMOUNTS).await
    }

    /// Sets or removes labels of a tenant, which moves it between groups. Repeating the call changes nothing.
    pub async fn set_tenant_labels(&self, set: &SetTenantLabels) -> Result<v1::PublishResponse, CallError> {
        self.unary(Kind::Once, set.into(), methods::LIMITS_SET_TENANT_LABELS).await
    }

    /// The labels of one tenant, or a page of all tenants that have some. `after`: `next` of the page before; empty: the first page.
    pub async fn tenant_labels_page(
        &self,
        tenant: Option<&str>,
        after: &str,
    ) -> Result<v1::ListTenantLabelsResponse, CallError> {
        let tenant = tenant.map(str::to_owned);
        let request = v1::ListTenantLabelsRequest {
            tenant,
            page: self.make_page_request(after),
            stale: self.options.stale,
        };
        self.unary(Kind::Read, request, methods::LIMITS_LIST_TENANT_LABELS).await
    }

    /// Sets a tenant's key together with its options and its own amounts of limits. Either all of it is set, or
    /// nothing. In contrast, [`Client::set_credential`] leaves the options of a key unchanged.
    pub async fn set_key(&self, set: &SetKey) -> Result<v1::SetCredentialResponse, CallError> {
        self.unary(Kind::Once, set.into(), methods::PLANS_SET_KEY).await
    }

    /// The credential with a name, also if it has expired.
    ///
    /// # Errors
    /// *Rejected* with NOT_FOUND if there is none.
    pub async fn credential(&self, id: &str) -> Result<v1::CredentialEntry, CallError> {
        let request = v1::GetCredentialRequest { id: id.to_owned(), stale: self.options.stale };
        let found = self.unary(Kind::Read, request, methods::PLANS_GET_CREDENTIAL).await?;
        found.credential.ok_or_else(|| FieldError::missing("credential").into())
    }

    /// Every limit that applies to a request, where its amount comes from, what is left, and the decision. Changes nothing.
    pub async fn explain(&self, request: &Request) -> Result<v1::ExplainResponse, CallError> {
        self.explain_with(request, None, None).await
    }

    /// As [`Client::explain`]. With `lines`, it also tells whether the request would stop at a line or a quota.
    /// `rate_tokens`: for gateways, what the rates would hold.
    pub async fn explain_with(
        &self,
        request: &Request,
        lines: Option<v1::ExplainLines>,
        rate_tokens: Option<u64>,
    ) -> Result<v1::ExplainResponse, CallError> {
        let request = request.check()?;
        let request = v1::ExplainRequest {
            request: Some((&request).into()),
            labels: encode_labels(&request.labels.named),
            credential_labels: encode_labels(&request.labels.of_credential),
            other_names: encode_other_names(&request.other_names),
            rate_tokens,
            lines,
            stale: self.options.stale,
        };
        self.unary(Kind::Read, request, methods::LIMITS_EXPLAIN).await
    }
}
