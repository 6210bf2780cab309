//! Tells the reader of a usage report whether the usage record covers the whole requested time. Rows can be missing,
//! for example after retention has removed them or a backup was restored.

use schemars::JsonSchema;
use serde::Serialize;

use crate::json::{Instant, instant};
use crate::v1;

/// The part of the requested time range that the usage record covers
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Coverage {
    /// Null: from the beginning of all usage
    from: Option<Instant>,
    until: Instant,
    /// Why `from` is later than requested: `beginning`, `retention` or `restore`
    cause: Option<String>,
    /// At most so many rows are missing, in gaps that an admin has accepted
    rows_in_gaps: u64,
    /// Before this time, daily sums replace rows that a full record has removed
    #[serde(skip_serializing_if = "Option::is_none")]
    daily_sums_until: Option<Instant>,
}

impl From<&v1::UsageCoverage> for Coverage {
    fn from(wire: &v1::UsageCoverage) -> Coverage {
        let cause = Some(wire.cause.clone()).filter(|cause| !cause.is_empty());
        Coverage {
            from: (wire.from_ms > 0).then_some(Instant(wire.from_ms)),
            until: Instant(wire.until_ms),
            cause,
            rows_in_gaps: wire.rows_in_gaps,
            daily_sums_until: (wire.daily_sums_until_ms > 0).then_some(Instant(wire.daily_sums_until_ms)),
        }
    }
}

impl v1::UsageCoverage {
    /// A value of `cause`: the record began with an upgrade.
    pub const BEGINNING: &str = "beginning";
    /// A value of `cause`: retention has removed the earlier rows.
    pub const RETENTION: &str = "retention";
    /// A value of `cause`: a restored backup lacked the earlier rows.
    pub const RESTORE: &str = "restore";

    /// What is missing and why, for people. `None`: nothing.
    pub fn warning(&self) -> Option<String> {
        let rows = self.rows_in_gaps;
        let gaps =
            (rows > 0).then(|| format!("up to {rows} rows are missing, in gaps that an admin has accepted"));
        self.describe_late_beginning().into_iter().chain(gaps).reduce(|one, other| format!("{one}; {other}"))
    }

    fn describe_late_beginning(&self) -> Option<String> {
        let why = match self.cause.as_str() {
            "" => return None,
            Self::BEGINNING => "the cluster kept no record before its upgrade",
            Self::RETENTION => "retention has removed the earlier rows",
            Self::RESTORE => "the cluster was restored from a backup without the earlier rows",
            other => other,
        };
        Some(format!("the record begins at {}, because {why}", instant(self.from_ms)))
    }
}

impl v1::UsageReport {
    /// As [`v1::UsageCoverage::warning`].
    pub fn warning(&self) -> Option<String> {
        self.coverage.as_ref()?.warning()
    }

    /// Says for which time it has used daily sums instead of rows. `None`: for none.
    pub fn describe_daily_sums(&self) -> Option<String> {
        let until_ms = Some(self.coverage.as_ref()?.daily_sums_until_ms).filter(|until_ms| *until_ms > 0)?;
        Some(format!(
            "the usage record was full, and has removed the rows before {}; the report uses their daily sums",
            instant(until_ms)
        ))
    }
}
