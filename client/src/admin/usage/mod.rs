//! Who uses how much, and who is refused: top users of a limit, global limits, and what gateways have counted.

mod disputes;
pub(crate) mod record;
mod reports;

use holdfast_proto::convert::labels::encode_labels;
use holdfast_proto::ledger::traffic::TRAFFIC_HOUR_MS;
use holdfast_proto::v1::{self, methods};

use crate::Labels;
use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;

impl Client {
    /// The subjects of a limit that use the most in the running epoch, and the sum over all subjects. `tenant`: only subjects of
    /// this tenant. `most`: the maximum number of subjects, up to 1 000; 0 means 20.
    ///
    /// # Errors
    /// *Rejected* with NOT_FOUND if the plan has no such limit. The message names the limits that it has.
    pub async fn top(
        &self,
        limit: &str,
        tenant: Option<&str>,
        labels: &Labels,
        most: u32,
    ) -> Result<v1::ListTopResponse, CallError> {
        let tenant = tenant.map(ToOwned::to_owned);
        let request = v1::ListTopRequest {
            limit: limit.to_owned(),
            tenant,
            most,
            stale: self.options.stale,
            labels: encode_labels(labels),
        };
        self.unary(Kind::Read, request, methods::USAGE_LIST_TOP).await
    }

    /// The limits of the global level, which all tenants share, with what is used and left.
    pub async fn quota_global(&self, labels: &Labels) -> Result<v1::GetQuotaResponse, CallError> {
        let request = v1::GetQuotaRequest {
            global: true,
            labels: encode_labels(labels),
            stale: self.options.stale,
            ..Default::default()
        };
        self.read_whole_quota(request).await
    }

    /// Adds what a gateway has counted since its last report. Repeating the call counts nothing twice.
    pub async fn report_traffic(&self, report: v1::ReportTrafficRequest) -> Result<(), CallError> {
        self.unary(Kind::Repeatable, report, methods::USAGE_REPORT_TRAFFIC).await.map(drop)
    }

    /// What all gateways have counted in the hours that end after `from_ms`, the newest first. `tenant`: only traffic of this
    /// tenant.
    pub async fn traffic(
        &self,
        from_ms: u64,
        tenant: Option<&str>,
    ) -> Result<v1::ListTrafficResponse, CallError> {
        let ask = |from_ms| {
            let tenant = tenant.map(ToOwned::to_owned);
            let request = v1::ListTrafficRequest { from_ms, tenant, stale: self.options.stale };
            self.call_member_with_rows(move |client| {
                let request = v1::ListTrafficRequest { stale: client.options.stale, ..request.clone() };
                async move { client.unary(Kind::Read, request, methods::USAGE_LIST_TRAFFIC).await }
            })
        };
        let mut answer = ask(from_ms).await?;
        // If not all hours fit in one message, the newer ones are missing.
        while let Some(newest) = answer.hours.first() {
            let end_ms = newest.start_ms.saturating_add(TRAFFIC_HOUR_MS);
            if end_ms > answer.at_ms {
                break;
            }
            let mut later = ask(end_ms).await?;
            if later.hours.is_empty() {
                break;
            }
            later.hours.append(&mut answer.hours);
            answer = later;
        }
        Ok(answer)
    }
}
