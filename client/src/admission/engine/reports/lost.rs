//! Records usage that is lost, because it can be neither settled nor reported to the ledger. It writes a log line and
//! increases a metric on which an alert fires. It also searches the usage record, which tells whether usage was booked.

use holdfast_proto::ledger::command::Request;

use super::{Origin, Reports, UsageReport};
use crate::{Amounts, CallError, Client, TenantId, v1};

/// How far the time in an id may be ahead of the ledger's, with a margin.
const ID_AHEAD_MS: u64 = 10_000;

/// Usage that no limit counts, with what is known about it.
#[derive(Default)]
pub(crate) struct LostUsage<'a> {
    pub(crate) used: Amounts,
    /// The id of its reservation or its shard.
    pub(crate) id: Option<String>,
    /// Needed only without `request`.
    pub(crate) tenant: Option<&'a TenantId>,
    pub(crate) request: Option<&'a Request>,
}

impl Reports {
    /// Counts and logs a report that will never be booked.
    pub fn note_lost_report(&self, UsageReport { report, origin, .. }: &UsageReport, why: &str) {
        match origin {
            // The caller got no acknowledgement.
            Origin::Caller => return,
            Origin::Envoy => _ = self.metrics.envoy_lost.inc(),
            Origin::MeasuredOverrun | Origin::CallerOverrun => {}
        }
        let lost = LostUsage { used: report.used(), request: Some(&report.request), ..LostUsage::default() };
        self.note_lost(lost, why);
    }

    pub(crate) fn note_lost(&self, LostUsage { used, id, tenant, request }: LostUsage<'_>, why: &str) {
        self.metrics.reports_lost.inc();
        let tenant = request.map(|request| &request.tenant).or(tenant).map(TenantId::as_str);
        let user = request.and_then(|request| Some(request.user.as_ref()?.as_str()));
        let route = request.map(|request| request.route.as_str());
        let model = request.and_then(|request| Some(request.model.as_ref()?.as_str()));
        let labels = request
            .filter(|request| !request.labels.is_empty())
            .map(|request| request.labels.all().to_string());
        let used: Vec<_> = used.iter().map(|(unit, amount)| format!("{unit}: {amount}")).collect();
        let used = used.join(", ");
        match self.log_throttle.note_problem("lost") {
            Some(reports) => tracing::error!(
                reports,
                why,
                id,
                tenant,
                user,
                route,
                model,
                labels,
                used,
                "usage was not booked; report it with POST /v1/usage"
            ),
            None => {
                tracing::debug!(why, id, tenant, user, route, model, labels, used, "usage was not booked")
            }
        }
    }
}

/// The first row of a tenant that matches the filter, among those that were booked after an id was made.
pub(crate) async fn find_first_row(
    client: &Client,
    tenant: &TenantId,
    id_time_ms: u64,
    filter: v1::UsageFilter,
) -> Result<Option<v1::UsageRow>, CallError> {
    let mut from_ms = id_time_ms.saturating_sub(ID_AHEAD_MS);
    let mut after = None;
    loop {
        let filters = vec![filter.clone()];
        let as_tenant = Some(tenant.to_string());
        let selection = Some(v1::UsageSelection { from_ms, filters, as_tenant, ..Default::default() });
        let request = v1::ListUsageRequest { selection, after, rows_max: 1, ..Default::default() };
        let cause = |error: &CallError| error.failure()?.facts.metadata.get("cause").cloned();
        match client.usage_page(request).await.map_err(CallError::without_access) {
            Ok(page) if page.rows.is_empty() && page.more => after = page.next,
            Ok(page) => return Ok(page.rows.into_iter().next()),
            // The backup had no rows, so only later ones can be read.
            Err(error) if from_ms > 0 && cause(&error).as_deref() == Some(v1::UsageCoverage::RESTORE) => {
                from_ms = 0
            }
            Err(error) => return Err(error),
        }
    }
}
