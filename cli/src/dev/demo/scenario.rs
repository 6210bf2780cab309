//! The callers of the demo. Their rates and sizes are chosen so that the sample plan admits, degrades and refuses.
//!
//! They cost little, so that the console's chart shows today beside the days of the demo data.

use std::time::Duration;

/// The limit that one tenant spends, and the amount that the demo gives this tenant.
pub const LADDER_LIMIT: &str = "tenant-tokens-month";
pub const LADDER_TOKENS: u64 = 250_000;

/// One caller of the demo.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The tenant.
    pub tenant: String,
    /// The user within the tenant.
    pub user: &'static str,
    /// Time from one request to the next.
    pub pause: Duration,
    /// Requested tokens of each answer. The gateway may reduce them.
    pub tokens: u64,
}

/// The callers. `ladder` is a tenant whose monthly quota is unused.
pub fn callers(ladder: &str) -> Vec<Caller> {
    let caller = |tenant: &str, user, pause_ms, tokens| Caller {
        tenant: tenant.to_owned(),
        user,
        pause: Duration::from_millis(pause_ms),
        tokens,
    };
    vec![
        // A tenant that stays under its limits: the others do not affect it.
        caller("acme", "ada", 700, 12),
        caller("acme", "ben", 900, 20),
        // One user calls 8 times a second and is limited to 5. The tenant's other user is not affected.
        caller("beta", "zoe", 125, 5),
        caller("beta", "kim", 1_000, 5),
        // 25 answers fill the tenant's month: 80 % after 5 s, 95 % after 6 s. From then on a cheaper model gives shorter
        // answers, so that the rest lasts longer.
        caller(ladder, "max", 250, LADDER_TOKENS / 25 - 50),
    ]
}
