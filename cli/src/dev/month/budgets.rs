//! Sets budgets that fit the made-up past usage of a demo cluster. The budgets in the sample plans are much too large
//! or much too small for that usage.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_ledger::labels::{LineageId, SetAmount};
use holdfast_ledger::plan::Override;
use holdfast_ledger::record::{Lane, LineageKey};
use holdfast_ledger::{Book, Command, Labels, Plan};

use super::cast::{Caller, TEAMS};
use super::play::{OPERATOR, amounts_of, labels};
use super::schedule::{DAY_MS, Schedule, Step};
use crate::dev::company::parse_name;
use crate::failure::Outcome;

/// The id of a team's money limit in each of the two sample plans.
const TEAM_MONEY: [&str; 2] = ["team-month", "tenant-money-month"];
/// The budget of a department and that of the company, in percent of what they use in 30 days.
const GROUP_ROOM_PERCENT: u64 = 150;
/// Each budget in money has at least this much beyond 30 days of use, in millionths: the live traffic needs it.
const MONEY_ROOM_MIN: u64 = 60_000_000;

/// Names a budget as `(limit, team, person, department)`. Parts that the limit's scope lacks are `None`.
type Subject<'a> = (&'a str, Option<&'a str>, Option<&'a str>, Option<&'a str>);

/// The budgets of teams, departments and the company, as far as the plan has such limits.
pub fn make_all(plan: &Plan, schedule: &Schedule) -> Outcome<Vec<Command>> {
    // The tokens and the money (in millionths) that each team uses in the whole schedule.
    let mut used: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for (_, step) in &schedule.steps {
        if let Step::Call(call) = step {
            let (tokens, micros) = amounts_of(plan, call.model, call.tokens);
            let sum = used.entry(call.caller.team.name).or_default();
            *sum = (sum.0 + tokens, sum.1 + micros);
        }
    }
    let days = ((schedule.time_ms.end - schedule.time_ms.start) / DAY_MS).max(1);
    let mut budgets: BTreeMap<Subject<'_>, u64> = BTreeMap::new();
    for team in &TEAMS {
        let (tokens, micros) =
            used.get(team.name).map_or((0, 0), |sum| (sum.0 * 30 / days, sum.1 * 30 / days));
        let money = |percent: u64| (micros * percent / 100).max(micros + MONEY_ROOM_MIN);
        let mut add = |subject: Subject<'static>, amount: u64| *budgets.entry(subject).or_default() += amount;
        for limit in TEAM_MONEY {
            add((limit, Some(team.name), None, None), money(team.room_percent));
        }
        add(("tenant-tokens-month", Some(team.name), None, None), (tokens * 3).max(5_000_000));
        add(("department-month", None, None, Some(team.department)), money(GROUP_ROOM_PERCENT));
        add(("company-month", None, None, None), money(GROUP_ROOM_PERCENT));
    }
    budgets.retain(|subject, _| plan.limits.iter().any(|limit| limit.id.as_str() == subject.0));
    budgets
        .into_iter()
        .map(|(subject, amount)| set_amount(subject, round_up(amount)).map(Command::SetAmount))
        .collect()
}

/// Makes the command that sets a budget so that about `percent` of it is already spent. It takes the person's budget if
/// that has usage, or else the team's. The amount is rounded up to whole dollars. `None`: nothing is spent yet in this
/// month.
pub fn tighten(book: &Book, caller: &Caller, percent: u64, at_ms: u64) -> Outcome<Option<Command>> {
    let user = caller.person.map(parse_name).transpose()?;
    let balances = book.quota(&parse_name(caller.team.name)?, user.as_ref(), at_ms);
    let personal_limit = caller.person.map(|person| ("person-month", Some(person)));
    let new_budget = personal_limit.into_iter().chain(TEAM_MONEY.map(|limit| (limit, None))).find_map(
        |(limit, person)| {
            let balance =
                balances.iter().find(|balance| balance.limit.as_str() == limit && balance.used > 0)?;
            Some(((limit, Some(caller.team.name), person, None), balance.used * 100 / percent))
        },
    );
    new_budget
        .map(|(subject, amount)| {
            set_amount(subject, amount.next_multiple_of(1_000_000)).map(Command::SetAmount)
        })
        .transpose()
}

pub fn set_amount((limit, team, person, department): Subject<'_>, amount: u64) -> Outcome<SetAmount> {
    let tenant = team.map(parse_name).transpose()?;
    let user = person.map(parse_name).transpose()?;
    let key = LineageKey {
        limit: parse_name(limit)?,
        tenant,
        user,
        route: None,
        model: None,
        region: None,
        lane: Lane::Enforced,
    };
    let labels = department.map_or(Ok(Labels::NONE), |department| labels("department", department))?;
    Ok(SetAmount {
        subject: Arc::new(LineageId::new(&key, &labels)),
        amount: Some(Override::Amount { amount, burst: None }),
        actor: parse_name(OPERATOR)?,
    })
}

/// To a figure that a person would choose: 230 becomes 250, and 1 730 becomes 2 000.
fn round_up(amount: u64) -> u64 {
    amount.next_multiple_of((10_u64.pow(amount.max(1).ilog10()) / 2).max(1))
}
