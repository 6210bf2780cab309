//! Reads YAML documents into plans and tenant records. `docs/reference/plan.md` describes the format, key by key.
//!
//! Reading continues after a problem, and its work grows only with the length of the document. `reader` bounds the text and
//! collects problems with their lines, and each topic has its own file.

use crate::plan::{Plan, PlanError, TenantRecord};
use crate::unit::Unit;

mod document;
mod gateway;
mod limits;
mod matching;
mod prices;
mod reader;
mod records;
mod routes;
mod rules;
mod scalars;
mod suggest;

use reader::{Place, Problems, read_tree};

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
        let plan = document::read_plan(&Place::root(&root), &mut problems, exists);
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
}

impl TenantRecord {
    /// Reads the document of one tenant's record for use under a plan. It returns all problems at once, in the order of the
    /// lines.
    pub fn parse(document: &str, plan: &Plan) -> Result<TenantRecord, Vec<PlanError>> {
        let root = read_tree(document).map_err(|error| vec![error])?;
        let mut problems = Problems::default();
        let known = records::Declarations::of_plan(plan);
        let record = records::read_record_document(&Place::root(&root), &mut problems, &known);
        if problems.is_empty() { Ok(record) } else { Err(problems.into_errors()) }
    }
}
