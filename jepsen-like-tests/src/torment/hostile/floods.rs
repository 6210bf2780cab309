//! Floods with which the hostile test tenant tries to fill the ledger's memory, for example with reservations or
//! accounts. Each flood sends a bounded number of commands, and returns whether it has reached the tenant's share of
//! the ceiling.

use futures_util::future::join_all;
use holdfast_client::{Amounts, CallError, Client, Request, Unit};
use holdfast_ledger::limits::EVENTS_KEPT_MAX;
use parking_lot::Mutex;

use super::cheats::report;
use super::judge::Act;
use super::stage::{ACCOUNTS, ACCOUNTS_PER_NAME, HOSTILE, OPEN_RESERVATIONS, RESERVATIONS};
use super::{HostileTenant, http, new_id};

/// Calls that a flood has under way.
const AT_ONCE: u64 = 32;

/// The ceiling of estimates.
const ESTIMATES: u64 = RESERVATIONS / 4;

impl HostileTenant<'_> {
    pub(super) async fn hold_reservations(&mut self) -> bool {
        let client = self.client.clone();
        let held = Mutex::new(Vec::new());
        let hold = async |_| {
            let reservation = client.reserve(Request::new(HOSTILE, "open")).await?;
            held.lock().push(reservation);
            Ok(())
        };
        let reached_share = self.flood("open_reservations", OPEN_RESERVATIONS, hold).await;
        self.quiet.wait_until_served().await;
        join_all(held.into_inner().into_iter().map(async |mut held| drop(held.release().await))).await;
        reached_share
    }

    /// Each report puts all accounts of a new user into debt.
    pub(super) async fn make_events(&mut self) -> bool {
        let client = self.client.clone();
        let used = Amounts::NONE.with(Unit::Tokens, 100);
        let overdraw = async |name: String| {
            let reported = report(&client, new_id(&client), "users", Some(&name), used).await;
            reported.map_or(Ok(()), |outcome| outcome.map(drop))
        };
        self.flood("events", EVENTS_KEPT_MAX as u64 / ACCOUNTS_PER_NAME, overdraw).await
    }

    pub(super) async fn open_accounts(&mut self, act: Act) -> bool {
        let client = self.client.clone();
        let request = |name: String| match act {
            Act::Models => Request::new(HOSTILE, "models").model(name),
            _ => Request::new(HOSTILE, "users").user(name),
        };
        self.flood("accounts", ACCOUNTS / ACCOUNTS_PER_NAME, async |name| {
            spend(&client, request(name), false).await
        })
        .await
    }

    /// Fills the ceiling for estimated settlements. This ceiling refuses nothing: beyond its share, a tenant's
    /// estimates are just forgotten as early as other settlements. Shares apply when more than half of a ceiling is
    /// used, so the flood succeeds if the node's metrics show that.
    pub(super) async fn leave_estimates(&mut self) -> bool {
        let client = self.client.clone();
        let estimate = async |_| spend(&client, Request::new(HOSTILE, "estimates"), true).await;
        let past_half = ESTIMATES / 2 + 2 * AT_ONCE;
        let missing = past_half.saturating_sub(self.estimates_kept().await);
        self.flood("estimates", missing, estimate).await;
        self.estimates_kept().await > ESTIMATES / 2
    }

    async fn estimates_kept(&self) -> u64 {
        let Some(node) = self.stage.cluster.all_nodes().next() else { return 0 };
        let page = http::call(&node.http, &http::request("GET", "/metrics", &self.stage.admin_key, "")).await;
        let value = page
            .0
            .lines()
            .find_map(|line| line.strip_prefix("holdfast_ceiling_used{ceiling=\"estimates\"} "));
        value.and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    /// Fills the ceiling that ended reservations share with tombstones.
    pub(super) async fn fill_the_book(&mut self, act: Act) -> bool {
        let client = self.client.clone();
        let leave_a_row = async |_| match act {
            Act::Tombstones => client.release(new_id(&client)).await.map(drop),
            _ => client.reserve(Request::new(HOSTILE, "ended")).await?.release().await.map(drop),
        };
        self.flood("reservations", RESERVATIONS, leave_a_row).await
    }

    /// Calls `one` with new names, until a call fails or `most` are made. Returns whether the share of `ceiling` refused it.
    async fn flood(
        &mut self,
        ceiling: &str,
        most: u64,
        one: impl AsyncFn(String) -> Result<(), CallError>,
    ) -> bool {
        for _ in 0..most.div_ceil(AT_ONCE) {
            let names = self.names..self.names + AT_ONCE;
            self.names = names.end;
            let outcomes = join_all(names.map(|name| one(format!("made-up-{name}")))).await;
            if outcomes.iter().any(Result::is_err) {
                return outcomes
                    .iter()
                    .any(|outcome| outcome.as_ref().is_err_and(|error| is_over_share(error, ceiling)));
            }
        }
        false
    }
}

async fn spend(client: &Client, request: Request, is_estimate: bool) -> Result<(), CallError> {
    let mut reservation = client.reserve(request.tokens(1)).await?;
    reservation.start("own").await?;
    let used = Amounts::NONE.with(Unit::Tokens, 1);
    if is_estimate {
        reservation.settle_estimated(used).await.map(drop)
    } else {
        reservation.settle(used).await.map(drop)
    }
}

/// Whether the error refuses a tenant that has its share of this ceiling.
pub(super) fn is_over_share(error: &CallError, ceiling: &str) -> bool {
    error.failure().is_some_and(|failure| {
        failure.message.contains("share")
            && failure.facts.metadata.get("ceiling").is_some_and(|name| name == ceiling)
    })
}
