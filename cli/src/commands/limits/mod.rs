//! Commands that set limits and prices, and say how they apply.

pub mod explain;
pub mod import;
pub mod limit;
pub mod plan;
pub mod prices;
pub mod route;
pub mod tenant;
