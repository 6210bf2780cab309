//! The plans of scripts with prices: those of `plans.rs`, with more limits on money, and more by route, model and region. The long
//! log does not have them.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::plans::{self, Scale, rule};

/// The numbers in the names of models. The name of one begins with that of another.
pub const MODELS: [u8; 3] = [1, 0, 10];

/// Id, unit, scope and kind of the further limits.
pub const LIMITS: [(&str, &str, &str, &str); 8] = [
    ("m-all-model-money", "micros", "global+model", "period"),
    ("n-model-money", "micros", "tenant+model", "period"),
    ("o-route-money", "micros", "tenant+route", "bucket"),
    ("p-user-model-money", "micros", "tenant+user+model", "period"),
    ("q-model-slots", "slots", "tenant+model", "concurrency"),
    ("r-place-rate", "tokens", "tenant+route+model+region", "bucket"),
    ("s-chosen-money", "micros", "tenant", "period"),
    ("t-chosen-total", "tokens", "tenant+route", "period"),
];

/// What the *chosen* limits match. `r1` and `r2` are names in requests; the plan's route for them is another.
const MATCHES: [&str; 6] = [
    "model: m1",
    "model: \"m1*\"",
    "model: [m0, m10]",
    "model: \"*\", route: [r0, r2]",
    "route: r1",
    "model: \"m1*\", region: g0",
];

/// A document, by shape and variant as [`plans::document`].
pub fn document(shape: u64, variant: u8, scale: Scale) -> String {
    let mut kinds = ChaCha8Rng::seed_from_u64(!shape);
    let mut amounts = ChaCha8Rng::seed_from_u64(!shape.wrapping_mul(31).wrapping_add(u64::from(variant)));
    let mut limits = String::new();
    for (name, unit, scope, kind) in LIMITS {
        if !kinds.random_bool(0.4) {
            continue;
        }
        let rule = rule(kind, &mut kinds, &mut amounts, scale);
        // Each variant has another match, so holds outlive the match that they were made under.
        let matches = if name.contains("chosen") {
            format!(", match: {{ {} }}", MATCHES[amounts.random_range(0..MATCHES.len())])
        } else {
            String::new()
        };
        // Some variants no longer key a limit by the model.
        let scope = if amounts.random_ratio(1, 10) { scope.trim_end_matches("+model") } else { scope };
        limits += &format!("  {name}: {{ unit: {unit}, scope: {scope}{matches}, {rule} }}\n");
    }
    let maxima =
        ["", " debt_max: { micros: 10 },", " execution_max: { micros: 60 },"][kinds.random_range(0..3)];
    let routes =
        format!("  - {{ name: big, match: {{ route: r2, model: \"m1*\" }} }}\n  - {{ name: other,{maxima}");
    plans::document(shape, variant, scale)
        .replace("debt_max: { ", "debt_max: { micros: 20, ")
        .replace("  - { name: other,", &routes)
        .replace("tiers:", &format!("{limits}tiers:"))
}
