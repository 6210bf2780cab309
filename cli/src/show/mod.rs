//! Formats the cluster's responses as text. Also builds the JSON documents that only the command line prints.

mod adjustment;
mod dispute;
mod explanation;
mod hidden;
mod money;
mod plan_diff;
mod plan_status;
mod quota;
mod rates;
mod receipt;
mod request;
mod subject;
mod top;
mod traffic;
pub mod unit_name;
mod words;

pub use adjustment::adjustment_text;
pub use dispute::dispute_rows;
pub use explanation::explanation_text;
pub use hidden::hidden_changes_text;
pub use holdfast_proto::json::tenant_command;
pub use money::{Money, format_signed, signed_amount, signed_money};
pub use plan_diff::{changes_text, losses_text};
pub use plan_status::{NO_PLAN_TEXT, plan_status_text};
pub use quota::quota_text;
pub use rates::rates_text;
pub use receipt::{amounts_text, receipt_text, receipt_units};
pub use request::request_text;
pub use subject::{
    join_with_space, labels_text, level_of_limit, limit_text, override_in, override_text, owner_text,
};
pub use top::{top_document, top_text};
pub use traffic::Traffic;
pub use words::{
    argument, escape_controls, escape_json_controls, format_duration, format_rough_duration, instant, name,
    one_line, path_argument, role, shard_state, state, unit, wall_clock_ms,
};
