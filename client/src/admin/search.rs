//! Searches the ledger for tenants, keys, balances and freezes. A caller finds only what its access rights allow it to
//! see.

use holdfast_proto::v1::{self, methods};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;

impl Client {
    /// A page of the tenants that have a record, labels, a key or an account.
    pub async fn search_tenants(
        &self,
        mut request: v1::SearchTenantsRequest,
    ) -> Result<v1::SearchTenantsResponse, CallError> {
        request.stale |= self.options.stale;
        self.unary(Kind::Read, request, methods::SEARCH_TENANTS).await
    }

    /// A page of the credentials, without their secrets.
    pub async fn search_keys(
        &self,
        mut request: v1::SearchKeysRequest,
    ) -> Result<v1::ListCredentialsResponse, CallError> {
        request.stale |= self.options.stale;
        self.unary(Kind::Read, request, methods::SEARCH_KEYS).await
    }

    /// The balances of totals that are nearest to their limit, or that are the largest.
    pub async fn search_balances(
        &self,
        mut request: v1::SearchBalancesRequest,
    ) -> Result<v1::SearchBalancesResponse, CallError> {
        request.stale |= self.options.stale;
        self.unary(Kind::Read, request, methods::SEARCH_BALANCES).await
    }

    /// The shared rates, the quotas of providers, and each other balance for which requests wait.
    pub async fn search_rates(
        &self,
        request: v1::SearchRatesRequest,
    ) -> Result<v1::SearchRatesResponse, CallError> {
        self.unary(Kind::Read, request, methods::SEARCH_RATES).await
    }

    /// A page of the active freezes.
    pub async fn search_freezes(
        &self,
        mut request: v1::SearchFreezesRequest,
    ) -> Result<v1::SearchFreezesResponse, CallError> {
        request.stale |= self.options.stale;
        self.unary(Kind::Read, request, methods::SEARCH_FREEZES).await
    }

    /// All freezes of all tenants, or of one.
    pub async fn list_freezes(&self, tenant: Option<&str>) -> Result<Vec<v1::FreezeInForce>, CallError> {
        let mut freezes = Vec::new();
        let mut next = Some(String::new());
        while let Some(after) = next {
            let page = Some(v1::Page { after, ..Default::default() });
            let request = v1::SearchFreezesRequest { tenant: tenant.map(str::to_owned), page, stale: false };
            let page = self.search_freezes(request).await?;
            freezes.extend(page.freezes);
            next = Some(page.next).filter(|next| !next.is_empty());
        }
        Ok(freezes)
    }

    /// The names of these subjects that are new, and differ from another name only in case, spaces or invisible
    /// characters.
    pub async fn search_twins(&self, subjects: Vec<v1::TwinSubject>) -> Result<Vec<v1::Twin>, CallError> {
        let request = v1::SearchTwinsRequest { subjects };
        Ok(self.unary(Kind::Read, request, methods::SEARCH_TWINS).await?.twins)
    }

    /// The active plan's name for tokens, such as `credits`. Every credential may ask.
    pub async fn unit_name(&self) -> Result<Option<String>, CallError> {
        let request = v1::UnitNameRequest { stale: self.options.stale };
        Ok(self.unary(Kind::Read, request, methods::SEARCH_UNIT_NAME).await?.unit_name)
    }

    /// The last audit of the asked member since its start. Choose the member with [`Client::at`].
    pub async fn last_audit(&self) -> Result<Option<v1::LastAudit>, CallError> {
        Ok(self.unary(Kind::Read, v1::LastAuditRequest {}, methods::SEARCH_LAST_AUDIT).await?.audit)
    }
}
