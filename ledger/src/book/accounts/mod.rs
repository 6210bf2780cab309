//! Lineages with their accounts and statements, and how commands and time change them.

pub(super) mod adjustments;
pub(super) mod debts;
pub(crate) mod lineage;
pub(super) mod names;
pub(super) mod openings;
mod replay;
mod reversals;
pub(super) mod statement_rows;
pub(super) mod statements;
pub(super) mod touch;
pub(super) mod withheld;
