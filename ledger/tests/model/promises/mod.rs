//! Checks promises on the model itself.

mod equation;
mod refunds;
mod undoing;
mod windows;
