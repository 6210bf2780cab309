//! Decides whether a request may run. All entry points of a gateway use this code. It asks the ledger for a
//! reservation, follows the plan's `on_unavailable` if the ledger gives no decision, and counts the outcome.

mod accounting;
mod admission;
mod ask;
mod at_once;
mod decide;
mod execution;
mod money;
mod options;
mod outcome;
mod used_keys;
mod waiting;
mod without_ledger;

use std::sync::{Arc, LazyLock};

use holdfast_proto::ledger::command::Request;

pub use self::accounting::Accounting;
pub use self::admission::Admission;
pub use self::at_once::AnnouncedReservation;

pub use self::execution::{Execution, StartError};
pub use self::options::{AdmitOptions, CallerReserve, OutageDetector, OutageFallback, Owner};
pub use self::outcome::{Backing, Grant, Refusal};
pub use self::used_keys::KeyClaim;

pub use self::waiting::AdmissionWaiter;

use crate::admission::engine::policy::Policy;
use crate::admission::engine::reports::traffic::OutageResult;
use crate::admission::engine::tools::log_throttle::LogThrottle;

/// A request on its way through the admission.
struct Candidate<'a> {
    request: &'a Request,
    options: AdmitOptions<'a>,
    policy: Arc<Policy>,
}

impl Admission {
    /// Admits a request, or says why not.
    pub async fn admit(&self, request: &Request, mut options: AdmitOptions<'_>) -> Result<Grant, Refusal> {
        // A request that has waited is known to exceed a limit, so an outage must not let it pass.
        if options.has_waited() {
            options.without_ledger = OutageFallback::Never;
        }
        let candidate = Candidate { request, options, policy: self.require_policy()? };
        self.keys.check_unknown_to_ledger(&candidate)?;
        let answer = self.ask_ledger(&candidate).await;
        self.finish_admission(candidate, answer)
    }

    /// As [`Admission::admit`], if the entry point has no room to ask the ledger.
    pub fn admit_at_ceiling(
        &self,
        request: &Request,
        options: AdmitOptions<'_>,
        full: holdfast_ceiling::Full,
    ) -> Result<Grant, Refusal> {
        self.finish_admission(
            Candidate { request, options, policy: self.require_policy()? },
            Err(full.into()),
        )
    }

    /// Whether a provider's model is frozen for the caller of a request, as far as this process knows.
    pub fn is_model_frozen(&self, request: &Request, model: &str) -> bool {
        self.policy().is_some_and(|policy| self.freezes.covers_model(request, model, &policy))
    }

    fn require_policy(&self) -> Result<Arc<Policy>, Refusal> {
        self.policy().ok_or_else(|| Refusal::Unavailable(self.breaker.explain_missing_plan()))
    }

    fn finish_admission(
        &self,
        candidate: Candidate<'_>,
        answer: Result<Backing, Refusal>,
    ) -> Result<Grant, Refusal> {
        let backing = answer.or_else(|refusal| self.admit_without_ledger(&candidate, refusal));
        let Candidate { request, options, .. } = candidate;
        if let Err(refusal) = &backing
            && !options.may_pass_refusal
        {
            self.count_refusal(refusal, request);
        }
        let backing = backing?;
        if !options.is_at_upstream() {
            self.check_stated_money(request, &candidate.policy);
        }
        Ok(Grant {
            claim: self.keys.claim(&candidate, backing.id())?,
            backing,
            policy: candidate.policy,
            key: options.owner.process_key().cloned(),
            without_ledger: options.without_ledger,
        })
    }

    /// Counts a request whose credential could not be checked in an outage. It has no tenant, so only the outage's event shows it.
    pub fn count_unchecked(&self, result: OutageResult) {
        self.traffic.count_unchecked(result, &self.breaker);
    }

    /// Counts a refusal that the caller gets. An entry point calls this only if it has set
    /// [`AdmitOptions::may_pass_refusal`]. Otherwise the admission has already counted the refusal.
    pub fn count_refusal(&self, refusal: &Refusal, request: &Request) {
        if let Refusal::Limit(no) = refusal
            && no.waiting().is_none()
            && let Some(rejection) = &no.facts.rejection
        {
            self.traffic.count_refusal(request, rejection);
        }
        if let Refusal::Unavailable(_) = refusal {
            self.traffic.count_in_outage(request, OutageResult::Refused, &self.breaker);
        }
        if let Refusal::Busy(full) = refusal
            && let Some(ceiling) = full.facts.metadata.get("ceiling")
        {
            self.traffic.count_at_ceiling(request, ceiling);
        }
        // Log refusals for wrong labels. The usage record has no row for them, and often only an operator can help, for
        // example if a new tenant lacks a required label.
        if let Refusal::Invalid(no) = refusal
            && no.facts.violations.iter().any(|wrong| wrong.field == "labels")
        {
            static NOTICES: LazyLock<LogThrottle> = LazyLock::new(LogThrottle::default);
            self.metrics.label_refusals.inc();
            if let Some(times) = NOTICES.note_problem("labels") {
                tracing::warn!(
                    tenant = request.tenant.as_str(),
                    times,
                    why = no.message,
                    "requests were refused for their labels"
                );
            }
        }
    }
}
