//! The bounds of a queue.

/// Largest queue of a scheduler. A waiting request takes less than a kilobyte.
pub const TURNS_WAITING_MAX: usize = 65_536;

/// Limits the advantage of priority. A request of priority p is due after 1 / (p + 1) of its normal time, but never after less
/// than 1 / `PRIORITY_LEAD_MAX` of it. Priority 1 gives a half, 2 a third, 7 and more an eighth. Also, a tenant's oldest request
/// gets at least one of this many consecutive starts of that tenant.
pub const PRIORITY_LEAD_MAX: u32 = 8;

/// Tenants without any request that a scheduler remembers because they have had more than their share. Past this number, it
/// forgets the one with the smallest excess.
pub const TENANTS_AHEAD_MAX: usize = 4_096;

const _: () = assert!(PRIORITY_LEAD_MAX >= 1);
