//! Plans in the test harness's own types. The YAML documents for the ledger are written from them. So the tally does
//! not depend on the ledger's parser.

use std::fmt::Write as _;

use holdfast_ledger::plan::Level;
use holdfast_ledger::{Amounts, Unit};
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::labelled::Company;
use super::lanes::Rollout;
use super::subject::{Dimension, Subject, level_of};

/// One rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// `amount` per `per_ms`, at most `burst`.
    Bucket {
        /// Units per interval.
        amount: u64,
        /// The interval, ms.
        per_ms: u64,
        /// Most units held.
        burst: u64,
    },
    /// A total per epoch.
    Period {
        /// Units per epoch.
        limit: u64,
        /// The length of epochs.
        every: Every,
        /// Most unused units that carry over to the next epoch.
        carry_over: u64,
        /// Whether debt carries over to the next epoch.
        carry_debt: bool,
    },
    /// A limit on concurrent slots.
    Slots {
        /// The number of slots.
        limit: u64,
    },
    /// Counts usage but never refuses.
    Unlimited {
        /// The length of epochs, if the limit is a total.
        every: Option<Every>,
    },
}

/// The length of epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Every {
    /// Windows of this length in ms (whole seconds), counted from the Unix epoch.
    Window(u64),
    /// Days in UTC. The leader must send their bounds.
    Day,
    /// Months from a tenant's anchor, which is this many ms after the start of a month, and before its 29th day.
    Month(u64),
    /// A single epoch without end.
    Lifetime,
}

/// A day, ms.
pub const DAY_MS: u64 = 86_400_000;

/// The calendar repeats after 400 years, which are this long, ms.
const CYCLE_MS: u64 = 146_097 * DAY_MS;

impl Every {
    /// The end of the epoch that contains an instant.
    pub fn end_after(self, at_ms: u64) -> Option<u64> {
        if let Every::Month(_) = self {
            return Some(self.start_of(self.start_of(at_ms) + 31 * DAY_MS));
        }
        Some(self.start_of(at_ms) + self.length_ms()?)
    }

    /// The start of that epoch.
    pub fn start_of(self, at_ms: u64) -> u64 {
        if let Every::Month(offset_ms) = self {
            let day = Timestamp::from_millisecond(((at_ms - offset_ms) % CYCLE_MS).cast_signed())
                .unwrap_or_default();
            let days_passed = u64::from(day.to_zoned_datetime(TimeZone::UTC).day().unsigned_abs()) - 1;
            return Every::Day.start_of(at_ms - offset_ms) - days_passed * DAY_MS + offset_ms;
        }
        self.length_ms().map_or(0, |length_ms| at_ms - at_ms % length_ms)
    }

    /// A number of epochs that always has the same length, and that length in ms.
    pub fn find_stride(self) -> Option<(u64, u64)> {
        if let Every::Month(_) = self { Some((4_800, CYCLE_MS)) } else { Some((1, self.length_ms()?)) }
    }

    fn length_ms(self) -> Option<u64> {
        match self {
            Every::Window(length_ms) => Some(length_ms),
            Every::Day => Some(DAY_MS),
            Every::Month(_) | Every::Lifetime => None,
        }
    }
}

/// One limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// Its id.
    pub id: &'static str,
    /// The dimensions, such as tenant and user, whose values get separate balances. The order matters.
    pub scope: &'static [Dimension],
    /// The values that a request must have. A `*` at the end matches any text. At most one of the dimensions is a
    /// label.
    pub matches: &'static [(Dimension, &'static str)],
    /// Its unit.
    pub unit: Unit,
    /// Its rule.
    pub rule: Rule,
    /// The limit's own maximum of debt, which overrides the route's.
    pub overdraft_max: Option<u64>,
}

impl Limit {
    /// Its level.
    pub fn level(&self) -> Level {
        level_of(self.scope.iter().copied())
    }

    /// Its rule with another amount.
    pub fn rule_with(&self, amount_override: Option<Override>) -> Rule {
        match (self.rule, amount_override) {
            (rule, None) => rule,
            (Rule::Period { every, .. }, Some(Override::Unlimited)) => Rule::Unlimited { every: Some(every) },
            (_, Some(Override::Unlimited)) => Rule::Unlimited { every: None },
            (Rule::Bucket { per_ms, .. }, Some(Override::Amount(amount, burst))) => {
                Rule::Bucket { amount, per_ms, burst: burst.unwrap_or(amount) }
            }
            (Rule::Period { every, carry_over, carry_debt, .. }, Some(Override::Amount(limit, _))) => {
                Rule::Period { limit, every, carry_over, carry_debt }
            }
            (_, Some(Override::Amount(limit, _))) => Rule::Slots { limit },
        }
    }

    /// Whether a request fits its `match`, under any name of its model.
    pub fn takes(&self, request: &Subject) -> bool {
        self.takes_in(request, |_| true)
            || request.under_other_name().is_some_and(|renamed| self.takes_in(&renamed, |_| true))
    }

    /// Whether a request fits the limit's `match` in the dimensions for which `counts` is true.
    pub fn takes_in(&self, request: &Subject, counts: impl Fn(Dimension) -> bool) -> bool {
        self.matches.iter().filter(|(dimension, _)| counts(*dimension)).all(|(dimension, pattern)| {
            request.get(*dimension).is_some_and(|value| match pattern.strip_suffix('*') {
                Some(prefix) => value.starts_with(prefix),
                None => value == *pattern,
            })
        })
    }
}

/// One route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// Its name.
    pub name: &'static str,
    /// How long a reservation is held before it is started, ms.
    pub hold_ttl_ms: u64,
    /// Usage deadline, ms.
    pub usage_deadline_ms: u64,
    /// How long usage is unknown until it is settled as held, ms. `None`: it never is.
    pub settle_unknown_after_ms: Option<u64>,
    /// Most tokens of one reservation.
    pub tokens_max: Option<u64>,
    /// Most usage of one execution.
    pub execution_max: Amounts,
    /// Most debt.
    pub debt_max: Amounts,
    /// The subjects for which its limits are enforced.
    pub rollout: Rollout,
    /// The bounds of its emergency shards, if it has any.
    pub emergency: Option<Emergency>,
}

/// Bounds on a route's emergency shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Emergency {
    /// Largest part of a limit's remaining capacity in shards, percent.
    pub share: u8,
    /// Lifetime of a shard, ms.
    pub ttl_ms: u64,
    /// Most tokens in one gateway's shards.
    pub gateway_tokens: u64,
    /// Most tokens in all shards.
    pub all_tokens: u64,
}

/// How long after a shard's end its gateway may report the usage, ms.
pub const SHARD_GRACE_MS: u64 = 30_000;

/// One plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// How old an unknown id may be, ms.
    pub id_window_ms: u64,
    /// Duration of the state EXPIRING, ms.
    pub grace_ms: u64,
    /// The routes.
    pub routes: Vec<Route>,
    /// The limits.
    pub limits: Vec<Limit>,
    /// `None` selects the default ceilings, which no simulation reaches.
    pub ceilings: Option<Ceilings>,
    /// Its labels and tiers.
    pub company: Company,
}

/// The maximum numbers of rows in the ledger's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ceilings {
    /// A tenant's part of a ceiling while more than half of it is used, percent.
    pub tenant_share_percent: usize,
    /// Most open reservations.
    pub open_reservations: usize,
    /// Most reservations, reports and tombstones, open and remembered.
    pub reservations: usize,
}

/// A tenant's override of a limit's amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Override {
    /// No limit.
    Unlimited,
    /// Another amount, and for a bucket optionally another burst.
    Amount(u64, Option<u64>),
}

/// One tenant's record: overrides by limit id.
pub type Record = Vec<(&'static str, Override)>;

impl Plan {
    /// A route by its name.
    pub fn route(&self, name: &str) -> Option<&Route> {
        self.routes.iter().find(|route| route.name == name)
    }

    /// The route of a request.
    pub fn route_of(&self, request: &Subject) -> Option<&Route> {
        self.route(request.get(Dimension::Route)?)
    }

    /// A limit by its id.
    pub fn limit(&self, id: &str) -> Option<&Limit> {
        self.limits.iter().find(|limit| limit.id == id)
    }

    /// The YAML document.
    pub fn document(&self) -> String {
        let mut text = format!(
            "schema: admissionBudget.v1\ncurrency: USD\nid_window: {}ms\nexpiring_grace: {}ms\nroutes:\n",
            self.id_window_ms, self.grace_ms
        );
        for route in &self.routes {
            write_route(&mut text, route);
        }
        if let Some(Ceilings { tenant_share_percent, open_reservations, reservations }) = self.ceilings {
            let _ = writeln!(
                text,
                "ceilings: {{ tenant_share: {tenant_share_percent}%, open_reservations: {open_reservations}, \
                 reservations: {reservations} }}"
            );
        }
        text.push_str(&self.company.document());
        text.push_str("limits:\n");
        for limit in &self.limits {
            write_limit(&mut text, limit);
        }
        text
    }
}

/// Appends one item of the YAML list `routes`.
fn write_route(text: &mut String, route: &Route) {
    let Route { name, hold_ttl_ms, usage_deadline_ms, .. } = route;
    let _ = writeln!(
        text,
        "  - name: {name}\n    hold_ttl: {hold_ttl_ms}ms\n    usage_deadline: {usage_deadline_ms}ms"
    );
    let maxima = [
        ("reservation_max", tokens(route.tokens_max)),
        ("execution_max", route.execution_max),
        ("debt_max", route.debt_max),
    ];
    for (key, most) in maxima.iter().filter(|(_, most)| !most.is_empty()) {
        let most: Vec<_> = most.iter().map(|(unit, amount)| format!("{unit}: {amount}")).collect();
        let _ = writeln!(text, "    {key}: {{ {} }}", most.join(", "));
    }
    let after = route.settle_unknown_after_ms.map_or("never".to_owned(), |after_ms| format!("{after_ms}ms"));
    let _ = writeln!(text, "    settle_unknown_after: {after}");
    if let Some(rollout) = route.rollout.document() {
        let _ = writeln!(text, "    rollout: {rollout}");
    }
    if let Some(emergency) = &route.emergency {
        text.push_str(&emergency.document());
    }
}

/// Appends one entry of the YAML map `limits`.
fn write_limit(text: &mut String, limit: &Limit) {
    let is_of_groups = limit.scope.contains(&Dimension::Department);
    let global = (limit.level() == Level::Global && !is_of_groups).then_some("global");
    let scope = global.into_iter().chain(limit.scope.iter().map(|dimension| dimension.as_str()));
    let scope = scope.collect::<Vec<_>>().join("+");
    let _ = writeln!(text, "  {}:\n    scope: {scope}\n    unit: {}", limit.id, limit.unit);
    if !limit.matches.is_empty() {
        text.push_str("    match:\n");
    }
    for (dimension, pattern) in limit.matches {
        let _ = match (dimension.as_str(), dimension.source()) {
            (name, None) => writeln!(text, "      {name}: {pattern:?}"),
            (name, Some(_)) => writeln!(text, "      labels: {{ {name}: {pattern:?} }}"),
        };
    }
    if let Some(most) = limit.overdraft_max {
        let _ = writeln!(text, "    overdraft_max: {most}");
    }
    let _ = writeln!(text, "    {}", rule_text(&limit.rule));
}

impl Emergency {
    fn document(&self) -> String {
        let Emergency { share, ttl_ms, gateway_tokens, all_tokens } = self;
        format!(
            "    usage_deadline_max: {SHARD_GRACE_MS}ms\n    on_unavailable: shard\n    emergency: {{ share: {share}%, ttl: {ttl_ms}ms, \
             per_gateway_max: {{ tokens: {gateway_tokens} }}, total_max: {{ tokens: {all_tokens} }} }}\n"
        )
    }
}

/// An amount of tokens, or nothing.
pub fn tokens(amount: Option<u64>) -> Amounts {
    amount.map_or(Amounts::NONE, |amount| Amounts::NONE.with(Unit::Tokens, amount))
}

fn rule_text(rule: &Rule) -> String {
    match rule {
        Rule::Bucket { amount, per_ms, burst } => {
            format!("bucket: {{ amount: {amount}, per: {per_ms}ms, burst: {burst} }}")
        }
        Rule::Period { limit, every, carry_over, carry_debt } => {
            period_text(&limit.to_string(), *every, *carry_over, *carry_debt)
        }
        Rule::Slots { limit } => format!("concurrency: {limit}"),
        Rule::Unlimited { every } => period_text("unlimited", every.unwrap_or(Every::Lifetime), 0, true),
    }
}

fn period_text(limit: &str, every: Every, carry_over: u64, carry_debt: bool) -> String {
    let length = match every {
        // A lifetime has no next epoch, so nothing carries over.
        Every::Lifetime => return format!("period: {{ limit: {limit}, every: lifetime }}"),
        Every::Window(length_ms) => format!("{}s", length_ms / 1000),
        Every::Day => "day".to_owned(),
        Every::Month(_) => "month, starts_on: anchor".to_owned(),
    };
    format!(
        "period: {{ limit: {limit}, every: {length}, carry_over: {carry_over}, carry_debt: {carry_debt} }}"
    )
}

/// Stands for a limit in a record. Its amount is the tenant's anchor, as in [`Every::Month`].
pub const ANCHOR: &str = "anchor";

/// The document of a tenant's record.
pub fn record_document(record: &Record) -> String {
    let mut text = String::from("limits:\n");
    for (limit, amount_override) in record {
        let _ = match amount_override {
            Override::Amount(offset_ms, _) if *limit == ANCHOR => {
                let anchor = Timestamp::from_millisecond(offset_ms.cast_signed()).unwrap_or_default();
                text.insert_str(0, &format!("anchor: {anchor}\n"));
                Ok(())
            }
            Override::Unlimited => writeln!(text, "  {limit}: unlimited"),
            Override::Amount(amount, None) => writeln!(text, "  {limit}: {amount}"),
            Override::Amount(amount, Some(burst)) => {
                writeln!(text, "  {limit}: {{ amount: {amount}, burst: {burst} }}")
            }
        };
    }
    text
}
