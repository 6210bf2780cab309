//! The `Limits` service: sets and lists overrides and the labels of tenants, and explains decisions.
//!
//! The API calls overrides *amounts*. A lead sees only the data of its tenants.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use holdfast_ledger::capacity::ReserveOptions;
use holdfast_ledger::command::Request as LedgerRequest;
use holdfast_ledger::ids::{LimitId, TenantId};
use holdfast_ledger::labels::{Labels, LineageId};
use holdfast_ledger::plan::Audience;
use holdfast_ledger::query::BalanceChange;
use holdfast_ledger::{Book, Command};
use holdfast_proto::convert::answers::encode_published;
use holdfast_proto::convert::commands::decode_other_names;
use holdfast_proto::convert::labels::{decode_labels, decode_sent, encode_labels};
use holdfast_proto::figures::has_all;
use holdfast_proto::v1::preview_change_request::Change;
use holdfast_proto::{Failure, FieldError, v1};
use tonic::{Request, Response, Status};

use super::cursors::{read_subject, write_subject};
use super::people::warning::warn_of_stopped_person;
use super::stops::StopSearch;
use crate::api::{Context, access, deadline, fields, pages};
use crate::limits::{AMOUNTS_PER_LOOK, PAGE_BYTES_MAX};

pub(crate) struct LimitsService {
    pub(crate) cx: Arc<Context>,
}

#[tonic::async_trait]
impl v1::limits_server::Limits for LimitsService {
    async fn set_amount(
        &self,
        request: Request<v1::SetAmountRequest>,
    ) -> Result<Response<v1::PublishResponse>, Status> {
        let command = request.get_ref().try_into().map(Command::SetAmount);
        self.cx.answer(self.propose(&request, command).await)
    }

    async fn list_amounts(
        &self,
        request: Request<v1::ListAmountsRequest>,
    ) -> Result<Response<v1::ListAmountsResponse>, Status> {
        self.cx.answer(self.read_amounts(request).await)
    }

    async fn set_tenant_labels(
        &self,
        request: Request<v1::SetTenantLabelsRequest>,
    ) -> Result<Response<v1::PublishResponse>, Status> {
        let command = request.get_ref().try_into().map(|set| Command::SetTenantLabels(Box::new(set)));
        self.cx.answer(self.propose(&request, command).await)
    }

    async fn list_tenant_labels(
        &self,
        request: Request<v1::ListTenantLabelsRequest>,
    ) -> Result<Response<v1::ListTenantLabelsResponse>, Status> {
        self.cx.answer(self.read_tenant_labels(request).await)
    }

    async fn explain(
        &self,
        request: Request<v1::ExplainRequest>,
    ) -> Result<Response<v1::ExplainResponse>, Status> {
        self.cx.answer(self.read_explanation(request).await)
    }

    async fn preview_change(
        &self,
        request: Request<v1::PreviewChangeRequest>,
    ) -> Result<Response<v1::PreviewChangeResponse>, Status> {
        self.cx.answer(self.read_preview(request).await)
    }
}

impl LimitsService {
    async fn read_preview(
        &self,
        request: Request<v1::PreviewChangeRequest>,
    ) -> Result<v1::PreviewChangeResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::PreviewChangeRequest { subject, change } = request.into_inner();
        let mut subject = LineageId::try_from(&subject.ok_or_else(|| FieldError::missing("subject"))?)?;
        subject.user = self.cx.access.spelling.optional(subject.user);
        let owner = subject.tenant.as_ref().map(|tenant| (tenant, subject.user.as_ref()));
        self.cx.labels_to_read(owner, &subject.labels())?;
        if let Some(tenant) = &subject.tenant {
            self.cx.read_with_permissions(|permissions, _| permissions.check_lead(Some(tenant)))?;
        }
        let change = match change {
            None => None,
            Some(Change::Amount(amount)) => Some(BalanceChange::Amount(amount.try_into()?)),
            Some(Change::Adjustment(what)) => Some(BalanceChange::Adjustment((&what).try_into()?)),
        };
        self.cx.wait_for_read_point(false, at).await?;
        let at_ms = self.cx.now_ms();
        let quota = self.cx.replica().read(|book| book.preview_change(subject, change, at_ms));
        let mut quota = v1::QuotaLine::from(&quota.map_err(|refusal| Failure::from(&refusal))?);
        quota.apply_wording(&self.cx.replica().wording());
        Ok(v1::PreviewChangeResponse { quota: Some(quota), at_ms })
    }

    async fn propose<T: Sync>(
        &self,
        request: &Request<T>,
        command: Result<Command, FieldError>,
    ) -> Result<v1::PublishResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let command = command?;
        self.cx.refuse_twins_in(&command, at).await?;
        let (answer, revision) = self.cx.propose_one(command, at).await?;
        encode_published(&answer, revision)
    }

    async fn read_amounts(
        &self,
        request: Request<v1::ListAmountsRequest>,
    ) -> Result<v1::ListAmountsResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::ListAmountsRequest { filter, page, stale } = request.into_inner();
        let mut filter = filter.unwrap_or_default();
        let page = page.unwrap_or_default();
        filter.user = self.cx.access.spelling.text(filter.user);
        let limit: Option<LimitId> = fields::parse_optional_name(
            "filter.limit",
            Some(filter.limit.as_str()).filter(|id| !id.is_empty()),
        )?;
        let tenant: Option<TenantId> =
            fields::parse_optional_name("filter.tenant", filter.tenant.as_deref())?;
        decode_labels("filter.labels", &filter.labels)?;
        let after = (!page.after.is_empty()).then(|| read_subject(&page.after)).transpose()?;
        self.cx.wait_for_read_point(stale, at).await?;
        if access::tenant().is_some() {
            if let Some(tenant) = &tenant {
                self.cx.read_with_permissions(|permissions, _| permissions.check_lead(Some(tenant)))?;
            }
            let within = limit.as_ref().map(|limit| (limit, tenant.as_ref()));
            return self.read_amounts_of_lead(within, &filter, after, &page).await;
        }

        // Scans a bounded number of rows, and keeps the overrides that match the filter.
        let (revision, scanned) = self.cx.replica().read(|book| {
            let versions =
                book.amounts_after(after.as_ref(), limit.as_ref().map(|limit| (limit, tenant.as_ref())));
            (book.revision(), versions.take(AMOUNTS_PER_LOOK).cloned().collect::<Vec<_>>())
        });
        let wanted = scanned.iter().filter(|version| version.amount.is_some()).map(v1::AmountEntry::from);
        let wanted =
            wanted.filter(|entry| entry.subject.as_ref().is_some_and(|subject| has_all(subject, &filter)));
        let (amounts, is_page_full) =
            pages::take_first_entries(wanted, self.cx.entries_max(page.entries_max), PAGE_BYTES_MAX);
        // After a full page, the list continues behind the page's last entry. Otherwise it continues behind the last
        // scanned row, if the scan stopped at its maximum.
        let last = if is_page_full {
            amounts.last().and_then(|entry| entry.subject.clone())
        } else {
            scanned
                .get(AMOUNTS_PER_LOOK - 1)
                .map(|version| LineageId::clone(&version.subject))
                .as_ref()
                .map(Into::into)
        };
        Ok(v1::ListAmountsResponse {
            revision,
            amounts,
            next: last.as_ref().map(write_subject).unwrap_or_default(),
        })
    }

    async fn read_amounts_of_lead(
        &self,
        within: Option<(&LimitId, Option<&TenantId>)>,
        filter: &v1::LimitSubject,
        after: Option<LineageId>,
        page: &v1::Page,
    ) -> Result<v1::ListAmountsResponse, Failure> {
        let looking = self.cx.collect_visible(after, Some(page), |permissions, book, after, found| {
            let rows: Vec<_> = book.amounts_after(after, within).take(AMOUNTS_PER_LOOK).collect();
            let is_led = |of: &LineageId| {
                of.tenant
                    .as_ref()
                    .map_or_else(|| permissions.leads_group(&of.labels()), |tenant| permissions.leads(tenant))
            };
            let led = rows.iter().filter(|row| row.amount.is_some() && is_led(&row.subject));
            let entries = led.map(|row| v1::AmountEntry::from(*row));
            found.extend(
                entries
                    .filter(|entry| entry.subject.as_ref().is_some_and(|subject| has_all(subject, filter))),
            );
            rows.last().map(|row| LineageId::clone(&row.subject))
        });
        let (revision, found) = looking.await;
        let cursor_of =
            |entry: &v1::AmountEntry| entry.subject.as_ref().map(write_subject).unwrap_or_default();
        let (amounts, next) = self.cx.fill_page(Some(page), found.into_iter(), cursor_of)?;
        Ok(v1::ListAmountsResponse { revision, amounts, next })
    }

    async fn read_tenant_labels(
        &self,
        request: Request<v1::ListTenantLabelsRequest>,
    ) -> Result<v1::ListTenantLabelsResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::ListTenantLabelsRequest { tenant, page, stale } = request.into_inner();
        let tenant: Option<TenantId> = fields::parse_optional_name("tenant", tenant.as_deref())?;
        let page = page.unwrap_or_default();
        let after = pages::parse_after::<TenantId>(Some(&page))?;
        let most = self.cx.entries_max(page.entries_max);
        self.cx.wait_for_read_point(stale, at).await?;
        if let Some(tenant) = &tenant {
            self.cx.read_with_permissions(|permissions, _| permissions.check_lead(Some(tenant)))?;
        }
        let (revision, listed) = self.cx.read_with_permissions(|permissions, book| {
            let tenants = match &tenant {
                Some(tenant) => [tenant].into(),
                None if permissions.sees_all() => list_labelled_tenants(book, after.as_ref(), most + 1),
                None => permissions
                    .led_tenants()
                    .into_iter()
                    .filter(|tenant| Some(*tenant) > after.as_ref())
                    .collect(),
            };
            let entry = |tenant: &TenantId| v1::TenantLabelsEntry {
                tenant: tenant.to_string(),
                labels: encode_labels(&book.labels_of(tenant)),
                set: encode_labels(book.tenant_labels(tenant).map_or(Labels::none(), |row| &row.labels)),
            };
            (
                book.revision(),
                self.cx.fill_page(Some(&page), tenants.into_iter().map(entry), |entry| entry.tenant.clone()),
            )
        });
        let (tenants, next) = listed?;
        Ok(v1::ListTenantLabelsResponse { revision, tenants, next })
    }

    async fn read_explanation(
        &self,
        request: Request<v1::ExplainRequest>,
    ) -> Result<v1::ExplainResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let wire = request.into_inner();
        let described = wire.request.as_ref().ok_or_else(|| FieldError::missing("request"))?;
        let mut described = LedgerRequest::try_from(described).map_err(|error| error.inside("request"))?;
        described.user = self.cx.access.spelling.optional(described.user);
        described.other_names = decode_other_names("other_names", &wire.other_names)?;
        let mut labels = decode_sent(&wire.labels, &wire.credential_labels)?;
        let tenant = &described.tenant;
        let user = described.user.as_ref();
        self.cx.read_with_permissions(|permissions, _| permissions.check_subject(tenant, user))?;
        labels.of_credential = self.cx.labels_to_read(Some((tenant, user)), &labels.of_credential)?;
        described.labels = labels;
        self.cx.wait_for_read_point(wire.stale, at).await?;
        let now_ms = self.cx.now_ms();
        let stops = wire.lines.as_ref().map(|lines| StopSearch {
            request: &described,
            options: ReserveOptions { rate_tokens: wire.rate_tokens, ..ReserveOptions::default() },
            question: lines,
            lines: self.cx.node.lines(),
            waiting: self.cx.node.list_waiting(),
            now_ms,
        });
        self.cx.read_with_permissions(|permissions, book| {
            let revision = book.revision();
            let at_ms = now_ms.max(book.clock_ms());
            let generation = book.generation();
            match book.explain(&described, wire.rate_tokens, now_ms) {
                Ok(mut explanation) => {
                    let stop = stops
                        .map_or(Ok(None), |stops| stops.complete(&mut explanation, permissions, book))?;
                    // A caller sees a limit that tenants share only if it leads their group, or sees all tenants.
                    explanation.limits.retain(|limit| {
                        limit.lineage.tenant.is_some() || permissions.leads_group(&limit.lineage.labels())
                    });
                    // The name of a skipped limit may reveal the other tenants or labels that it applies to.
                    let is_for_all = |id: &LimitId| {
                        let limit = book.plan().and_then(|published| published.plan.limit(id));
                        limit.is_some_and(|limit| limit.audience == Audience::default())
                    };
                    explanation.skipped.retain(|(id, _)| permissions.sees_all() || is_for_all(id));
                    let person_warning =
                        user.and_then(|user| warn_of_stopped_person(permissions, book, tenant, user));
                    let mut answer = v1::ExplainResponse {
                        revision,
                        at_ms,
                        generation,
                        person_warning,
                        stop,
                        ..(&explanation).into()
                    };
                    if let Err(refusal) = &explanation.decision {
                        let mut failure = Failure::from(refusal);
                        failure.apply_wording(book.wording());
                        answer.decision = Some(v1::explain_response::Decision::Refused(failure.into()));
                    }
                    Ok(answer)
                }
                Err(refusal) => Err(Failure::from(&refusal).at_revision(revision)),
            }
        })
    }
}

/// The tenants after `after` that have labels, from the plan or from a command. Returns at least the first `most` of
/// them.
fn list_labelled_tenants<'a>(
    book: &'a Book,
    after: Option<&TenantId>,
    most: usize,
) -> BTreeSet<&'a TenantId> {
    let later = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
    let planned = book
        .plan()
        .into_iter()
        .flat_map(|published| published.plan.tenant_labels.range::<TenantId, _>(later));
    let set = book.tenant_labels_after(after).map(|row| &row.tenant);
    planned.map(|(tenant, _)| tenant).take(most).chain(set.take(most)).collect()
}
