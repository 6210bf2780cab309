//! `holdfast clock`: after the clocks of the cluster members have jumped, an operator confirms that they are right. The
//! ledger's own time then follows them.

use holdfast_proto::v1;

use crate::calls;
use crate::failure::Outcome;
use crate::output::document;
use crate::settings::Settings;
use crate::show::{format_rough_duration, instant};

/// Commands on the members' clocks.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Confirm that the nodes' clocks are right, so that the ledger's time follows them. This machine's clock must show the same
    Accept,
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    let client = calls::client(settings)?;
    match command {
        Command::Accept => {
            let done = client.accept_clocks().await;
            let v1::AcceptClocksResponse { ledger_ms, clocks_ms, moved_ms, .. } =
                done.map_err(|error| calls::failure("clock accept", error))?;
            let document = document! { ledger_ms, clocks_ms, moved_ms };
            settings.output.show(&document, || text(ledger_ms, clocks_ms, moved_ms))
        }
    }
}

fn text(ledger_ms: u64, clocks_ms: u64, moved_ms: u64) -> String {
    /// Smaller differences come from the time that the call takes.
    const AGREE_MS: u64 = 10_000;
    let now = instant(ledger_ms);
    let behind_ms = ledger_ms.saturating_sub(clocks_ms);
    if behind_ms > AGREE_MS {
        let behind = format_rough_duration(behind_ms);
        return format!(
            "the ledger's time is {now}, {behind} ahead of the nodes' clocks; it never goes back, and runs 10 % slower until they \
             agree\n"
        );
    }
    if moved_ms > AGREE_MS {
        format!("the ledger's time moved ahead by {} and is {now}\n", format_rough_duration(moved_ms))
    } else {
        format!("the ledger's time already follows the nodes' clocks and is {now}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_happened_is_told() {
        let now_ms = 1_796_083_200_000;
        assert!(text(now_ms, now_ms, 28_800_000).contains("moved ahead by 8 h and is 2026-12-01T00:00:00Z"));
        assert!(text(now_ms, now_ms, 3).contains("already follows"));
        assert!(text(now_ms + 28_800_000, now_ms, 0).contains("8 h ahead of the nodes' clocks"));
    }
}
