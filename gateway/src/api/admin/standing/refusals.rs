//! Searches the usage record for recent refusals that may still block a subject. The parent module tests only a small
//! chat with a cheap model. That test may pass although the subject's real requests are refused.

use holdfast_client::usage::is;
use holdfast_client::v1;
use holdfast_proto::ledger::ids::{TenantId, UserId};
use holdfast_proto::ledger::labels::KEY;

use crate::api::admin::call::Call;
use crate::api::admin::usage;

/// How far the search goes back, in time and in rows.
const WINDOW_MS: u64 = 3_600_000;
const ROWS_MAX: u32 = 200;

/// The most refusals of one key that are checked against the limits.
const REFUSALS_MAX: usize = 3;

/// The latest answers and refusals of a subject, newest first.
#[derive(Default)]
pub(super) struct RecentRows(Vec<v1::UsageRow>);

/// A refusal by a budget, after which the same model has not answered.
pub(super) struct OpenRefusal<'a> {
    pub(super) row: &'a v1::UsageRow,
    /// Whether another model has answered since.
    pub(super) has_later_answer: bool,
}

impl RecentRows {
    /// Empty if the caller cannot read the usage record now. The small chat alone decides then.
    pub(super) async fn read(call: &Call, tenant: &TenantId, user: Option<&UserId>) -> RecentRows {
        let Ok(_permit) = usage::reader(call).permit() else { return RecentRows::default() };
        let mut filters =
            vec![is("tenant", [tenant.as_str()]), is("kind", ["refusals", "settlement", "estimate"])];
        filters.extend(user.map(|user| is("user", [user.as_str()])));
        let from_ms = call.client.ledger_ms().saturating_sub(WINDOW_MS);
        let request = v1::ListUsageRequest {
            selection: Some(v1::UsageSelection { from_ms, filters, ..Default::default() }),
            newest_first: true,
            rows_max: ROWS_MAX,
            ..Default::default()
        };
        let page = call.client.usage_rows(request, false).next().await;
        RecentRows(page.ok().flatten().map(|page| page.rows).unwrap_or_default())
    }

    /// `key`: only requests with this key count.
    pub(super) fn list_open(&self, key: Option<&str>) -> Vec<OpenRefusal<'_>> {
        let has_key = |row: &&v1::UsageRow| {
            key.is_none_or(|key| row.labels.iter().any(|label| label.name == KEY && label.value == key))
        };
        let mut answered_models = Vec::new();
        let mut open: Vec<OpenRefusal<'_>> = Vec::new();
        for row in self.0.iter().filter(has_key) {
            let is_duplicate =
                open.iter().any(|later| later.row.model == row.model && later.row.limit == row.limit);
            // Rows are newest first, so an answer that was already seen came after this row. A gateway with too many
            // refusals leaves out their models; any later answer cancels such a refusal.
            let was_answered_later =
                answered_models.iter().any(|model| row.model.is_empty() || *model == &row.model);
            if row.refused == 0 {
                answered_models.push(&row.model);
            } else if matches!(row.reason.as_str(), "spent" | "never fits")
                && !is_duplicate
                && !was_answered_later
            {
                open.push(OpenRefusal { row, has_later_answer: !answered_models.is_empty() });
            }
        }
        open.truncate(REFUSALS_MAX);
        open
    }
}
