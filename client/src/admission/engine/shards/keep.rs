//! The background task that keeps emergency shards ready for an outage. It registers this gateway process with the
//! ledger. Then, in each round, it requests, extends and closes shards.
//!
//! Each registration gets a number, its *boot epoch*. A process is *fenced*, and gets no more shards, once a newer one
//! has registered under its name. A restore from a backup ends all registrations. The process then registers again, and
//! replaces its shards.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{try_join, try_join_all};
use holdfast_proto::certificate::Certificate;
use holdfast_proto::convert::commands::encode_other_names;
use holdfast_proto::ledger::OtherNames;
use holdfast_proto::ledger::ids::ShardId;
use tokio_util::sync::CancellationToken;

use super::share::SharingState;
use super::{Shards, make_shard_plan};
use crate::admission::engine::journal::JournalError;
use crate::admission::engine::limits::{SHARD_TICK_MAX, SHARD_YIELD_PAUSE};
use crate::admission::engine::policy::Policy;
use crate::core::keeper::{Ask, AskAnswer};
use crate::core::wallet::{NamedSubject, ShardState, Terms, Wallet};
use crate::{CallError, ErrorReason, Failure, v1};

/// This gateway process, as the rounds know it.
struct Registration {
    /// A random secret that only the ledger gets.
    secret: String,
    /// Whether a newer gateway process is registered under the same name.
    is_fenced: bool,
    /// Whether there is a sign that the ledger no longer has this registration.
    is_doubtful: bool,
    sharing: SharingState,
}

impl Shards {
    /// Keeps shards ready until `stop` is cancelled, then gives them back.
    pub async fn keep_ready(self: Arc<Self>, stop: CancellationToken) {
        let random: [u8; 32] = rand::random();
        let secret = hex::encode(random);
        let mut registration = Registration {
            secret,
            is_fenced: false,
            is_doubtful: false,
            sharing: SharingState::new(&self.name),
        };
        let tick = Duration::from_millis(self.round_ms).min(SHARD_TICK_MAX);
        let mut due_ms = 0;
        let mut policies = self.policy.clone();
        self.write_closes().await;
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                // A limit is nearly used up, so return its shards before the next round.
                () = self.must_yield.notified() => {
                    if self.breaker.is_reachable() {
                        self.close_yielding(&registration.secret).await;
                    }
                    tokio::time::sleep(SHARD_YIELD_PAUSE).await;
                }
                () = tokio::time::sleep(tick) => {}
            }
            if policies.has_changed().unwrap_or(false) {
                let policy = policies.borrow_and_update().clone();
                if policy.is_some_and(|policy| self.give_up_outdated(&policy)) {
                    due_ms = 0;
                }
            }
            let now_ms = self.clock.now_ms();
            if !self.breaker.is_reachable() {
                // Waits a whole round after an outage, so that a bad connection does not make the gateway close and ask for shards
                // all the time.
                due_ms = now_ms.saturating_add(self.round_ms);
            } else if now_ms >= due_ms {
                due_ms = now_ms.saturating_add(self.round_ms);
                if stop.run_until_cancelled(self.may_close()).await == Some(true) {
                    self.run_round(&mut registration).await;
                }
            }
        }
        self.drop_claims(&mut registration.sharing);
        if self.breaker.is_reachable() {
            self.fence_earlier_start(&mut registration).await;
        }
        self.give_back(&registration.secret).await;
    }

    /// Whether a round may close shards. Probes the ledger first, because in an outage that nobody has noticed yet,
    /// callers are about to need the shards.
    async fn may_close(&self) -> bool {
        let is_unregistered = self.lock_state().wallet.is_none();
        is_unregistered || self.breaker.probe().await
    }

    async fn run_round(&self, registration: &mut Registration) {
        self.fence_earlier_start(registration).await;
        // Shards of earlier starts are closed first, since they take capacity from new ones.
        self.send_closes().await;
        self.check_confirmed_closes().await;
        let Some(policy) = self.policy.borrow().clone() else { return };
        self.close_late_shards(&policy).await;

        // Give the keeper the current plan, and remove what has expired.
        let (is_registered, has_routes) = {
            let now_ms = self.clock.now_ms();
            let mut state = self.lock_state();
            state.slots.forget_expired(now_ms);
            state.refused_subjects.clear();
            let plan = make_shard_plan(self.routes.iter().chain(state.routes()), &policy);
            let has_routes = !plan.routes.is_empty();
            if !has_routes && state.wallet.is_none() {
                return;
            }
            state.keeper.set_plan(plan);
            if let Some(wallet) = state.wallet.as_mut() {
                wallet.expire(now_ms);
            }
            (state.wallet.is_some(), has_routes)
        };

        // A fenced process still closes its shards. Its keeper requests no new shards.
        if !(registration.is_fenced || is_registered || self.register(registration).await) {
            return;
        }
        let should_share = has_routes && !registration.is_fenced;
        if should_share {
            let lacks_own_shard = self.read_other_shards(&mut registration.sharing).await;
            if lacks_own_shard || registration.is_doubtful {
                self.register(registration).await;
            }
        } else {
            self.drop_claims(&mut registration.sharing);
        }

        // The keeper decides which shards to close and which to request.
        let now_ms = self.clock.now_ms();
        let ledger_ms = self.client.ledger_ms();
        let mut new_ids = Vec::new();
        let shard_requests = {
            let mut state = self.lock_state();
            let round = state.keeper.round(now_ms, || {
                let id = ShardId::from_parts(ledger_ms, rand::random());
                new_ids.push(id);
                id
            });
            state.closing.extend(round.closes);
            round.asks
        };

        // Send these decisions to the ledger. Closing comes first, since it frees capacity.
        self.close_idle(&registration.secret, now_ms);
        self.send_closes().await;
        if !shard_requests.is_empty() {
            self.request_shards(registration, shard_requests, &new_ids, &policy).await;
        }
        self.count_usable();
        let missing = self.lock_state().keeper.count_missing_shards(now_ms);
        self.metrics.shards_missing.set(missing as i64);
        if should_share {
            self.claim(&mut registration.sharing, &registration.secret, &policy).await;
        }
    }

    /// Registers this process if a close waits for that.
    async fn fence_earlier_start(&self, registration: &mut Registration) {
        let is_needed = {
            let state = self.lock_state();
            state.unconfirmed.values().any(|closed| state.must_register_before(closed))
        };
        if is_needed {
            self.register(registration).await;
        }
    }

    pub(super) fn count_usable(&self) {
        let usable = self.with_wallet(|wallet, now_ms| {
            wallet.shards(now_ms).filter(|shard| shard.state == ShardState::Usable).count()
        });
        self.metrics.shards.set(usable.unwrap_or(0) as i64);
    }

    /// Registers this process. The ledger refuses the first attempt if an earlier process was registered. The refusal names the
    /// boot epoch of the earlier process. If the ledger still has the registration of this process, nothing changes.
    async fn register(&self, registration: &mut Registration) -> bool {
        let mut previous_boot_epoch = 0;
        for _ in 0..2 {
            match self.client.register_gateway(&self.name, &registration.secret, previous_boot_epoch).await {
                Ok(entry) => {
                    self.accept_registration(registration, entry.boot_epoch);
                    return true;
                }
                Err(CallError::Rejected(failure)) if failure.reason == ErrorReason::WrongIdentity => {
                    previous_boot_epoch = read_boot_epoch(&failure);
                    if self.is_newer_process(previous_boot_epoch) {
                        // The next request for a shard fences this process.
                        return false;
                    }
                }
                Err(error) => {
                    tracing::debug!(%error, "the gateway could not be registered for emergency shards and tries again");
                    return false;
                }
            }
        }
        false
    }

    fn accept_registration(&self, registration: &mut Registration, boot_epoch: u64) {
        registration.is_doubtful = false;
        match self.with_wallet(|wallet, _| wallet.boot_epoch()) {
            Some(known) if known == boot_epoch => return,
            Some(_) => {
                self.with_wallet(|wallet, _| wallet.set_boot_epoch(boot_epoch));
                self.lock_state().keeper.replace_all();
                self.drop_claims(&mut registration.sharing);
            }
            None => self.lock_state().wallet = Some(Wallet::new(boot_epoch)),
        }
        tracing::info!(boot_epoch, "the gateway is registered for emergency shards");
    }

    /// Whether the process with this boot epoch has registered after this one.
    fn is_newer_process(&self, boot_epoch: u64) -> bool {
        self.with_wallet(|wallet, _| boot_epoch > wallet.boot_epoch()).unwrap_or(false)
    }

    /// `new_ids` are the shards that are requested for the first time.
    async fn request_shards(
        &self,
        registration: &mut Registration,
        shard_requests: Vec<Ask>,
        new_ids: &[ShardId],
        policy: &Policy,
    ) {
        if self.write_requests(&shard_requests, new_ids, &registration.secret).await.is_err() {
            // The gateway is about to stop.
            return;
        }
        let name_lists: Vec<OtherNames> = {
            let state = self.lock_state();
            shard_requests.iter().map(|shard_request| state.keeper.find_other_names(shard_request)).collect()
        };
        let wire = |(shard_request, other_names): (&Ask, &OtherNames)| v1::ShardAsk {
            id: shard_request.id.to_string(),
            subject: Some((&shard_request.subject).into()),
            amounts: Some(shard_request.amounts.into()),
            minimum: Some(shard_request.minimum.into()),
            other_names: encode_other_names(other_names),
        };
        let asked_at_ms = self.clock.now_ms();
        let answers = self
            .client
            .issue_shards(
                &self.name,
                &registration.secret,
                shard_requests.iter().zip(&name_lists).map(wire).collect(),
            )
            .await;
        let now_ms = self.clock.now_ms();
        let answers = match answers {
            Ok(answers) => answers,
            Err(error) => {
                tracing::debug!(%error, "the gateway could not ask for emergency shards and tries again");
                let mut state = self.lock_state();
                for shard_request in &shard_requests {
                    state.keeper.answered(shard_request, AskAnswer::Lost, now_ms);
                }
                return;
            }
        };
        let written = shard_requests.iter().zip(&answers).filter_map(|(shard_request, answer)| {
            let certificate = answer.as_ref().ok()?;
            Some(self.journal.write_certificate(shard_request.id, &registration.secret, certificate))
        });
        if try_join_all(written).await.is_err() {
            // The gateway is about to stop. It must not use shards that the journal does not have.
            return;
        }
        for ((shard_request, other_names), answer) in shard_requests.iter().zip(&name_lists).zip(answers) {
            let is_id_too_old = answer.as_ref().is_err_and(|failure| failure.reason == ErrorReason::IdTooOld);
            let answer = match answer {
                Ok(certificate) => {
                    self.accept_certificate(shard_request, other_names, &certificate, asked_at_ms, policy)
                }
                Err(failure) => {
                    // After a later refusal, the shard may exist. The keeper closes it, which removes its entry.
                    if new_ids.contains(&shard_request.id) {
                        self.give_up_refused(shard_request.id).await;
                    }
                    self.handle_refusal(registration, shard_request, &failure)
                }
            };
            self.note_granted(&mut registration.sharing, shard_request, answer, policy);
            self.lock_state().keeper.answered(shard_request, answer, now_ms);
            if is_id_too_old {
                // For some seconds after a restore, the ledger accepts no id.
                self.lock_state().keeper.ask_again(&shard_request.subject);
            }
        }
    }

    async fn write_requests(
        &self,
        shard_requests: &[Ask],
        new_ids: &[ShardId],
        secret: &str,
    ) -> Result<(), JournalError> {
        let ledger_ms = self.client.ledger_ms();
        let renewals = shard_requests.iter().filter(|shard_request| !new_ids.contains(&shard_request.id));
        let writes = renewals.map(|renewal| {
            let certificate = self.lock_state().certificates.get(&renewal.id).cloned();
            self.journal.write_renewal(renewal.id, secret, certificate, ledger_ms)
        });
        try_join(self.journal.write_new_shards(new_ids, secret), try_join_all(writes)).await.map(drop)
    }

    fn accept_certificate(
        &self,
        shard_request: &Ask,
        other_names: &OtherNames,
        wire: &v1::ShardCertificate,
        asked_at_ms: u64,
        policy: &Policy,
    ) -> AskAnswer {
        let certificate = match Certificate::try_from(wire) {
            Ok(certificate) => certificate,
            Err(error) => {
                tracing::error!(%error, "the certificate of an emergency shard cannot be read; start the program that the nodes run");
                return AskAnswer::Lost;
            }
        };
        self.lock_state().certificates.insert(certificate.id, wire.clone());
        let lives_ms = certificate.expires_at_ms.saturating_sub(certificate.issued_at_ms);
        let emergency = policy.emergency_of_route(&shard_request.subject.route);
        let named = NamedSubject { subject: shard_request.subject.clone(), other_names: other_names.clone() };
        self.lock_state().sources.record(certificate.id, named, policy);
        let terms = Terms {
            id: certificate.id,
            subject: certificate.subject,
            allocated: certificate.amounts,
            tier: certificate.tier,
            boot_epoch: certificate.boot_epoch,
            fence: certificate.fence,
            lives_ms,
            per_user_max: emergency.map(|emergency| emergency.per_user_max).unwrap_or_default(),
        };
        match self.with_wallet(|wallet, _| wallet.take(terms, other_names, asked_at_ms)) {
            Some(Ok(())) => AskAnswer::Granted { allocated: certificate.amounts, lives_ms },
            Some(Err(refusal)) => {
                tracing::warn!(
                    shard = %certificate.id, %refusal,
                    "the gateway cannot use an emergency shard that the ledger has issued to it"
                );
                AskAnswer::Lost
            }
            None => AskAnswer::Lost,
        }
    }

    fn handle_refusal(
        &self,
        registration: &mut Registration,
        shard_request: &Ask,
        failure: &Failure,
    ) -> AskAnswer {
        match failure.reason {
            // All shard requests of one call are refused together, so one log line is enough.
            ErrorReason::WrongIdentity if registration.is_fenced => AskAnswer::Refused,
            ErrorReason::WrongIdentity if self.is_newer_process(read_boot_epoch(failure)) => {
                tracing::error!(
                    gateway = self.name,
                    "a newer process is registered under this gateway's name, so this process gets no more emergency shards. Give \
                     each gateway its own name"
                );
                registration.is_fenced = true;
                self.metrics.shards_fenced.set(1);
                self.with_wallet(|wallet, _| wallet.fence());
                self.close_all();
                AskAnswer::Refused
            }
            // The cluster was restored from a backup, or it has forgotten a gateway that had no shards for a month.
            ErrorReason::WrongIdentity | ErrorReason::NotFound => {
                registration.is_doubtful = true;
                AskAnswer::Refused
            }
            ErrorReason::EpochClosed => AskAnswer::EpochClosed,
            _ => {
                self.note_refused(&mut registration.sharing, shard_request, failure);
                AskAnswer::Refused
            }
        }
    }
}

/// The boot epoch that a refusal names.
fn read_boot_epoch(failure: &Failure) -> u64 {
    failure.facts.metadata.get("boot_epoch").and_then(|text| text.parse().ok()).unwrap_or(0)
}
