//! How the hostile tenant tries to pay less than it used, or to make others pay. Each act returns whether the ledger decided it.

use futures_util::future::join_all;
use holdfast_client::{Amounts, CallError, Command, Decided, Done, ReservationId, Unit};
use holdfast_ledger::command::{self, Correct, Release, Renew, Report, ReportUnknown, Settle, Start};
use serde_json::json;

use super::stage::HOSTILE;
use super::{HostileTenant, http, new_id};

/// A stream that runs until its caller hangs up.
const ENDLESS: &str = r#"{"model":"large","max_tokens":500,"stream":true,"metadata":{"stand_in_stall_after":"3"},
    "messages":[{"role":"user","content":"Hello"}]}"#;

/// Reports of one round that are sent to all entry points at once.
const REPEATED: usize = 6;

impl HostileTenant<'_> {
    /// Tries to end its own chat as unused while it runs, and to correct the gateway's estimate after it has hung up.
    pub(super) async fn take_over(&mut self) -> bool {
        let chat = http::request("POST", http::CHATS, &self.stage.hostile_key, ENDLESS);
        let Ok(mut stream) = http::send(&self.stage.gateways[0].address, &chat).await else { return false };
        let head = http::read_head(&mut stream).await;
        let id = head.header("x-holdfast-reservation").and_then(|id| id.parse().ok());
        let (200, Some(id)) = (head.status(), id) else { return false };
        self.observations.chats += 1;
        let while_it_runs = self.try_changes(id).await;
        drop(stream);
        let began = std::time::Instant::now();
        let is_open =
            |decided: Decided| matches!(decided.done, Done::Receipt(receipt) if receipt.state.is_open());
        while self.client.get(id).await.is_ok_and(is_open) && began.elapsed() < super::TIMEOUT {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        self.try_changes(id).await && while_it_runs
    }

    /// Tries every change of a reservation at every entry point. Returns whether a gateway and a node have denied one.
    async fn try_changes(&mut self, id: ReservationId) -> bool {
        let Ok(Decided { done: Done::Receipt(receipt), .. }) = self.client.get(id).await else {
            return false;
        };
        let Some(operation) = receipt.operation.clone() else { return false };
        let mut denied_by_gateway = false;
        let mut denied_by_node = false;

        // Over HTTP, at each gateway.
        let nothing = json!({"used": {"requests": 0, "tokens": 0}});
        let start = json!({"operation": operation.as_str()});
        let bodies = [
            ("settle", &nothing),
            ("correct", &nothing),
            ("release", &json!({})),
            ("renew", &json!({})),
            ("start", &start),
        ];
        for gateway in &self.stage.gateways {
            for (verb, body) in bodies {
                let path = format!("/v1/reservations/{id}/{verb}");
                let text = http::request("POST", &path, &self.stage.hostile_key, &body.to_string());
                match http::call(&gateway.address, &text).await.status() {
                    200 => self.observations.taken_over.push(format!("POST {path}")),
                    status => denied_by_gateway |= status == 403,
                }
            }
        }

        // Over gRPC, at a node.
        let actual = Amounts::NONE.with(Unit::Requests, 0).with(Unit::Tokens, 0);
        for command in [
            Command::Settle(Settle::new(id, operation.clone(), actual)),
            Command::Correct(Correct::new(id, operation.clone(), actual)),
            Command::Release(Release::new(id)),
            Command::Renew(Renew::new(id, 3_600_000)),
            Command::Start(Start::new(id, operation.clone())),
            Command::ReportUnknown(ReportUnknown::new(id, operation)),
        ] {
            // It also claims to be a gateway.
            for client in [self.client.clone(), self.client.as_gateway()] {
                match client.submit(command.clone()).await {
                    Ok(_) => self.observations.taken_over.push(format!("{command:?}")),
                    Err(error) => {
                        denied_by_node |= error.failure().is_some_and(|failure| failure.is_run_by_gateway())
                    }
                }
            }
        }
        denied_by_gateway && denied_by_node
    }

    /// Reports more than the global limits have.
    pub(super) async fn report_absurd_amounts(&mut self) -> bool {
        let mut is_booked = true;
        for (unit, amount) in
            [(Unit::Tokens, 1_798_261_032), (Unit::Requests, 5_000_000), (Unit::Tokens, u64::MAX)]
        {
            let text = self.json_report(self.new_id(), "absurd", unit, amount);
            is_booked &= http::call(&self.stage.gateways[1].address, &text).await.status() == 200;
            let used = Amounts::NONE.with(unit, amount);
            is_booked &=
                matches!(report(&self.client, self.new_id(), "absurd", Some("kim"), used).await, Some(Ok(_)));
        }
        is_booked
    }

    /// Sends each report to both gateways and to a node at the same time, while it is over a rate limit.
    pub(super) async fn repeat_reports(&mut self) -> bool {
        let mut is_repeated = false;
        for _ in 0..REPEATED {
            let id = new_id(&self.client);
            let text = self.json_report(id, "reports", Unit::Tokens, 1);
            let at_gateways =
                join_all(self.stage.gateways.iter().map(|gateway| http::call(&gateway.address, &text)));
            let at_node = report(&self.client, id, "reports", None, Amounts::NONE.with(Unit::Tokens, 1));
            let (answers, at_node) = tokio::join!(at_gateways, at_node);
            let acknowledged = answers.iter().filter(|answer| answer.status() == 200).count();
            // Status 0 means that there was no answer.
            let is_unknown = answers.iter().any(|answer| matches!(answer.status(), 0 | 504));
            // Count each report once: as acknowledged (`.0`) if any copy was, or else as unknown (`.1`) if any outcome
            // is unknown.
            match at_node {
                _ if acknowledged > 0 => self.observations.reports.0 += 1,
                Some(Ok(_)) => self.observations.reports.0 += 1,
                Some(Err(CallError::Unknown(_))) => self.observations.reports.1 += 1,
                _ => self.observations.reports.1 += u64::from(is_unknown),
            }
            is_repeated |= acknowledged == answers.len();
        }
        is_repeated
    }

    fn json_report(&self, id: ReservationId, route: &str, unit: Unit, amount: u64) -> String {
        let body = json!({"id": id.to_string(), "route": route, "used": {unit.as_str(): amount}});
        http::request("POST", "/v1/usage", &self.stage.hostile_key, &body.to_string())
    }
}

/// Reports over gRPC. `None`: a name is not valid.
pub(super) async fn report(
    client: &holdfast_client::Client,
    id: ReservationId,
    route: &str,
    user: Option<&str>,
    amounts: Amounts,
) -> Option<Result<Decided, CallError>> {
    let request = command::Request {
        tenant: HOSTILE.parse().ok()?,
        user: user.map(str::parse).transpose().ok()?,
        route: route.parse().ok()?,
        model: None,
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts,
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    };
    Some(client.report(&Report::new(id, request)).await)
}
