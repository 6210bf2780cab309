//! Notes the cases of money, routes and models that a run has met. A run without one of them has not tested it.

use holdfast_ledger::Unit;
use holdfast_ledger::plan::{Level, Match, Plan};

use crate::naive::Model;
use crate::rows::Reservation;
use crate::subject::{Dimension, Key, Subject, scope_of};
use crate::verdict::No;

impl Model {
    /// Notes each word whose case has occurred.
    pub fn meet<const N: usize>(&mut self, cases: [(&'static str, bool); N]) {
        self.seen.extend(cases.into_iter().filter(|(_, occurred)| *occurred).map(|(word, _)| word));
    }

    pub fn meet_admission(&mut self, plan: &Plan, row: &Reservation) {
        let free = || row.legs.iter().filter(|(key, amount)| self.units[key] == Unit::Micros && *amount == 0);
        let is_used_up = |(key, _): &(Key, u64)| {
            let balance = self.balance(key, self.clock_ms);
            !balance.is_unlimited() && balance.available == 0
        };
        let mut limits = row.legs.iter().filter_map(|(key, _)| plan.limit(&key.limit));
        let is_by_model = limits.any(|limit| scope_of(limit).contains(&Dimension::Model));
        let asked = Subject::of_request(&row.request);
        let is_beside = |frozen: &Subject| frozen.only(|of| of != Dimension::Model).covers(&row.subject);
        self.meet([
            ("money: 0 held", free().next().is_some()),
            ("money: 0 held on nothing", free().any(is_used_up)),
            ("model: absent", is_by_model && !asked.has(Dimension::Model)),
            ("model: admitted beside a frozen one", self.frozen.iter().any(is_beside)),
            ("match: does not fit", plan.limits.iter().any(|limit| !asked.fits(&limit.matches))),
        ]);
    }

    pub fn meet_refusal(&mut self, plan: &Plan, subject: &Subject, no: &No) {
        let Some(key) = &no.by else {
            let mut freezes = self.frozen.iter().filter(|frozen| frozen.covers(subject));
            let is_of_model = freezes.all(|frozen| frozen.has(Dimension::Model));
            return self.meet([("model: refused by a freeze", is_of_model)]);
        };
        let is_by_model = |level| key.subject.has(Dimension::Model) && key.level() == level;
        self.meet([
            ("money: refused", no.unit == Unit::Micros),
            ("model: refused for all tenants", is_by_model(Level::Global)),
            ("model: refused for a tenant", is_by_model(Level::Tenant)),
            ("model: refused for a user", is_by_model(Level::User)),
            ("route: refused", key.subject.has(Dimension::Route)),
            ("region: refused", key.subject.has(Dimension::Region)),
            ("match: refused", plan.limit(&key.limit).is_some_and(|limit| limit.matches != Match::default())),
        ]);
    }
}
