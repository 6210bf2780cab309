//! Draws random labels for simulated requests, and operators' commands on labels. A world without labels uses no random
//! choices here.

use std::sync::Arc;

use holdfast_ledger::labels::{Labels, LineageId, SentLabels, SetAmount, SetTenantLabels};
use holdfast_ledger::plan::Override;
use holdfast_ledger::{Command, Unit};

use super::World;
use crate::facts::{Limit, Rule};
use crate::plans::{TENANT_IDS, named};
use crate::subject::{Dimension, Subject};

/// The times between two waves of requests, ms. The ledger forgets a reservation 25 s after its end.
const PAUSES_MS: [u64; 6] = [26_000, 3_000, 20_000, 29_000, 40_000, 60_000];

/// Labels that a caller cannot set.
const FOREIGN: [(&str, &str); 4] =
    [("stray", "x"), ("key", "k2"), ("project", "atlas"), ("department", "sales")];

/// Labels that have no effect if a credential has them.
const IGNORED: [(&str, &str); 3] = [("stray", "x"), ("run", "r2"), ("department", "sales")];

fn single_label(label: (&str, &str)) -> Labels {
    Labels::new([label]).unwrap_or_else(|error| panic!("the harness's label is invalid: {error}"))
}

impl World<'_> {
    /// Draws a value. The first one is the most likely, so that requests compete for the same balances.
    pub fn draw_value(&mut self, dimension: Dimension) -> &'static str {
        let values = dimension.values();
        values[self.choices.index(values.len() + 2).saturating_sub(2)]
    }

    /// Draws a value for each of these labels, but sometimes leaves a label out.
    fn draw_some(&mut self, labels: [Dimension; 2]) -> Labels {
        let mut subject = Subject::default();
        for label in labels {
            subject = subject.with(label, (!self.choices.chance(12)).then(|| self.draw_value(label)));
        }
        subject.labels()
    }

    /// The labels of a new request. Some are bad.
    pub fn draw_labels(&mut self) -> SentLabels {
        if !self.family.has_labels {
            return SentLabels::NONE;
        }
        let mut named = self.draw_some([Dimension::Run, Dimension::Centre]);
        let mut of_credential = self.draw_some([Dimension::Key, Dimension::Project]);
        match self.choices.below(25) {
            23 => named = named.joined(&single_label(FOREIGN[self.choices.index(FOREIGN.len())])),
            24 => {
                of_credential =
                    of_credential.joined(&single_label(IGNORED[self.choices.index(IGNORED.len())]))
            }
            _ => {}
        }
        SentLabels { named, of_credential }
    }

    /// The labels of a request that comes again: often from another credential, and sometimes of another run.
    pub fn draw_labels_again(&mut self, first: SentLabels) -> SentLabels {
        if !self.family.has_labels {
            return first;
        }
        let other = self.draw_labels();
        SentLabels { named: if self.choices.chance(30) { other.named } else { first.named }, ..other }
    }

    /// The labels of an operator's freeze. A few cannot be frozen.
    pub fn draw_frozen_labels(&mut self) -> Labels {
        let labels =
            [Dimension::Key, Dimension::Run, Dimension::Project, Dimension::Centre, Dimension::Department];
        let count = if self.family.has_labels { [1, 1, 1, 1, 0, 2][self.choices.index(6)] } else { 0 };
        let mut subject = Subject::default();
        for _ in 0..count {
            let label = labels[self.choices.index(labels.len())];
            subject = subject.with(label, Some(self.draw_value(label)));
        }
        subject.labels()
    }

    /// Lets time pass, so that the ledger can forget idle label values. Then another group of requests (a *wave*)
    /// arrives.
    pub fn next_wave(&mut self) {
        self.waves_left -= 1;
        self.now_ms += PAUSES_MS[self.choices.index(PAUSES_MS.len())];
        self.requests_left = 1 + self.choices.below(4);
        self.labellings_left += 1;
        self.tick();
    }

    /// An operator moves a tenant, sets or removes an amount, publishes a plan or sets a record.
    pub fn label(&mut self) {
        self.labellings_left -= 1;
        let command = match (self.choices.below(12), self.cluster.tally.refused_run()) {
            (0..2, _) => self.move_command(),
            (2, _) => {
                let which = self.choices.index(self.family.plans.len());
                self.publish_command(which)
            }
            (3, _) => self.record_command(),
            (4, _) if self.cluster.tally.amounts().next().is_some() => {
                let which = self.choices.index(self.cluster.tally.amounts().count());
                let Some((limit, subject)) = self.cluster.tally.amounts().nth(which) else { return };
                set_amount(limit, subject, None)
            }
            // Raise the limit of the agent run that was refused last, so that it can continue.
            (4..9, Some((limit, subject))) => {
                set_amount(limit, subject, Some(Override::Amount { amount: 6_000, burst: None }))
            }
            _ => self.amount_command(),
        };
        self.propose_own(command);
    }

    fn move_command(&mut self) -> Command {
        let tenant = TENANT_IDS[usize::from(self.choices.chance(25))].clone();
        let (set, unset) = match self.choices.below(12) {
            drawn @ 0..9 => {
                (single_label(("department", Dimension::Department.values()[drawn as usize % 2])), Vec::new())
            }
            9 | 10 => (Labels::NONE, vec!["department".to_owned()]),
            _ => (single_label(("run", "r1")), Vec::new()),
        };
        Command::SetTenantLabels(Box::new(SetTenantLabels { tenant, set, unset, actor: named("operator") }))
    }

    /// Draws an override for a subject that has some dimensions of a limit's scope. The limit is often the budget of
    /// agent runs. Some of the subjects are invalid.
    fn amount_command(&mut self) -> Command {
        let limits = &self.family.limits;
        let of_runs = limits.iter().find(|limit| limit.id == "run-money").filter(|_| self.choices.chance(45));
        let Limit { id, scope, unit, rule, .. } =
            *of_runs.unwrap_or_else(|| &limits[self.choices.index(limits.len())]);
        let mut subject = Subject::default();
        for dimension in scope.iter().copied().chain(self.choices.chance(4).then_some(Dimension::User)) {
            let is_left_out = self.choices.chance(if dimension == Dimension::Tenant { 10 } else { 40 });
            subject = subject.with(dimension, (!is_left_out).then(|| self.draw_value(dimension)));
        }
        let step = match unit {
            Unit::Tokens => 300,
            Unit::Micros => 900,
            Unit::Requests | Unit::Slots => 1,
        };
        let amount = match (self.choices.below(6), rule) {
            (5, _) => Override::Unlimited,
            (steps, Rule::Bucket { .. }) => {
                Override::Amount { amount: 4, burst: Some(step * u64::from(5 + steps)) }
            }
            (steps, _) => Override::Amount { amount: step * u64::from(4 - steps), burst: None },
        };
        set_amount(id, &subject, Some(amount))
    }
}

fn set_amount(limit: &str, subject: &Subject, amount: Option<Override>) -> Command {
    let subject = Arc::new(LineageId::new(&subject.lineage_key(limit), &subject.labels()));
    Command::SetAmount(SetAmount { subject, amount, actor: named("operator") })
}
