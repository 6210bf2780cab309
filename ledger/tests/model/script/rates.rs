//! Scripts in which a gateway makes all reservations, most of them with `rate_tokens`.

use holdfast_ledger::Unit;
use holdfast_ledger::capacity::ReserveOptions;
use holdfast_ledger::command::{Command, Sender};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::Act;
use crate::plans::{Scale, rule};

/// Adds rates on two levels to a plan, and a bucket that is too slow to be a rate.
pub fn add_to(document: &str, shape: u64, variant: u8, scale: Scale) -> String {
    let mut kinds = ChaCha8Rng::seed_from_u64(shape.rotate_left(11));
    let mut amounts = ChaCha8Rng::seed_from_u64(shape.rotate_left(13).wrapping_add(u64::from(variant)));
    let mut limits = String::new();
    for (name, scope) in [("z-all-flow", "global"), ("z-user-flow", "tenant+user")] {
        let rule = rule("bucket", &mut kinds, &mut amounts, scale);
        limits += &format!("  {name}: {{ unit: tokens, scope: {scope}, {rule} }}\n");
    }
    limits += "  z-user-slow: { unit: tokens, scope: tenant+user, bucket: { amount: 600, per: 61s } }\n";
    document.replace("tiers:", &format!("{limits}tiers:"))
}

/// The command as a gateway sends it. The numbers follow from the step, so that other steps can be left out.
pub fn send_as_gateway(command: Command, act: &Act) -> Command {
    match (command, act) {
        (Command::Reserve(mut reserve), Act::Reserve { id, .. }) => {
            let number = u64::from(id.number);
            let rate_tokens = match number % 8 {
                0 => None,
                1 => Some(u64::MAX),
                _ => Some(number * 7 % 15),
            };
            reserve.options = ReserveOptions { rate_tokens, ..reserve.options().clone() }.into_shared();
            Command::Reserve(reserve).sent_by(Some(&Sender::Gateway))
        }
        (Command::Settle(mut settle), Act::Settle { id, actual, .. }) => {
            let number = u64::from(id.number) * 11 + actual.get(Unit::Tokens).unwrap_or(0) % 13;
            settle.rate_tokens = (!number.is_multiple_of(3)).then_some(number % 40);
            Command::Settle(settle)
        }
        (command, _) => command,
    }
}
