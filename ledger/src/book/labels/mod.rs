//! Labels in the book: those of tenants, the values that are in use, and what commands hide of a plan.

mod hidden;
mod tenants;
mod values;

pub use hidden::SetByCommands;
pub(crate) use values::ValueIndex;
