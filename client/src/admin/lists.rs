//! Lists that can be larger than a message. The member answers them page by page.
//!
//! The calls with `_page` return one page. Its `next` says where the next page begins, and is empty on the last one. The other
//! calls join all pages. If an entry changes between two pages, the result may have it or not; every other entry is there once. The
//! revision and the generation are those of the first page.

use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::figures::compare_lines;
use holdfast_proto::ledger::ReservationId;
use holdfast_proto::v1::{self, methods};

use crate::Labels;
use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;

impl Client {
    /// Returns a handle whose pages have at most so many entries. The member also has a maximum of its own; 0: that maximum.
    #[must_use]
    pub fn with_page_size(&self, entries_max: u32) -> Client {
        let mut client = self.clone();
        client.options.page_entries_max = entries_max;
        client
    }

    pub(super) fn make_page_request(&self, after: &str) -> Option<v1::Page> {
        Some(v1::Page { after: after.to_owned(), entries_max: self.options.page_entries_max })
    }

    /// All tenants that have a record. Each page may take as long as the client's deadline.
    pub async fn tenants(&self) -> Result<v1::ListTenantsResponse, CallError> {
        read_all_pages(|after| async move { self.tenants_page(&after).await }).await
    }

    /// A page of the tenants that have a record, by id. `after`: `next` of the page before; empty: the first page.
    pub async fn tenants_page(&self, after: &str) -> Result<v1::ListTenantsResponse, CallError> {
        let request =
            v1::ListTenantsRequest { stale: self.options.stale, page: self.make_page_request(after) };
        self.unary(Kind::Read, request, methods::PLANS_LIST_TENANTS).await
    }

    /// All credentials, without their secrets or hashes.
    pub async fn credentials(&self) -> Result<v1::ListCredentialsResponse, CallError> {
        read_all_pages(|after| async move { self.credentials_page(&after).await }).await
    }

    /// A page of the credentials, by id. `after`: `next` of the page before; empty: the first page.
    pub async fn credentials_page(&self, after: &str) -> Result<v1::ListCredentialsResponse, CallError> {
        let request =
            v1::ListCredentialsRequest { stale: self.options.stale, page: self.make_page_request(after) };
        self.unary(Kind::Read, request, methods::PLANS_LIST_CREDENTIALS).await
    }

    /// The webhook of a tenant, or of all tenants.
    pub async fn webhooks(&self, tenant: Option<&str>) -> Result<v1::ListWebhooksResponse, CallError> {
        read_all_pages(|after| async move { self.webhooks_page(tenant, &after).await }).await
    }

    /// A page of the webhooks, by tenant. `after`: `next` of the page before; empty: the first page.
    pub async fn webhooks_page(
        &self,
        tenant: Option<&str>,
        after: &str,
    ) -> Result<v1::ListWebhooksResponse, CallError> {
        let tenant = tenant.map(str::to_owned);
        let request = v1::ListWebhooksRequest {
            tenant,
            stale: self.options.stale,
            page: self.make_page_request(after),
        };
        self.unary(Kind::Read, request, methods::PLANS_LIST_WEBHOOKS).await
    }

    /// What a tenant, and one of its users if one is named, used in accounting epochs that have ended. Answered without the
    /// quorum if the request or the client ([`Client::with_stale_reads`]) says so.
    pub async fn statements(
        &self,
        request: v1::ListStatementsRequest,
        labels: &Labels,
    ) -> Result<v1::ListStatementsResponse, CallError> {
        let request = &request;
        read_all_pages(|after| async move { self.statements_page(request.clone(), labels, &after).await })
            .await
    }

    /// A page of [`Client::statements`]. `after`: `next` of the page before; empty: the first page.
    pub async fn statements_page(
        &self,
        mut request: v1::ListStatementsRequest,
        labels: &Labels,
        after: &str,
    ) -> Result<v1::ListStatementsResponse, CallError> {
        request.stale |= self.options.stale;
        let paged = v1::ListStatementsPageRequest {
            list: Some(request),
            page: self.make_page_request(after),
            labels: encode_labels(labels),
            global: false,
        };
        self.unary(Kind::Read, paged, methods::QUOTAS_LIST_STATEMENTS_PAGE).await
    }

    /// As [`Client::statements`], for the limits of the global level and of groups. `tenant` and `user` of the request must be empty.
    pub async fn statements_global(
        &self,
        mut request: v1::ListStatementsRequest,
        labels: &Labels,
    ) -> Result<v1::ListStatementsResponse, CallError> {
        request.stale |= self.options.stale;
        let fetch_page = |after: String| {
            let paged = v1::ListStatementsPageRequest {
                list: Some(request.clone()),
                page: self.make_page_request(&after),
                labels: encode_labels(labels),
                global: true,
            };
            self.unary(Kind::Read, paged, methods::QUOTAS_LIST_STATEMENTS_PAGE)
        };
        read_all_pages(fetch_page).await
    }

    /// A page of [`Client::quota`]. `after`: `next` of the page before; empty: the first page. It has all limits that are not
    /// keyed by route, model or region.
    pub async fn quota_page(
        &self,
        tenant: &str,
        user: Option<&str>,
        labels: &Labels,
        after: &str,
    ) -> Result<v1::GetQuotaResponse, CallError> {
        let request = v1::GetQuotaRequest {
            page: self.make_page_request(after),
            ..self.quota_request(tenant, user, labels)
        };
        self.unary(Kind::Read, request, methods::QUOTAS_GET_QUOTA).await
    }

    /// A page of the limits of any subject. The request chooses between the real balances and those of the dry run.
    pub async fn quota_part(
        &self,
        mut request: v1::GetQuotaRequest,
    ) -> Result<v1::GetQuotaResponse, CallError> {
        request.stale |= self.options.stale;
        self.unary(Kind::Read, request, methods::QUOTAS_GET_QUOTA).await
    }

    /// As [`Client::quota`], without the rows of other routes, models and regions than those of a reservation. `tenant` and
    /// `user` must be those of the reservation.
    pub async fn quota_of_reservation(
        &self,
        tenant: &str,
        user: Option<&str>,
        id: ReservationId,
    ) -> Result<v1::GetQuotaResponse, CallError> {
        let request = v1::GetQuotaRequest {
            reservation: Some(id.to_string()),
            ..self.quota_request(tenant, user, &Labels::NONE)
        };
        self.unary(Kind::Read, request, methods::QUOTAS_GET_QUOTA).await
    }

    pub(crate) fn quota_request(
        &self,
        tenant: &str,
        user: Option<&str>,
        labels: &Labels,
    ) -> v1::GetQuotaRequest {
        let tenant = tenant.to_owned();
        let user = user.map(str::to_owned);
        v1::GetQuotaRequest {
            tenant,
            user,
            stale: self.options.stale,
            labels: encode_labels(labels),
            ..Default::default()
        }
    }

    pub(crate) async fn read_whole_quota(
        &self,
        request: v1::GetQuotaRequest,
    ) -> Result<v1::GetQuotaResponse, CallError> {
        let fetch_page = |after: String| {
            let request = v1::GetQuotaRequest { page: self.make_page_request(&after), ..request.clone() };
            self.unary(Kind::Read, request, methods::QUOTAS_GET_QUOTA)
        };
        let mut all: v1::GetQuotaResponse = read_all_pages(fetch_page).await?;
        // Each page is sorted only within itself.
        all.lines.sort_by(compare_lines);
        all.lines.dedup_by(|one, other| compare_lines(one, other).is_eq());
        Ok(all)
    }

    /// The public keys that verify certificates of shards, and the registered gateways. See [`ShardKeys`](crate::ShardKeys).
    pub async fn shard_keys(&self) -> Result<v1::ListShardKeysResponse, CallError> {
        read_all_pages(|after| async move { self.shard_keys_page(&after).await }).await
    }

    /// The keys, and a page of the registered gateways, by name. `after`: `next` of the page before; empty: the first page.
    pub async fn shard_keys_page(&self, after: &str) -> Result<v1::ListShardKeysResponse, CallError> {
        let request =
            v1::ListShardKeysRequest { stale: self.options.stale, page: self.make_page_request(after) };
        self.unary(Kind::Read, request, methods::EMERGENCY_LIST_SHARD_KEYS).await
    }
}

/// An answer with a page of a list.
trait PagedResponse {
    /// Where the next page begins; empty: there is none.
    fn next(&self) -> &str;

    /// Adds the next page.
    fn join(&mut self, later: Self);
}

/// Implements `PagedResponse` for answers with a list in the field `$entries`. With `max $field`, the joined answer gets the
/// largest value of that field from all pages.
macro_rules! paged {
    ($($answer:ident: $entries:ident $(, max $field:ident)?;)*) => {
        $(impl PagedResponse for v1::$answer {
            fn next(&self) -> &str {
                &self.next
            }

            fn join(&mut self, later: Self) {
                self.$entries.extend(later.$entries);
                self.next = later.next;
                $(self.$field = self.$field.max(later.$field);)?
            }
        })*
    };
}
paged!(
    ListTenantsResponse: tenants;
    ListCredentialsResponse: credentials;
    ListWebhooksResponse: webhooks;
    ListStatementsResponse: statements, max complete_from_ms;
    ListShardKeysResponse: gateways;
    GetQuotaResponse: lines;
);

/// Asks for one page after the other, and joins them.
async fn read_all_pages<A, F>(fetch_page: impl Fn(String) -> F) -> Result<A, CallError>
where
    A: PagedResponse,
    F: Future<Output = Result<A, CallError>>,
{
    let mut all = fetch_page(String::new()).await?;
    while !all.next().is_empty() {
        let next_page = fetch_page(all.next().to_owned()).await?;
        all.join(next_page);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenants(names: &[&str], next: &str, generation: u64) -> v1::ListTenantsResponse {
        let entry = |tenant: &&str| v1::TenantEntry { tenant: (*tenant).to_owned(), record: None };
        let tenants = names.iter().map(entry).collect();
        v1::ListTenantsResponse { revision: 7, generation, tenants, next: next.to_owned() }
    }

    #[test]
    fn pages_are_joined() {
        let mut all = tenants(&["acme", "beta"], "beta", 3);
        all.join(tenants(&["gamma"], "gamma", 4));
        assert_eq!(all, tenants(&["acme", "beta", "gamma"], "gamma", 3));
        all.join(tenants(&[], "", 5));
        assert_eq!(all, tenants(&["acme", "beta", "gamma"], "", 3));
    }

    #[test]
    fn joined_statements_keep_their_order_and_say_from_when_they_are_complete() {
        let statement = |limit: &str, model: Option<&str>, epoch_start_ms| {
            let model = model.map(str::to_owned);
            let subject = v1::LimitSubject { limit: limit.to_owned(), model, ..Default::default() };
            v1::EpochStatement { subject: Some(subject), epoch_start_ms, ..Default::default() }
        };
        let list = [
            statement("day", None, 1),
            statement("day", None, 10),
            statement("day", Some("large"), 2),
            statement("month", None, 1),
        ];
        let answer = |statements: &[v1::EpochStatement], complete_from_ms| v1::ListStatementsResponse {
            statements: statements.to_vec(),
            complete_from_ms,
            ..Default::default()
        };
        let mut all = answer(&list[..2], 0);
        all.join(answer(&list[2..3], 5));
        all.join(answer(&list[3..], 4));
        assert_eq!(all, answer(&list, 5));
    }
}
