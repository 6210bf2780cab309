//! Reads YAML documents into plans and tenant records. `docs/reference/plan.md` describes the format, key by key.
//!
//! Reading continues after a problem, and its work grows only with the length of the document. `reader` bounds the text and
//! collects problems with their lines, and each topic has its own file.

use crate::ids::LimitId;
use crate::labels::Labels;
use crate::plan::{Limit, Override, Plan, PlanError, TenantRecord};
use crate::unit::Unit;

mod capacity;
mod document;
mod gateway;
mod labels;
mod limits;
mod matching;
mod model_lists;
mod prices;
mod reader;
mod records;
mod routes;
mod rules;
mod scalars;
mod suggest;
mod wording;

use reader::{PlanNode, Problems, read_tree};
pub use suggest::did_you_mean;

/// The schema word of a plan.
pub const PLAN_SCHEMA: &str = "admissionBudget.v1";

/// The schema word of a tenant's record.
pub const RECORD_SCHEMA: &str = "tenantRecord.v1";

/// Whether a time zone exists. The ledger checks only the syntax of zones; a caller with time zone data checks the rest.
type ZoneData<'a> = dyn Fn(&str) -> bool + 'a;

impl Plan {
    /// Reads an `admissionBudget.v1` document. It returns all problems of the document at once, in the order of its lines. Only
    /// an error in the YAML syntax ends the reading.
    pub fn parse(document: &str) -> Result<Plan, Vec<PlanError>> {
        Plan::parse_with_zones(document, &|_| true)
    }

    /// Like [`Plan::parse`], for a caller with time zone data: a zone that does not exist is a problem, too.
    pub fn parse_with_zones(document: &str, exists: &dyn Fn(&str) -> bool) -> Result<Plan, Vec<PlanError>> {
        let root = read_tree(document).map_err(|error| vec![error])?;
        let mut problems = Problems::default();
        let plan = document::read_plan(&PlanNode::root(&root), &mut problems, exists);
        if problems.is_empty() { Ok(plan) } else { Err(problems.into_errors()) }
    }

    /// Parses an amount of a unit as it stands in a plan with this currency: `5_000_000`, or of `micros` also `0.25 CNY`. An error
    /// says what is wrong with the text, without naming it: `is in "USD"; the plan's currency is CNY`.
    pub fn parse_amount(text: &str, unit: Unit, currency: Option<&str>) -> Result<u64, String> {
        scalars::parse_amount(text, unit, currency)
    }

    /// The problems of a tenant's record under this plan, such as an unknown tier or limit, or an override that the limit
    /// cannot have. Their lines are 0, because a record in memory has no lines.
    pub fn check_record(&self, record: &TenantRecord) -> Vec<PlanError> {
        records::check_record(self, record)
    }

    /// What to tell somebody who names a limit that the plan does not have.
    pub fn no_limit(&self, id: &LimitId) -> String {
        let hint = did_you_mean(id.as_str(), self.limits.iter().map(|limit| limit.id.as_str()));
        format!("the active plan has no limit {id}{hint}")
    }
}

impl Limit {
    /// What is wrong if a subject has this amount.
    pub fn check_amount(&self, amount: Override) -> Result<(), String> {
        records::check_override(self, amount)
    }
}

impl TenantRecord {
    /// Reads the document of one tenant's record for use under a plan. It returns all problems at once, in the order of the
    /// lines.
    pub fn parse(document: &str, plan: &Plan) -> Result<TenantRecord, Vec<PlanError>> {
        read_record(document, plan, &["schema", "tier", "anchor", "limits", "users"])
            .map(|(record, _)| record)
    }

    /// As [`TenantRecord::parse`], for a document that may have `labels` too. `None`: it does not have that key.
    pub fn parse_with_labels(
        document: &str,
        plan: &Plan,
    ) -> Result<(TenantRecord, Option<Labels>), Vec<PlanError>> {
        read_record(document, plan, &["schema", "tier", "anchor", "limits", "users", "labels"])
    }
}

fn read_record(
    document: &str,
    plan: &Plan,
    keys: &[&'static str],
) -> Result<(TenantRecord, Option<Labels>), Vec<PlanError>> {
    let root = read_tree(document).map_err(|error| vec![error])?;
    let mut problems = Problems::default();
    let fields = PlanNode::root(&root).fields(&mut problems, keys);
    let record = records::read_record_document(&fields, &mut problems, &records::Declarations::of_plan(plan));
    let labels =
        fields.get("labels").map(|node| labels::read_tenant_labels(node, &mut problems, &plan.labels));
    if problems.is_empty() { Ok((record, labels)) } else { Err(problems.into_errors()) }
}
