//! Draws the new requests of a simulated cluster: their tenants, amounts, ids and idempotency keys.

use holdfast_client::core::Life;
use holdfast_ledger::command::{Request, Reserve, Sender};
use holdfast_ledger::labels::SentLabels;
use holdfast_ledger::{Amounts, ReservationId, Unit};

use super::World;
use super::actors::{Actor, Driver, Envelope, of_life};
use super::program::CALL_MS;
use crate::plans::{ROUTES, TENANT_IDS, USER_IDS, named};

/// Idempotency keys. Both tenants use the same ones.
pub const KEYS: [&str; 2] = ["order-1", "order-2"];

/// Tokens of requests. Together they are often more than a limit has.
const TOKENS: [u64; 8] = [250, 400, 100, 600, 50, 300, 1, 900];

impl World<'_> {
    /// Gives a new request to a gateway.
    pub fn arrive(&mut self) {
        self.requests_left -= 1;
        let gateway = self.choices.index(self.routes.len());
        self.report.counts.requests += 1;
        let (reserve, labels) = self.draw_reserve();
        if self.choices.chance(50) {
            self.proxy(gateway, reserve, labels);
        } else {
            self.ask(gateway, reserve, labels);
        }
    }

    /// Gives many small requests to one gateway at once. They have to wait for slots of the gateway, but the limits have enough
    /// capacity.
    pub fn rush(&mut self) {
        self.rushes_left -= 1;
        let gateway = self.choices.index(self.routes.len());
        self.log_step(|| format!("a rush at gateway {gateway}"));
        for _ in 0..6 + self.choices.below(8) {
            self.report.counts.requests += 1;
            let amounts = Amounts::NONE.with(Unit::Tokens, 1);
            let tenant = TENANT_IDS[self.choices.index(TENANT_IDS.len())].clone();
            let route = named(ROUTES[usize::from(self.choices.chance(25))]);
            let minimum = Amounts::NONE;
            let user = None;
            let model = None;
            let region = None;
            let hold_ttl_ms = None;
            let request = Request {
                tenant,
                user,
                route,
                model,
                region,
                other_names: Default::default(),
                labels: Default::default(),
                amounts,
                minimum,
                hold_ttl_ms,
            };
            let id = self.draw_id();
            let request_digest = request.digest();
            let labels = self.draw_labels();
            self.ask(gateway, Reserve { attempt: 0, ..Reserve::new(id, request_digest, request) }, labels);
        }
    }

    /// Starts a request of an application that uses the client directly.
    fn ask(&mut self, gateway: usize, reserve: Reserve, labels: SentLabels) {
        let call_ms = CALL_MS[self.choices.index(2)];
        let sender = Sender::Caller(reserve.request.tenant.clone());
        let (life, step) = Life::begin(reserve, call_ms, self.now_ms);
        let due = of_life(&life, step);
        self.enter_as(Envelope::new(sender, labels), gateway, Driver::Life(Box::new(life)), due);
    }

    /// Usually a new request. A request with an idempotency key often repeats an earlier one with another id, or uses the same
    /// key for another request.
    fn draw_reserve(&mut self) -> (Reserve, SentLabels) {
        let keyed = self.choices.chance(15);
        // 0 takes nothing from earlier requests. 1 reuses an earlier key for a new request. 2 and 3 repeat the key and
        // its request.
        let reuse = if keyed && !self.keyed.is_empty() { self.choices.below(4) } else { 0 };
        let mut request = self.draw_request();
        let mut labels = self.draw_labels();
        let id = self.draw_id();
        let mut key = keyed.then(|| named(KEYS[self.choices.index(KEYS.len())]));
        if reuse > 0 {
            let (earlier, earlier_labels) = self.keyed[self.choices.index(self.keyed.len())].clone();
            key = earlier.key;
            if reuse > 1 {
                request = earlier.request;
                labels = self.draw_labels_again(earlier_labels);
            }
        }
        let request_digest = request.digest();
        let reserve = Reserve { attempt: 0, key, ..Reserve::new(id, request_digest, request) };
        if keyed {
            self.report.counts.keyed += 1;
            self.keyed.push((reserve.clone(), labels.clone()));
        }
        (reserve, labels)
    }

    pub fn draw_request(&mut self) -> Request {
        let choices = &mut *self.choices;
        let tenant = TENANT_IDS[usize::from(choices.chance(25))].clone();
        let user = [Some(0), Some(1), None][choices.index(3)].map(|user: usize| USER_IDS[user].clone());
        let route = named(ROUTES[usize::from(choices.chance(25))]);
        let mut amounts = Amounts::NONE.with(Unit::Tokens, TOKENS[choices.index(TOKENS.len())]);
        if choices.chance(8) {
            amounts = Amounts::NONE;
        }
        if choices.chance(15) {
            amounts.set(Unit::Requests, Some(2));
        }
        if choices.chance(10) {
            amounts.set(Unit::Slots, Some(2));
        }
        let mut minimum = match amounts.get(Unit::Tokens).filter(|_| choices.chance(15)) {
            Some(tokens) => Amounts::NONE.with(Unit::Tokens, tokens.div_ceil(4)),
            None => Amounts::NONE,
        };
        let hold_ttl_ms = choices.chance(15).then_some(2_000);
        let model = self.draw_model().map(named);
        amounts.set(Unit::Micros, self.draw_price(&amounts));
        if !minimum.is_empty() {
            minimum.set(Unit::Micros, amounts.get(Unit::Micros).map(|micros| micros / 4));
        }
        Request {
            tenant,
            user,
            route,
            model,
            region: None,
            other_names: Default::default(),
            labels: Default::default(),
            amounts,
            minimum,
            hold_ttl_ms,
        }
    }

    /// Usually a new id. Sometimes the id of another request, a very old one, or one from the future.
    fn draw_id(&mut self) -> ReservationId {
        let number = self.report.counts.requests as u128;
        let random = number << 64 | u128::from(self.choices.below(1 << 16));
        let fresh = |time_ms| ReservationId::from_parts(time_ms, random);
        match self.choices.below(32) {
            28 => fresh(self.now_ms.saturating_sub(25_000)),
            29 => fresh(self.now_ms + 8_000),
            30 | 31 => {
                let used_ids: Vec<_> = self.actors.iter().filter_map(Actor::requested_id).collect();
                if used_ids.is_empty() {
                    return fresh(self.now_ms);
                }
                let id = used_ids[self.choices.index(used_ids.len())];
                self.shared.push(id);
                id
            }
            _ => fresh(self.now_ms),
        }
    }
}
