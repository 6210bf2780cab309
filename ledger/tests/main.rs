//! Tests of the ledger. They are one program, so that their shared code is optimised once. `Cargo.toml` names the other programs.
#![allow(clippy::unwrap_used)]

mod batches;
mod budget_holds;
mod golden;
mod golden_runner;
mod many_plans_and_limits;
mod names;
mod new_cluster;
mod plan_capacity;
mod plan_format;
mod plan_fuzz;
mod plan_labels;
mod price_form;
mod registry;
mod usage_rows;
