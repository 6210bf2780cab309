//! The `Search` service: finds tenants, keys, balances and freezes among those that the caller may see.
//!
//! A search reads the book in several looks, so that it never holds the book's lock for long.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use holdfast_ledger::credential::{CredentialRow, Holder};
use holdfast_ledger::ids::{CredentialId, LimitId, TenantId, UserId};
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::query::QuerySubject;
use holdfast_ledger::record::Lane;
use holdfast_ledger::{Book, Unit};
use holdfast_proto::convert::labels::{decode_labels, encode_labels};
use holdfast_proto::{Failure, FieldError, v1};
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::usage::{check_limit, check_row_count, wait_for_turn};
use crate::api::access::{self, Permissions};
use crate::api::{Context, deadline, failures, fields, pages};
use crate::limits::{PAGE_BYTES_MAX, TOP_SLOTS_PER_LOOK};
use crate::raft::ReadError;

/// Rows that a search reads under one lock.
pub(super) const LOOK: usize = TOP_SLOTS_PER_LOOK as usize;

/// Longest text to search for, bytes.
const TEXT_BYTES_MAX: usize = 256;

#[derive(Clone)]
pub(crate) struct SearchService {
    cx: Arc<Context>,
    /// One search runs at a time, so that searches take one core at most.
    turns: Arc<Semaphore>,
}

#[tonic::async_trait]
impl v1::search_server::Search for SearchService {
    async fn tenants(
        &self,
        request: Request<v1::SearchTenantsRequest>,
    ) -> Result<Response<v1::SearchTenantsResponse>, Status> {
        self.cx.answer(self.find_tenants(request).await)
    }

    async fn keys(
        &self,
        request: Request<v1::SearchKeysRequest>,
    ) -> Result<Response<v1::ListCredentialsResponse>, Status> {
        self.cx.answer(self.find_keys(request).await)
    }

    async fn balances(
        &self,
        request: Request<v1::SearchBalancesRequest>,
    ) -> Result<Response<v1::SearchBalancesResponse>, Status> {
        self.cx.answer(self.find_balances(request).await)
    }

    async fn rates(
        &self,
        request: Request<v1::SearchRatesRequest>,
    ) -> Result<Response<v1::SearchRatesResponse>, Status> {
        self.cx.answer(self.cx.list_rates(request).await)
    }

    async fn freezes(
        &self,
        request: Request<v1::SearchFreezesRequest>,
    ) -> Result<Response<v1::SearchFreezesResponse>, Status> {
        self.cx.answer(self.find_freezes(request).await)
    }

    async fn twins(
        &self,
        request: Request<v1::SearchTwinsRequest>,
    ) -> Result<Response<v1::SearchTwinsResponse>, Status> {
        self.cx.answer(self.find_twins(request).await)
    }

    async fn unit_name(
        &self,
        request: Request<v1::UnitNameRequest>,
    ) -> Result<Response<v1::UnitNameResponse>, Status> {
        self.cx.answer(self.read_unit_name(request).await)
    }

    async fn last_audit(
        &self,
        _: Request<v1::LastAuditRequest>,
    ) -> Result<Response<v1::LastAuditResponse>, Status> {
        self.cx.answer(Ok(v1::LastAuditResponse { audit: *self.cx.last_audit.borrow() }))
    }
}

/// Reads the book part by part, on a thread that serves no other calls.
pub(super) struct Reader {
    cx: Arc<Context>,
    caller: Option<Arc<access::Caller>>,
    until: Instant,
    /// The time for which balances are computed, ms.
    pub(super) at_ms: u64,
}

impl Reader {
    pub(super) fn read_once<T>(&self, read: impl FnOnce(Permissions<'_>, &Book) -> T) -> Result<T, Failure> {
        if Instant::now() >= self.until {
            return Err(failures::from_read_error(ReadError::TimedOut));
        }
        Ok(self.cx.replica().read(|book| read(Permissions::new(self.caller.as_deref(), book), book)))
    }

    /// Calls `read` for one part after the other. `read` gets the position that its previous call has returned, or
    /// `None` in the first call. It returns `None` after the last part.
    pub(super) fn read_in_parts<P>(
        &self,
        mut read: impl FnMut(Permissions<'_>, &Book, Option<P>) -> Option<P>,
    ) -> Result<(), Failure> {
        let mut position = self.read_once(|permissions, book| read(permissions, book, None))?;
        while position.is_some() {
            position = self.read_once(|permissions, book| read(permissions, book, position))?;
        }
        Ok(())
    }

    /// The tenants that have a record, labels, a key or an account.
    fn known_tenants(&self, text: &SearchText) -> Result<BTreeSet<TenantId>, Failure> {
        let mut known = BTreeSet::new();
        let mut add = |tenant: &TenantId| {
            if !known.contains(tenant) && text.is_in(tenant.as_str()) {
                known.insert(tenant.clone());
            }
        };

        // The tenants that the caller leads, and those that the plan names.
        let plan = self.read_once(|permissions, book| {
            if let Some(person) = permissions.person() {
                for tenant in &person.leads.tenants {
                    add(tenant);
                }
            }
            book.plan().map(|published| Arc::clone(&published.plan))
        })?;
        if let Some(plan) = &plan {
            for tenant in plan.tenants.keys().chain(plan.tenant_labels.keys()) {
                add(tenant);
            }
        }

        // The tenants with a record.
        self.read_in_parts(|_, book, after: Option<TenantId>| {
            book.tenants_after(after.as_ref())
                .take(LOOK)
                .map(|row| &row.tenant)
                .inspect(|tenant| add(tenant))
                .last()
                .cloned()
        })?;

        // The tenants with labels.
        self.read_in_parts(|_, book, after: Option<TenantId>| {
            book.tenant_labels_after(after.as_ref())
                .take(LOOK)
                .map(|row| &row.tenant)
                .inspect(|tenant| add(tenant))
                .last()
                .cloned()
        })?;

        // The tenants with a key.
        self.read_in_parts(|_, book, after: Option<CredentialId>| {
            let mut last = None;
            for row in book.credentials_after(after.as_ref()).take(LOOK) {
                if let Some(tenant) = row.credential.holder.tenant() {
                    add(tenant);
                }
                last = Some(row);
            }
            last.map(|row| row.id.clone())
        })?;

        // The tenants with an account.
        self.read_in_parts(|_, book, next_index| {
            // Only the tenants are needed, so this filter accepts no balance.
            let note = |key: &LineageId| {
                if let Some(tenant) = &key.tenant {
                    add(tenant);
                }
                false
            };
            book.find_balances((next_index.unwrap_or(0), TOP_SLOTS_PER_LOOK), self.at_ms, note).1
        })?;
        Ok(known)
    }
}

/// A text to search for, in lower case.
pub(super) struct SearchText(String);

impl SearchText {
    pub(super) fn new(text: &str) -> Result<SearchText, FieldError> {
        match text.len() {
            ..=TEXT_BYTES_MAX => Ok(SearchText(text.trim().to_lowercase())),
            bytes => Err(FieldError::new(
                "text",
                format!("is {bytes} bytes long; at most {TEXT_BYTES_MAX} are allowed"),
            )),
        }
    }

    pub(super) fn is_in(&self, name: &str) -> bool {
        self.0.is_empty() || name.to_lowercase().contains(&self.0)
    }
}

impl SearchService {
    pub(crate) fn new(cx: Arc<Context>) -> Self {
        SearchService { cx, turns: Arc::new(Semaphore::new(1)) }
    }

    pub(super) async fn run<T: Send + 'static>(
        &self,
        (stale, until): (bool, Instant),
        search: impl FnOnce(&Reader) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        self.cx.wait_for_read_point(stale, until).await?;
        let turn = wait_for_turn(&self.turns, until)
            .await
            .ok_or_else(|| failures::from_read_error(ReadError::TimedOut))?;
        let at_ms = self.cx.now_ms().max(self.cx.replica().clock_ms());
        let reader = Reader { cx: Arc::clone(&self.cx), caller: access::caller(), until, at_ms };
        let found = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            search(&reader)
        });
        found.await.map_err(|error| failures::node_failed(error.to_string()))?
    }

    async fn find_tenants(
        &self,
        request: Request<v1::SearchTenantsRequest>,
    ) -> Result<v1::SearchTenantsResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::SearchTenantsRequest { text, labels, page, stale } = request.into_inner();
        let text = SearchText::new(&text)?;
        let labels = decode_labels("labels", &labels)?;
        let page = page.unwrap_or_default();
        let after = pages::parse_after::<TenantId>(Some(&page))?;
        let most = self.cx.entries_max(page.entries_max);
        self.run((stale, at), move |reader| {
            let known = Vec::from_iter(reader.known_tenants(&text)?);
            let mut found = BTreeSet::new();
            for part in known.chunks(LOOK) {
                reader.read_once(|permissions, book| {
                    let has_labels =
                        |tenant: &TenantId| labels.is_empty() || book.labels_of(tenant).contains(&labels);
                    found
                        .extend(part.iter().filter(|tenant| permissions.leads(tenant) && has_labels(tenant)));
                })?;
            }
            let later = found.range::<&TenantId, _>((
                after.as_ref().map_or(Bound::Unbounded, Bound::Excluded),
                Bound::Unbounded,
            ));
            let described = later
                .take(most + 1)
                .map(|tenant| reader.read_once(|_, book| describe(book, tenant, reader.at_ms)));
            let described = described.collect::<Result<Vec<_>, _>>()?;
            let (tenants, next) =
                reader.cx.fill_page(Some(&page), described.into_iter(), |one| one.tenant.clone())?;
            Ok(v1::SearchTenantsResponse { at_ms: reader.at_ms, tenants, total: found.len() as u64, next })
        })
        .await
    }

    async fn read_unit_name(
        &self,
        request: Request<v1::UnitNameRequest>,
    ) -> Result<v1::UnitNameResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        self.cx.wait_for_read_point(request.get_ref().stale, at).await?;
        Ok(v1::UnitNameResponse { unit_name: self.cx.replica().wording().unit_name })
    }

    async fn find_twins(
        &self,
        request: Request<v1::SearchTwinsRequest>,
    ) -> Result<v1::SearchTwinsResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let subjects = request.into_inner().subjects;
        Ok(v1::SearchTwinsResponse { twins: self.cx.search_twins(&subjects, at).await? })
    }

    async fn find_keys(
        &self,
        request: Request<v1::SearchKeysRequest>,
    ) -> Result<v1::ListCredentialsResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::SearchKeysRequest { text, tenant, user, page, stale } = request.into_inner();
        let tenant: Option<TenantId> = fields::parse_optional_name("tenant", tenant.as_deref())?;
        let user: Option<UserId> = fields::parse_optional_name("user", user.as_deref())?;
        let text = SearchText::new(&text)?;
        let page = page.unwrap_or_default();
        let page_after = pages::parse_after::<CredentialId>(Some(&page))?;

        let spelling = self.cx.access.spelling;
        let matches_request = move |row: &CredentialRow| {
            let (key_tenant, key_user) = match &row.credential.holder {
                Holder::Tenant { tenant, user } => (Some(tenant), user.as_ref()),
                _ => (None, None),
            };
            let names = [
                Some(row.id.as_str()),
                Some(&row.credential.label),
                Some(row.actor.as_str()),
                key_tenant.map(TenantId::as_str),
                key_user.map(UserId::as_str),
            ];
            (tenant.is_none() || tenant.as_ref() == key_tenant)
                && (user.is_none() || spelling.is_same(user.as_ref(), key_user))
                && names.into_iter().flatten().any(|name| text.is_in(name))
        };

        self.cx.wait_for_read_point(stale, at).await?;
        // Every tenant member may search keys. So this search does not use `run`, where it would block the other
        // searches.
        let looking = self.cx.collect_visible(page_after, Some(&page), |permissions, book, after, found| {
            let rows: Vec<_> = book.credentials_after(after).take(LOOK).collect();
            found.extend(
                rows.iter()
                    .filter(|row| permissions.sees_key(row) && matches_request(row))
                    .map(|row| self.cx.encode_listed_key(book, row)),
            );
            rows.last().map(|row| row.id.clone())
        });
        let (revision, found) = looking.await;
        let (credentials, next) =
            self.cx.fill_page(Some(&page), found.into_iter(), |entry| entry.id.clone())?;
        Ok(v1::ListCredentialsResponse { revision, credentials, next })
    }

    async fn find_balances(
        &self,
        request: Request<v1::SearchBalancesRequest>,
    ) -> Result<v1::SearchBalancesResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::SearchBalancesRequest { filter, largest, most, stale } = request.into_inner();
        let mut filter = filter.unwrap_or_default();
        let most = check_row_count(most)?;
        filter.user = self.cx.access.spelling.text(filter.user);
        let limit: Option<LimitId> = fields::parse_optional_name(
            "filter.limit",
            Some(filter.limit.as_str()).filter(|id| !id.is_empty()),
        )?;
        // A `LineageId` must name a limit, so `wanted` gets a placeholder, which the search ignores.
        let wanted = LineageId::try_from(&v1::LimitSubject { limit: "any".into(), ..filter })
            .map_err(|error| error.inside("filter"))?;
        self.run((stale, at), move |reader| {
            let plan = reader.read_once(|permissions, book| {
                if let Some(tenant) = &wanted.tenant {
                    permissions.check_lead(Some(tenant))?;
                }
                if let Some(limit) = &limit
                    && permissions.sees_all()
                {
                    check_limit(book, limit)?;
                }
                Ok::<_, Failure>(book.plan().map(|published| Arc::clone(&published.plan)))
            })??;

            // Only budgets are searched: the limits that have a calendar.
            let budgets = plan
                .iter()
                .flat_map(|plan| &plan.limits)
                .filter(|plan_limit| plan_limit.shape.calendar().is_some());
            let budget_ids: BTreeSet<_> = budgets
                .map(|plan_limit| &plan_limit.id)
                .filter(|id| limit.as_ref().is_none_or(|limit| limit == *id))
                .collect();

            // Keeps the `most` balances that are fullest or, with `largest`, that have the most usage.
            let mut top = BTreeMap::new();
            let mut subjects = 0;
            reader.read_in_parts(|permissions, book, next_index| {
                let caller_leads = |key: &LineageId| match &key.tenant {
                    Some(tenant) => permissions.leads(tenant),
                    None => permissions.leads_group(&key.labels()),
                };
                let is_wanted = |key: &LineageId| {
                    matches_subject(key, &wanted)
                        && budget_ids.contains(&key.limit)
                        && matches_labels(key, &wanted)
                        && caller_leads(key)
                };
                let (found, next) = book.find_balances(
                    (next_index.unwrap_or(0), TOP_SLOTS_PER_LOOK),
                    reader.at_ms,
                    is_wanted,
                );
                for (key, quota) in found.into_iter().filter(|(_, quota)| quota.used > 0 || quota.held > 0) {
                    subjects += 1;
                    let fullness = if largest { 0 } else { quota.ratio_ppm };
                    let rank = (fullness, quota.used.saturating_add(quota.held));
                    top.insert((Reverse(rank), key.clone()), quota);
                    if top.len() > most {
                        top.pop_last();
                    }
                }
                next
            })?;

            let rows = top.iter().map(|((_, key), quota)| v1::TopLine {
                tenant: key.tenant.as_ref().map(ToString::to_string),
                quota: Some(quota.into()),
            });
            Ok(v1::SearchBalancesResponse {
                at_ms: reader.at_ms,
                lines: pages::take_first_entries(rows, most, PAGE_BYTES_MAX).0,
                subjects,
            })
        })
        .await
    }

    async fn find_freezes(
        &self,
        request: Request<v1::SearchFreezesRequest>,
    ) -> Result<v1::SearchFreezesResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::SearchFreezesRequest { tenant, page, stale } = request.into_inner();
        let only_tenant: Option<TenantId> = fields::parse_optional_name("tenant", tenant.as_deref())?;
        let page = page.unwrap_or_default();
        let page_after = pages::parse_after::<TenantId>(Some(&page))?;
        let most = self.cx.entries_max(page.entries_max);
        self.run((stale, at), move |reader| {
            reader.read_once(|permissions, _| match &only_tenant {
                Some(tenant) => permissions.check_lead(Some(tenant)),
                None => Ok(()),
            })??;
            let mut answer = v1::SearchFreezesResponse::default();
            // Each part is one tenant.
            reader.read_in_parts(|permissions, book, after: Option<TenantId>| {
                let tenant = match (&only_tenant, after.as_ref().or(page_after.as_ref())) {
                    (Some(only_tenant), _) => only_tenant,
                    (None, Some(after)) => book
                        .freezes_from(after)
                        .map(|freeze| &freeze.scope.tenant)
                        .find(|frozen_tenant| *frozen_tenant != after)?,
                    (None, None) => &book.freezes().next()?.scope.tenant,
                };
                if permissions.leads(tenant) {
                    // A full page ends between two tenants.
                    if answer.freezes.len() >= most {
                        answer.next = answer.freezes.last()?.scope.as_ref()?.tenant.clone();
                        return None;
                    }
                    answer.freezes.extend(
                        book.freezes_from(tenant)
                            .take_while(|freeze| freeze.scope.tenant == *tenant)
                            .map(|freeze| v1::FreezeInForce::from(&book.show_freeze(freeze))),
                    );
                }
                only_tenant.is_none().then(|| tenant.clone())
            })?;
            Ok(answer)
        })
        .await
    }
}

/// Whether a balance has the tenant and the user of the filter, as far as the filter names them.
fn matches_subject(key: &LineageId, filter: &LineageId) -> bool {
    (filter.tenant.is_none() || filter.tenant == key.tenant)
        && (filter.user.is_none() || filter.user == key.user)
}

/// Whether a balance has every label of the filter, including the built-in ones.
fn matches_labels(key: &LineageId, filter: &LineageId) -> bool {
    let mut built_in_pairs = filter.built_in().into_iter().zip(key.built_in());
    built_in_pairs.all(|(expected, actual)| expected.is_none() || expected == actual)
        && filter.each_label().all(|label| key.each_label().any(|actual| actual == label))
}

fn describe(book: &Book, tenant: &TenantId, at_ms: u64) -> v1::FoundTenant {
    let tier = book.plan_tier_of(tenant);
    let (quotas, _) =
        book.quota_part_of(QuerySubject::new(Some(tenant), None), Lane::Enforced, at_ms, None, 0);
    let totals = quotas.iter().filter(|quota| quota.epoch_start_ms.is_some());
    // The tenant's main budget: one with an amount comes first, then one in money, then the fullest.
    let main = totals
        .max_by_key(|quota| (quota.limit_amount.is_some(), quota.unit == Unit::Micros, quota.ratio_ppm));
    v1::FoundTenant {
        tenant: tenant.to_string(),
        tier: tier.map(ToString::to_string),
        labels: encode_labels(&book.labels_of(tenant)),
        main: main.map(Into::into),
        closed: book.find_close(tenant).is_some(),
    }
}
