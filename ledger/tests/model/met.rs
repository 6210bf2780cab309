//! Notes the cases of money, routes, models and labels that a run has met. A run without one of them has not tested it.

use holdfast_ledger::Unit;
use holdfast_ledger::plan::{Level, Match, Plan};

use crate::naive::Model;
use crate::rows::Reservation;
use crate::subject::{DEPARTMENT, Dimension, KEY, Key, RUN, Subject, scope_of};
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
        let requested = Subject::of_request(&row.request);
        let is_beside = |frozen: &Subject| frozen.only(|of| of != Dimension::Model).covers(&row.subject);
        let is_by_other_name = row
            .legs
            .iter()
            .filter_map(|(key, _)| plan.limit(&key.limit))
            .any(|limit| !requested.fits(&limit.matches));
        self.meet([
            ("other names: limit", is_by_other_name),
            ("other names: route", !requested.fits(&row.route.matches)),
            ("money: 0 held", free().next().is_some()),
            ("money: 0 held on nothing", free().any(is_used_up)),
            ("model: absent", is_by_model && !requested.has(Dimension::Model)),
            ("model: admitted beside a frozen one", self.frozen.iter().any(is_beside)),
            ("match: does not fit", plan.limits.iter().any(|limit| !requested.fits(&limit.matches))),
        ]);
        for (key, _) in &row.legs {
            self.meet_amounts(key);
        }
    }

    fn meet_amounts(&mut self, key: &Key) {
        let Some(era) = self.eras.last() else { return };
        let (amounts, is_recorded) = (era.amounts_for(key), era.recorded_for(key).is_some());
        let (counts, is_whole) =
            (era.amount_of(key).is_some(), amounts.iter().any(|(of, _)| **of == key.subject));
        let has_tier = key.limit.as_str() == "u-run-total"
            && self.with_tenant_labels(key.subject.clone()).get(Dimension::Tier) == Some("gold");
        let cases = [
            ("amount: for some values", counts && !is_whole),
            ("amount: the narrowest of several", amounts.len() > 1),
            ("amount: beats a record", counts && is_recorded),
            ("amount: loses to a record", !counts && !amounts.is_empty()),
            ("amount: beats a tier", counts && has_tier && !is_recorded),
            ("amount: a refused run goes on", self.refused.remove(key) && is_whole && key.subject.has(RUN)),
        ];
        self.meet(cases);
    }

    /// Call it at the beginning of an era.
    pub fn meet_moves(&mut self, by_plan: bool) {
        let open = self.reservations.iter().filter(|known| known.receipt.ended_at_ms.is_none());
        let mut in_groups =
            open.filter(|known| known.legs.iter().any(|(key, _)| key.subject.has(DEPARTMENT)));
        let has_left = in_groups.any(|known| {
            let now = self.with_tenant_labels(known.subject.only(|of| of == Dimension::Tenant));
            known.receipt.generation + 1 == self.generation()
                && now.get(DEPARTMENT) != known.subject.get(DEPARTMENT)
        });
        self.meet([
            ("group: left by a plan", has_left && by_plan),
            ("group: left by a command", has_left && !by_plan),
        ]);
    }

    pub fn meet_refusal(&mut self, plan: &Plan, subject: &Subject, no: &No) {
        let Some(key) = &no.by else {
            let is_of_other_name = !self.frozen.iter().any(|frozen| frozen.covers(subject));
            let mut freezes = self.frozen.iter().filter(|frozen| frozen.covers(subject));
            let is_of_model = freezes.all(|frozen| frozen.has(Dimension::Model));
            let unlabelled = subject.only(|of| of.label().is_none());
            let is_of_label = !self.frozen.iter().any(|frozen| frozen.covers(&unlabelled));
            return self.meet([
                ("other names: freeze", is_of_other_name),
                ("model: refused by a freeze", is_of_model && !is_of_other_name),
                ("labels: refused by a freeze", is_of_label && !is_of_other_name),
            ]);
        };
        self.refused.insert(key.clone());
        let audience = plan.limit(&key.limit).map(|limit| limit.audience.clone()).unwrap_or_default();
        self.meet([
            ("group: refused", key.subject.has(DEPARTMENT)),
            ("labels: refused for a key", key.subject.has(KEY)),
            ("labels: refused for a project", key.subject.has(Dimension::named("project"))),
            ("labels: refused for a run", key.subject.has(RUN)),
            ("labels: decided the order", no.by_breadth),
            ("match: refused by a label", !audience.labels.is_empty()),
            ("match: refused by a tenant", !audience.tenant.is_empty()),
            ("match: refused by a tier", !audience.tier.is_empty()),
        ]);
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
