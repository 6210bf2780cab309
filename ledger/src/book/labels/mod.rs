//! Keeps the labels of tenants and the label values that have balances. It also finds the changes of a plan that have
//! no effect, because a command has set another value.

mod hidden;
mod tenants;
mod values;

pub use hidden::SetByCommands;
pub(crate) use values::ValueIndex;
