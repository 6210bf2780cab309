//! Counts how often the tally has checked each case that involves labels. A count of 0 shows that a run has not tested
//! the case.
//!
//! A *move* changes a tenant's group (its department).

use holdfast_ledger::answer::Reason;
use holdfast_ledger::command::Request;
use holdfast_ledger::plan::LabelSource;

use crate::subject::{Dimension, Subject};
use crate::tally::{Leg, LineageIndex, Tally};

macro_rules! label_cases {
    ($($(#[$doc:meta])+ $name:ident,)+) => {
        /// How often each case occurred.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
        pub struct LabelCases {
            $($(#[$doc])+ pub $name: u64,)+
        }

        impl LabelCases {
            /// Adds the counts of another world.
            pub fn add(&mut self, other: &LabelCases) {
                $(self.$name += other.$name;)+
            }
        }
    };
}

label_cases! {
    /// Refusals by the lineage of a group.
    group_refused,
    /// Refusals by the lineage of a key.
    key_refused,
    /// Refusals by the lineage of a project.
    project_refused,
    /// Refusals by the lineage of a run.
    run_refused,
    /// Refusals by a limit that matches a label.
    label_matched,
    /// Refusals by a limit that matches a tenant.
    tenant_matched,
    /// Refusals by a limit that matches a tier.
    tier_matched,
    /// Refusals in which the scopes decided which limit is named, and one of them has a label.
    ordered,
    /// Requests with a label that the plan does not have.
    undeclared,
    /// Requests whose caller names a label from another source.
    wrong_source,
    /// Requests without a required label.
    missing,
    /// Requests with a value outside the list.
    unlisted,
    /// Repeats that differ only in the caller's labels.
    other_labels,
    /// Repeats of the same request with another key.
    other_key,
    /// Refusals by a freeze with a label.
    label_frozen,
    /// Breaches that froze one label of a credential.
    label_breached,
    /// Breaches that froze all runs, although a run's lineage was the narrowest.
    run_breached,
    /// Bookings that are disputed on a group's lineage.
    group_disputed,
    /// Shards that were given capacity of a group.
    group_in_shards,
    /// Moves by a command while the tenant had a hold in its group.
    moved_by_command,
    /// The same by a plan.
    moved_by_plan,
    /// Moves while the tenant had an open shard.
    moved_with_shard,
    /// Admissions on a lineage with an amount for only some of its values.
    amount_partial,
    /// Admissions on a lineage with several amounts.
    amounts_competed,
    /// Admissions on a lineage with an amount, whose tenant has a record or the tier `gold`.
    amount_beside_record,
    /// Amounts that were removed.
    amount_removed,
    /// Amounts for a subject that the limit does not have.
    amount_invalid,
    /// Admissions of a run that was refused, with an amount for it.
    went_on,
    /// Values that ended with usage.
    value_ended,
    /// The same with usage on several lineages.
    value_ended_whole,
    /// Bookings with a value that had ended with usage.
    value_began_anew,
    /// Entries in which an idle value was still in use.
    value_kept_in_use,
    /// Entries in which only debt kept an idle value.
    value_kept_in_debt,
    /// Commands that were refused since their tenant had too many values.
    values_refused,
    /// New values while another tenant had the most.
    values_beside_full,
}

impl Tally {
    /// How often the cases of labels occurred.
    pub fn label_cases(&self) -> LabelCases {
        self.label_cases
    }

    /// The limit and the subject of the latest refusal by a run's lineage. `None` once that lineage has admitted a
    /// request again.
    pub fn refused_run(&self) -> Option<(&'static str, &'static Subject)> {
        self.refused_run.map(|index| self.lineages.at(index)).map(|row| (row.limit, row.subject))
    }

    pub(in crate::tally) fn count_labelled_refusal(&mut self, refusals: &[(LineageIndex, Reason)]) {
        let rows = || refusals.iter().map(|(index, _)| self.lineages.at(*index));
        let refused_by = |dimension| u64::from(rows().any(|row| row.subject.get(dimension).is_some()));
        let limits = rows().filter_map(|row| self.plan.as_ref()?.limit(row.limit));
        let matched: Vec<_> = limits.flat_map(|limit| limit.matches).map(|(of, _)| *of).collect();
        let mut ranks: Vec<_> = refusals.iter().map(|one| self.rank(one)).collect();
        ranks.sort_unstable();
        let cases = &mut self.label_cases;
        // Count the case in which the first two refusals have the same class and shape, so that the breadth of their
        // subjects decides. A breadth is (level, first label).
        if let [(class, shape, breadth, _), next, ..] = ranks[..] {
            let has_label = breadth.1.is_some() || next.2.1.is_some();
            cases.ordered += u64::from((class, shape) == (next.0, next.1) && breadth != next.2 && has_label);
        }
        cases.group_refused += refused_by(Dimension::Department);
        cases.key_refused += refused_by(Dimension::Key);
        cases.project_refused += refused_by(Dimension::Project);
        cases.run_refused += refused_by(Dimension::Run);
        cases.label_matched += u64::from(matched.iter().any(|of| of.source().is_some()));
        cases.tenant_matched += u64::from(matched.contains(&Dimension::Tenant));
        cases.tier_matched += u64::from(matched.contains(&Dimension::Tier));
        let is_run = |index: &LineageIndex| self.lineages.at(*index).subject.get(Dimension::Run).is_some();
        self.refused_run = refusals.iter().map(|(index, _)| *index).find(is_run).or(self.refused_run);
    }

    pub(in crate::tally) fn count_labelled_admission(&mut self, request: &Subject, legs: &[Leg]) {
        let has_record =
            request.index(Dimension::Tenant).is_some_and(|tenant| self.records[tenant].is_some())
                || request.get(Dimension::Tier) == Some("gold");
        for leg in legs {
            let row = self.lineages.at(leg.lineage_index);
            let amounts = self.amounts_for(row.limit, row.subject).count();
            let has_exact_override = self.amounts().any(|set| set == (row.limit, row.subject));
            let was_refused = self.refused_run.take_if(|index| *index == leg.lineage_index).is_some();
            let cases = &mut self.label_cases;
            cases.amount_partial += u64::from(amounts > 0 && !has_exact_override);
            cases.amounts_competed += u64::from(amounts > 1);
            cases.amount_beside_record += u64::from(amounts > 0 && has_record && row.limit == "run-money");
            cases.went_on += u64::from(was_refused && has_exact_override);
        }
    }

    pub(in crate::tally) fn count_bad_labels(&mut self, request: &Request) {
        let Some(plan) = self.plan.clone() else { return };
        let subject = self.subject_of(request);
        let source = |(name, _)| Dimension::of_label(name)?.source();
        let is_foreign = self.sent.named.iter().filter_map(source).any(|from| from != LabelSource::Caller);
        let cases = &mut self.label_cases;
        let Some(subject) = subject else {
            cases.wrong_source += u64::from(is_foreign);
            cases.undeclared += u64::from(!is_foreign);
            return;
        };
        let mut labels = plan.company.labels.iter();
        cases.missing += u64::from(labels.any(|label| label.required && subject.get(label.name).is_none()));
        cases.unlisted +=
            u64::from(subject.each_label().any(|(name, value)| !plan.company.allows(name, value)));
    }

    /// Whether a tenant has left the department `before`, in which it still holds something.
    pub(in crate::tally) fn count_move(&mut self, tenant: usize, before: Option<&str>) -> bool {
        if before.is_none() || before == self.department_of(tenant) {
            return false;
        }
        self.label_cases.moved_with_shard += u64::from(self.has_open_shard(tenant));
        let lives = self.known.values().filter_map(|known| known.life.as_ref());
        let mut legs = lives
            .filter(|life| life.state.is_open() && life.tenant() == Some(tenant))
            .flat_map(|life| &life.legs);
        legs.any(|leg| self.lineages.at(leg.lineage_index).subject.get(Dimension::Department) == before)
    }
}
