//! Records usage that is lost, because it can be neither settled nor reported to the ledger. It writes a log line and
//! increases a metric on which an alert fires.

use holdfast_proto::ledger::command::Request;

use super::{Origin, Reports, UsageReport};
use crate::{Amounts, SentLabels, TenantId};

/// Usage that no limit counts, with what is known about it.
#[derive(Default)]
pub(crate) struct LostUsage<'a> {
    pub(crate) used: Amounts,
    /// The id of its reservation or its shard.
    pub(crate) id: Option<String>,
    /// Needed only without `request`.
    pub(crate) tenant: Option<&'a TenantId>,
    pub(crate) request: Option<&'a Request>,
    pub(crate) labels: Option<&'a SentLabels>,
}

impl Reports {
    pub(crate) fn note_lost_report(
        &self,
        UsageReport { report, labels, origin, .. }: &UsageReport,
        why: &str,
    ) {
        match origin {
            // The caller got no acknowledgement.
            Origin::Caller => return,
            Origin::Envoy => _ = self.metrics.envoy_lost.inc(),
            Origin::MeasuredOverrun | Origin::CallerOverrun => {}
        }
        let lost = LostUsage {
            used: report.used(),
            request: Some(&report.request),
            labels: Some(labels),
            ..LostUsage::default()
        };
        self.note_lost(lost, why);
    }

    pub(crate) fn note_lost(
        &self,
        LostUsage { used, id, tenant, request, labels }: LostUsage<'_>,
        why: &str,
    ) {
        self.metrics.reports_lost.inc();
        let tenant = request.map(|request| &request.tenant).or(tenant).map(TenantId::as_str);
        let user = request.and_then(|request| Some(request.user.as_ref()?.as_str()));
        let route = request.map(|request| request.route.as_str());
        let model = request.and_then(|request| Some(request.model.as_ref()?.as_str()));
        let labels = labels.filter(|labels| !labels.is_empty()).map(|labels| labels.all().to_string());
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
