//! What scripts with labels add: labels, limits and tenants in their plans, labels in their requests, and commands that move tenants
//! and set amounts. The long log does not have them.

use std::sync::Arc;

use holdfast_ledger::labels::{Labels, LineageId, SentLabels, SetAmount, SetTenantLabels};
use holdfast_ledger::plan::{Override, Plan};
use holdfast_ledger::record::LineageKey;
use holdfast_ledger::{Amounts, Command, Unit};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{Act, Caller, Writer, key_of};
use crate::plans::{Scale, rule};

/// A limit for which the plan's records have the amount of one user.
const OF_USERS: &str = "xb-user-run-total";

/// Id, unit, scope and kind of the further limits. Every plan has the first two and the last. None is keyed by two labels whose values end.
pub const LIMITS: [(&str, &str, &str, &str); 11] = [
    ("u-run-total", "tokens", "tenant+run", "period"),
    ("v-group-total", "tokens", "department", "period"),
    ("va-group-model-rate", "tokens", "department+model", "bucket"),
    ("w-key-total", "tokens", "tenant+key", "period"),
    ("wa-key-run-slots", "slots", "tenant+key+run", "concurrency"),
    ("wb-key-project-total", "requests", "tenant+key+project", "period"),
    ("x-project-rate", "tokens", "tenant+project", "bucket"),
    ("xa-run-model-total", "tokens", "tenant+run+model", "period"),
    (OF_USERS, "tokens", "tenant+user+run", "period"),
    ("y-centre-total", "tokens", "tenant+centre", "period"),
    ("ca-picked-total", "tokens", "tenant", "period"),
];

/// What the *picked* limit matches.
const MATCHES: [&str; 6] = [
    "labels: { department: d0 }",
    "tier: gold",
    "labels: { run: \"r0*\", key: [k0, k2] }",
    "tenant: \"t0*\"",
    "tier: \"l*\", labels: { project: \"*\" }",
    "tenant: [t1, t2], labels: { department: \"d*\" }",
];

/// The labels of callers and credentials, and the one of tenants. A value is the label's first letter and a number.
const NAMES: [&str; 5] = ["run", "centre", "key", "project", "department"];

/// The numbers in the values of [`NAMES`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Marks {
    values: [Option<u8>; 5],
    /// A further label that the caller names.
    named: Option<&'static str>,
    /// A further label of the credential.
    of_credential: Option<&'static str>,
}

impl Marks {
    pub const NONE: Marks = Marks { values: [None; 5], named: None, of_credential: None };

    pub fn labels(self, keeps: impl Fn(&str) -> bool) -> Labels {
        let labels = NAMES.into_iter().zip(self.values).filter(|(name, _)| keeps(name));
        Labels::new(labels.filter_map(|(name, value)| Some((name, format!("{}{}", &name[..1], value?)))))
            .unwrap()
    }

    /// The labels of a request.
    pub fn sent(self) -> SentLabels {
        let of = |names: &[&str], more: Option<&str>| {
            self.labels(|name| names.contains(&name))
                .joined(&Labels::new(more.map(|name| (name, "x"))).unwrap())
        };
        SentLabels { named: of(&NAMES[..2], self.named), of_credential: of(&NAMES[2..4], self.of_credential) }
    }

    /// The labels that a limit is keyed by.
    pub fn of_limit(self, limit: &str, plan: Option<&Plan>) -> Labels {
        let limit = plan.and_then(|plan| plan.limit(&limit.parse().unwrap()));
        self.labels(|name| limit.is_some_and(|limit| limit.labels.iter().any(|own| own == name)))
    }
}

/// Adds labels to a document of this shape and variant.
pub fn add_to(document: &str, shape: u64, variant: u8, scale: Scale) -> String {
    let mut kinds = ChaCha8Rng::seed_from_u64(shape.rotate_left(7));
    let mut amounts = ChaCha8Rng::seed_from_u64(shape.rotate_left(9).wrapping_add(u64::from(variant)));
    // Some values are idle before the book has forgotten their reservations, and others later.
    let idle = ["2s", "30s", "70s", "100s"][kinds.random_range(0..4)];
    let project_idle = if kinds.random_bool(0.5) { ", idle: 5s" } else { "" };
    let mut maybe = |text, one_in| if amounts.random_ratio(1, one_in) { text } else { "" };
    let mut labels = format!(
        "labels:\n  department: {{ from: tenant{} }}\n  run: {{ from: caller, idle: {idle}{} }}\n  project: {{ from: credential{project_idle}{}{} }}\n",
        maybe(", required: true", 8),
        maybe(", values_max: 2", 2),
        maybe(", values: [p0]", 8),
        maybe(", values_max: 1", 5),
    );
    let centre = format!(
        "  centre: {{ from: caller{}{} }}\n",
        maybe(", required: true", 4),
        maybe(", values: [c0]", 6)
    );
    let has_centre = amounts.random_ratio(11, 12);
    labels += if has_centre { &centre } else { "" };
    let mut limits = String::new();
    for (at, (name, unit, scope, kind)) in LIMITS.into_iter().enumerate() {
        if !kinds.random_bool(if at < 2 || name.contains("picked") { 1.0 } else { 0.3 }) {
            continue;
        }
        let rule = rule(kind, &mut kinds, &mut amounts, scale);
        let matches = if name.contains("picked") {
            format!(", match: {{ {} }}", MATCHES[amounts.random_range(0..MATCHES.len())])
        } else {
            String::new()
        };
        // Some variants no longer key a limit by the run.
        let scope = if amounts.random_ratio(1, 12) { scope.trim_end_matches("+run") } else { scope };
        if has_centre || !scope.contains("centre") {
            limits += &format!("  {name}: {{ unit: {unit}, scope: {scope}{matches}, {rule} }}\n");
        }
    }
    let users = if limits.contains(OF_USERS) {
        format!("users: {{ u0: {{ limits: {{ {OF_USERS}: 35 }} }} }}, ")
    } else {
        String::new()
    };
    let tenants = [0, 1].map(|tenant| {
        let parts = [
            "labels: { department: d0 }",
            "tier: lead, labels: { department: d0 }",
            "labels: { department: d1 }",
            "tier: gold",
        ];
        format!("t{tenant}: {{ {users}{} }}", parts[amounts.random_range(0..7) % parts.len()])
    });
    let added = format!("{limits}{labels}tenants: {{ {} }}\ntiers:", tenants.join(", "));
    document
        .replace("tiers:", &added)
        .replace("gold: { limits: {} }", "gold: { limits: { u-run-total: 45 } }")
}

/// Sets or removes the department of a tenant. Number 2 is a label that a tenant cannot have.
pub fn move_command(tenant: u8, department: Option<u8>) -> Command {
    let name = if department == Some(2) { "run" } else { "department" };
    Command::SetTenantLabels(Box::new(SetTenantLabels {
        tenant: format!("t{tenant}").parse().unwrap(),
        set: Labels::new(department.map(|number| (name, format!("d{number}")))).unwrap(),
        unset: department.is_none().then(|| name.to_owned()).into_iter().collect(),
        actor: "tester".parse().unwrap(),
    }))
}

/// Sets an amount for the values of a limit's scope that the subject has. `left_out`: tenant, route.
pub fn amount_command(
    limit: &str,
    subject: Caller,
    left_out: [bool; 2],
    amount: Option<Override>,
    plan: Option<&Plan>,
) -> Command {
    let key = key_of(limit, subject, plan);
    let key = LineageKey {
        tenant: key.tenant.filter(|_| !left_out[0]),
        route: key.route.filter(|_| !left_out[1]),
        ..key
    };
    let subject = Arc::new(LineageId::new(&key, &subject.marks.of_limit(limit, plan)));
    Command::SetAmount(SetAmount { subject, amount, actor: "tester".parse().unwrap() })
}

impl Writer {
    /// Mostly the first values, so that requests meet on their lineages. A few labels are missing or bad.
    pub(super) fn marks(&mut self) -> Marks {
        let values = [3, 2, 2, 2, 2].map(|count: u8| {
            self.random.random_ratio(11, 12).then(|| self.random.random_range(0..count + 2).saturating_sub(2))
        });
        let mut further = |names: [&'static str; 3]| names.get(self.random.random_range(0..70)).copied();
        Marks {
            values,
            named: further(["stray", "key", "department"]),
            of_credential: further(["stray", "run", "department"]),
        }
    }

    /// Keeps each label of a subject with this probability.
    pub(super) fn thin_out(&mut self, subject: &mut Caller, kept: f64) {
        for value in &mut subject.marks.values {
            value.take_if(|_| !self.random.random_bool(kept));
        }
    }

    /// Sometimes a step that only scripts with labels have.
    pub(super) fn labelled_act(&mut self) -> Option<Act> {
        let drawn = self.has_labels.then(|| self.random.random_range(0..100))?;
        if let Some(act) = self.raised.take().or_else(|| self.raise()) {
            return Some(act);
        }
        match drawn {
            0..3 => {
                let department = [Some(0), Some(1), Some(1), None, Some(2)][self.random.random_range(0..5)];
                Some(Act::Move { tenant: self.subject().tenant, department })
            }
            3..11 => Some(self.set_amount()),
            11..14 => self.repeat_with_other_labels(),
            14..17 => Some(self.adjust()),
            17..19 => {
                // A user's overrun, which the accounts of its run dispute.
                let subject = Caller { user: Some(0), ..self.subject() };
                Some(Act::Report { id: self.new_id(), subject, used: Amounts::NONE.with(Unit::Tokens, 140) })
            }
            19 => Some(Act::Freeze { subject: self.frozen(), of_user: false }),
            _ => None,
        }
    }

    /// Sometimes raises the cap of a run that has just been refused. Its reserve then comes again.
    fn raise(&mut self) -> Option<Act> {
        let Some(Act::Reserve { id, subject, .. }) = self.last else { return None };
        let (limit, run) = (LIMITS[0].0, subject.marks.labels(|name| name == "run"));
        let has_refused =
            self.model.refused.iter().any(|key| key.limit.as_str() == limit && key.subject.labels() == run);
        if !has_refused
            || self.model.reservation(id.ulid(), self.now).is_some()
            || self.random.random_bool(0.7)
        {
            return None;
        }
        self.raised = self.last.take();
        let amount = Some(Override::Amount { amount: 200, burst: None });
        Some(Act::SetAmount { limit, subject, left_out: [false; 2], amount })
    }

    fn set_amount(&mut self) -> Act {
        let amount = match self.random.random_range(0..8) {
            0 => Some(Override::Unlimited),
            _ => Some(Override::Amount { amount: self.random.random_range(0..90), burst: None }),
        };
        match (self.random.random_range(0..6), self.amount_set.clone(), &self.last) {
            (0, Some(Act::SetAmount { limit, subject, left_out, .. }), _) => {
                return Act::SetAmount { limit, subject, left_out, amount: None };
            }
            (1 | 2, _, Some(Act::Reserve { subject, .. })) => {
                return Act::SetAmount {
                    limit: LIMITS[0].0,
                    subject: *subject,
                    left_out: [false; 2],
                    amount,
                };
            }
            (3, ..) if self.random.random_bool(0.5) => {
                let subject = Caller { user: None, marks: Marks::NONE, ..self.subject() };
                return Act::SetAmount { limit: OF_USERS, subject, left_out: [false; 2], amount };
            }
            _ => {}
        }
        let limit = if self.random.random_ratio(1, 3) { LIMITS[0].0 } else { self.limit() };
        let mut subject = self.subject();
        self.thin_out(&mut subject, 0.6);
        let left_out = [self.random.random_ratio(1, 6), self.random.random_bool(0.5)];
        self.amount_set.insert(Act::SetAmount { limit, subject, left_out, amount }).clone()
    }

    /// The last reserve again, with another run or another key.
    fn repeat_with_other_labels(&mut self) -> Option<Act> {
        let mut act = self.last.clone()?;
        let Act::Reserve { subject, .. } = &mut act else { return None };
        let value = &mut subject.marks.values[2 * self.random.random_range(0..2)];
        *value = Some(u8::from(*value == Some(0)));
        Some(act)
    }
}
