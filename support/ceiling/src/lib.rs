//! Keeps one tenant from using up the resources of a node or a gateway. A tenant's share is a percentage of a ceiling.
//! docs/reference/limits.md lists the ceilings.
//!
//! A tenant is refused if more than half of a [`Ceiling`] is used, and the tenant has its share already. So a tenant that is alone
//! can use half, and the others still find room.

mod count;
mod figures;
pub mod limits;
mod memory;
mod recent;
mod seats;

pub use count::{Ceiling, Full, Permit};
pub use figures::{Ceilings, Figure, encode};
pub use memory::resident_bytes;
pub use recent::Recent;
pub use seats::{Seat, Seats};
