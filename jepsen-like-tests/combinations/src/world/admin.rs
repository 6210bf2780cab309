//! Does the acts of a case, one after the other, and watches when the gateways know of each.

use std::time::Duration;

use holdfast_client::v1;
use hyper::Method;
use serde_json::{Value, json};

use super::World;
use super::clock::{PATIENCE, poll, wait_until};
use super::gateways::find_metric;
use super::ledger::{GATEWAYS, OPERATOR_SECRET};
use crate::case::acts::{Act, Frozen, PlanEdit};
use crate::case::names::Caller;
use crate::case::setup::{Limit, OnUnavailable, Scope};
use crate::history::DoneAct;

// The bounds in "When a change applies" of docs/reference/forwarding.md.
const PLAN_KNOWN_WITHIN: Duration = Duration::from_mins(1);
const KEY_KNOWN_WITHIN: Duration = Duration::from_secs(30);
const FREEZE_KNOWN_WITHIN: Duration = Duration::from_mins(5);

impl World {
    pub(super) async fn wait_for_first_plan(&self) {
        self.wait_for_metric("plan_generation", PLAN_KNOWN_WITHIN, |generation| generation > 0).await;
    }

    pub(super) async fn do_acts(&self, wave: usize) -> Result<(), String> {
        for scheduled in self.case.acts.iter().filter(|act| act.wave == wave) {
            let trigger = self.triggers.wait_for(scheduled.trigger).await.then_some(scheduled.trigger);
            let began_ms = self.clock.now_ms();
            let generation = self.do_act(&scheduled.what).await?;
            let acknowledged_ms = self.clock.now_ms();
            let is_known = self.wait_until_known(&scheduled.what, generation).await?;
            let known_ms = is_known.then(|| self.clock.now_ms());
            self.acts.lock().push(DoneAct {
                act: scheduled.what.clone(),
                trigger,
                began_ms,
                acknowledged_ms,
                known_ms,
            });
        }
        Ok(())
    }

    /// Returns the generation of a new plan.
    async fn do_act(&self, act: &Act) -> Result<Option<u64>, String> {
        let changed = self.setup.lock().after(act);
        if let Some(changed) = changed {
            *self.setup.lock() = changed;
        }
        let setup = self.setup.lock().clone();
        let reason = json!({"reason": "a test"});
        let id = self.clock.make_id().to_string();
        match act {
            Act::Publish(_) => return self.ledger.publish(&setup.write_plan()).await.map(Some),
            Act::RemoveUpstream(_) | Act::AddAlias => self.gateways.reload(&setup, &self.providers).await,
            Act::Freeze(frozen) => self.change_freezes("freezes", frozen).await?,
            Act::Unfreeze(frozen) => self.change_freezes("freezes/lift", frozen).await?,
            Act::RemoveKey(key) => {
                self.administer(Method::DELETE, &format!("keys/{key}"), &Value::Null).await?
            }
            Act::FreezePerson(user) => {
                self.administer(Method::POST, &format!("people/{user}/freeze"), &reason).await?
            }
            Act::RemovePerson(user) => {
                self.administer(Method::POST, &format!("people/{user}/remove"), &reason).await?
            }
            Act::SetAmount { limit, caller, amount } => {
                let body = json!({"subject": describe_subject(limit, caller), "amount": amount});
                self.administer(Method::PUT, "amounts", &body).await?;
            }
            Act::Boost { limit, caller, amount } => {
                let until = (jiff::Timestamp::now() + Duration::from_hours(1)).to_string();
                let subject = describe_subject(limit, caller);
                let body = json!({"id": id, "subject": subject, "boost": amount, "until": until, "reason": "a test"});
                self.administer(Method::POST, "adjustments", &body).await?;
            }
            Act::Refund => {
                let Some(booking) = self.last_reservation.lock().clone() else { return Ok(None) };
                let body = json!({"id": id, "reason": "a test"});
                self.administer(Method::POST, &format!("usage/requests/{booking}/reverse"), &body).await?;
            }
        }
        Ok(None)
    }

    async fn change_freezes(&self, path: &str, frozen: &Frozen) -> Result<(), String> {
        let Frozen { tenant, user, model } = frozen;
        for route in self.case.setup.list_routes() {
            let mut body =
                json!({"tenant": tenant, "user": user, "model": model, "route": route, "reason": "a test"});
            let answer = self.fetch_decision(Method::POST, path, &body).await?;
            // A new price can change the listed name of a frozen model. The admin then lifts what the warning names.
            let has_new_price =
                self.acts.lock().iter().any(|done| matches!(done.act, Act::Publish(PlanEdit::AddPrice(..))));
            let warning = answer["warning"].as_str().filter(|_| has_new_price && model.is_some());
            if let Some((_, quoted)) = warning.and_then(|warning| warning.split_once("still have a freeze")) {
                for name in quoted.split('"').skip(1).step_by(2) {
                    body["model"] = name.into();
                    self.administer(Method::POST, path, &body).await?;
                }
            }
        }
        Ok(())
    }

    async fn administer(&self, method: Method, path: &str, body: &Value) -> Result<(), String> {
        self.fetch_decision(method, path, body).await.map(drop)
    }

    /// Calls the admin API at each gateway in turn, until one gets the ledger's decision.
    async fn fetch_decision(&self, method: Method, path: &str, body: &Value) -> Result<Value, String> {
        let path = format!("/api/admin/{path}");
        let mut gateway = 0;
        let mut last_failure = String::new();
        let decided = poll(PATIENCE, async || {
            gateway = (gateway + 1) % GATEWAYS;
            let response = self.gateways.call(gateway, OPERATOR_SECRET, method.clone(), &path, body).await?;
            last_failure.clone_from(&response.text);
            (response.status < 500).then_some(response)
        })
        .await;
        let response = decided.ok_or_else(|| format!("{method} {path} got no decision: {last_failure}"))?;
        // An earlier try may have removed the key, and a request may not be booked yet when it is refunded.
        let may_be_missing = method == Method::DELETE || path.ends_with("/reverse");
        if response.status < 300 || (response.status == 404 && may_be_missing) {
            return Ok(serde_json::from_str(&response.text).unwrap_or_default());
        }
        Err(format!("{method} {path} got {}: {}", response.status, response.text))
    }

    /// False if a gateway does not know of the act in time.
    async fn wait_until_known(&self, act: &Act, generation: Option<u64>) -> Result<bool, String> {
        Ok(match act {
            Act::Publish(_) => {
                self.wait_for_metric("plan_generation", PLAN_KNOWN_WITHIN, |known| Some(known) >= generation)
                    .await
            }
            Act::Freeze(_) | Act::Unfreeze(_) => self.wait_for_freezes().await?,
            Act::RemoveKey(key) => self.wait_until_denied(|caller| caller.key == *key).await,
            Act::FreezePerson(user) | Act::RemovePerson(user) => {
                self.wait_until_denied(|caller| caller.user == *user).await && self.wait_for_freezes().await?
            }
            Act::SetAmount { .. }
            | Act::Boost { .. }
            | Act::Refund
            | Act::RemoveUpstream(_)
            | Act::AddAlias => true,
        })
    }

    async fn wait_for_freezes(&self) -> Result<bool, String> {
        let search = async || self.ledger.client.search_freezes(v1::SearchFreezesRequest::default()).await;
        let count = self.ledger.repeat("list the freezes", search).await?.freezes.len() as u64;
        let setup = self.setup.lock().clone();
        if setup.routes.on_unavailable != OnUnavailable::Closed || setup.routes.degrade.is_some() {
            return Ok(self.wait_for_metric("freezes", FREEZE_KNOWN_WITHIN, |known| known == count).await);
        }
        // Now only aliases make a gateway read the freezes, and a `Limiter` has none.
        if setup.upstreams.iter().all(|upstream| upstream.aliases.is_empty()) {
            return Ok(true);
        }
        Ok(wait_until(FREEZE_KNOWN_WITHIN, async || {
            self.have_gateways("freezes", &|known| known == count).await
        })
        .await)
    }

    /// Sends an empty body, which no gateway admits, until it is denied for its key.
    async fn wait_until_denied(&self, is_stopped: impl Fn(&Caller) -> bool) -> bool {
        let mut is_known = true;
        for caller in Caller::list().into_iter().filter(is_stopped) {
            for gateway in 0..GATEWAYS {
                let secret = caller.secret();
                is_known &= wait_until(KEY_KNOWN_WITHIN, async || {
                    let sending =
                        self.gateways.call(gateway, &secret, Method::POST, "/v1/responses", &Value::Null);
                    sending.await.is_some_and(|response| matches!(response.status, 401 | 403))
                })
                .await;
            }
        }
        is_known
    }

    async fn wait_for_metric(&self, name: &str, patience: Duration, is_right: impl Fn(u64) -> bool) -> bool {
        wait_until(patience, async || self.have_all(name, &is_right).await).await
    }

    /// Whether a metric is right at both gateways and in the `Limiter`.
    pub(super) async fn have_all(&self, name: &str, is_right: &impl Fn(u64) -> bool) -> bool {
        let of_limiter = self.limiter.as_ref().map(|limiter| find_metric(&limiter.metrics(), name));
        of_limiter.is_none_or(|value| value.is_some_and(is_right)) && self.have_gateways(name, is_right).await
    }

    /// Whether a metric is right at both gateways.
    pub(super) async fn have_gateways(&self, name: &str, is_right: &impl Fn(u64) -> bool) -> bool {
        for gateway in 0..GATEWAYS {
            let page = self.gateways.get(gateway, "/metrics").await;
            if !page.and_then(|page| find_metric(&page.text, name)).is_some_and(is_right) {
                return false;
            }
        }
        true
    }
}

fn describe_subject(limit: &Limit, caller: &Caller) -> Value {
    let mut subject = json!({"limit": limit.id});
    if limit.scope != Scope::Global {
        subject["tenant"] = caller.tenant.as_str().into();
    }
    match limit.scope {
        Scope::User => subject["user"] = caller.user.as_str().into(),
        Scope::Key => subject["labels"] = json!({"key": caller.key}),
        Scope::Global | Scope::Tenant | Scope::Model => {}
    }
    subject
}
