//! Turns the schedule of a demo cluster's made-up past into ledger commands and applies them. They are the commands
//! that a gateway and an operator would send.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_ledger::answer::Reason;
use holdfast_ledger::command::{Freeze, PublishPlan, Request, Reserve, Sender, SetCredential, Settle, Start};
use holdfast_ledger::credential::{Credential, Holder, SecretHash};
use holdfast_ledger::labels::{KEY, SetTenantLabels};
use holdfast_ledger::plan::{Price, TokenClasses};
use holdfast_ledger::record::FreezeScope;
use holdfast_ledger::traffic::{NamedRefusals, ReportTraffic};
use holdfast_ledger::usage::Who;
use holdfast_ledger::{Amounts, Answer, Command, Labels, Plan, Rejection, ReservationId, SentLabels, Unit};
use holdfast_node::backup::Past;
use holdfast_proto::{usage, v1};

use super::budgets;
use super::cast::{CALLERS, Caller, TEAMS};
use super::schedule::{Call, Schedule, Step};
use crate::commands::access::key::make_secret;
use crate::dev::company::parse_name;
use crate::failure::{Failure, Outcome};

/// The actor of all events.
pub const OPERATOR: &str = "demo";
/// The gateway and the upstream of all rows. It marks them as made up, also in an export.
const MARK: &str = "demo";

struct Player<'a> {
    past: &'a mut Past,
    plan: Arc<Plan>,
    /// The settle commands of running requests, ordered by the time at which each request ends, in ms.
    running: BTreeMap<(u64, ReservationId), Command>,
}

/// Publishes the plan and plays all steps.
pub fn play(past: &mut Past, document: &str, schedule: &Schedule) -> Outcome {
    let plan = Plan::parse(document).map_err(|problems| make_failure(format!("{problems:?}")))?;
    let mut player = Player { past, plan: Arc::new(plan), running: BTreeMap::new() };
    player.set_up(document, schedule)?;
    for (at_ms, step) in &schedule.steps {
        player.settle_until(*at_ms, *at_ms)?;
        match step {
            Step::Call(call) => player.call(*at_ms, call)?,
            Step::Freeze(caller) => player.freeze(*at_ms, caller)?,
            Step::Tighten(caller, percent) => {
                let set = budgets::tighten(player.past.book(), caller, *percent, *at_ms)?;
                set.map_or(Ok(()), |set| player.apply_or_fail(*at_ms, set))?;
            }
        }
    }
    player.settle_until(u64::MAX, schedule.time_ms.end)?;
    player.apply_or_fail(schedule.time_ms.end, Command::Tick)
}

impl Player<'_> {
    fn set_up(&mut self, document: &str, schedule: &Schedule) -> Outcome {
        let plan = Arc::clone(&self.plan);
        let document = document.into();
        let publish = PublishPlan {
            expected_generation: None,
            force: false,
            document,
            plan,
            actor: parse_name(OPERATOR)?,
        };
        let mut commands = vec![Command::PublishPlan(publish)];
        for team in &TEAMS {
            let tenant = parse_name(team.name)?;
            let set = labels("department", team.department)?;
            if !self.plan.tenant_labels.contains_key(&tenant) {
                let set = SetTenantLabels { tenant, set, unset: Vec::new(), actor: parse_name(OPERATOR)? };
                commands.push(Command::SetTenantLabels(Box::new(set)));
            }
        }
        for caller in CALLERS {
            let id = parse_name(caller.key)?;
            let credential = Credential {
                // Nobody learns this secret.
                secret_hash: SecretHash::of(&make_secret(&id)?),
                holder: Holder::Tenant {
                    tenant: parse_name(caller.team.name)?,
                    user: caller.person.map(parse_name).transpose()?,
                },
                label: "demo data".to_owned(),
                expires_at_ms: None,
            };
            commands.push(Command::SetCredential(SetCredential {
                id,
                credential,
                actor: parse_name(OPERATOR)?,
            }));
        }
        commands.extend(budgets::make_all(&self.plan, schedule)?);
        commands.into_iter().try_for_each(|command| self.apply_or_fail(schedule.time_ms.start, command))
    }

    fn call(&mut self, at_ms: u64, call: &Call) -> Outcome {
        // Reserve more than will be used, as a gateway does: twice the output, and no discount for cached tokens.
        let longest = TokenClasses {
            input: call.tokens.prompt(),
            output: call.tokens.output * 2,
            ..TokenClasses::default()
        };
        let request =
            Request { amounts: self.amounts(call.model, longest), ..request(call.caller, call.model)? };
        let run = if self.plan.labels.contains_key("run") { call.run.as_ref() } else { None };
        let named = run.map_or(Ok(Labels::NONE), |run| labels("run", run))?;
        let sent = SentLabels { named, of_credential: labels(KEY, call.caller.key)? };
        let id = ReservationId::from_parts(at_ms, rand::random());
        let reserve = Reserve::new(id, request.digest(), request.clone());
        let reserve = Command::Reserve(reserve).with_labels(sent.clone()).sent_by(Some(&Sender::Gateway));
        if let Answer::Refused(refusal) = self.past.apply(at_ms, reserve) {
            let rejection = refusal.rejection().ok_or_else(|| make_failure(format!("{refusal:?}")))?;
            return self.report_refusal(at_ms, request, sent.of_credential, rejection);
        }
        let operation: holdfast_ledger::ids::OperationId = parse_name(&id.to_string())?;
        self.apply_or_fail(at_ms, Command::Start(Start::new(id, operation.clone())))?;
        let Some(lasts_ms) = call.lasts_ms else { return Ok(()) };
        let used = if call.status == 200 { call.tokens } else { TokenClasses::default() };
        let details = v1::UsageDetails {
            gateway: MARK.to_owned(),
            upstream: MARK.to_owned(),
            model: call.model.to_owned(),
            status: call.status,
            waited_ms: call.waited_ms,
            price_generation: 1,
            ..usage::priced(price_of(&self.plan, call.model), used, None)
        };
        let settle = Settle::new(id, operation, self.amounts(call.model, used));
        self.running.insert(
            (at_ms + lasts_ms, id),
            Command::Settle(Settle { details: usage::details(details), ..settle }),
        );
        Ok(())
    }

    fn report_refusal(
        &mut self,
        at_ms: u64,
        request: Request,
        labels: Labels,
        rejection: &Rejection,
    ) -> Outcome {
        let who = Who {
            tenant: Some(request.tenant),
            user: request.user,
            labels,
            route: None,
            model: None,
            region: None,
        };
        let limit = (rejection.reason != Reason::Frozen).then(|| rejection.limit.clone());
        let report = ReportTraffic {
            gateway: parse_name(MARK)?,
            sequence: self.past.book().revision(),
            answered: Vec::new(),
            refused: Vec::new(),
            named: vec![NamedRefusals { who, limit, reason: Some(rejection.reason), requests: 1 }],
        };
        self.apply_or_fail(at_ms, Command::ReportTraffic(report))
    }

    fn freeze(&mut self, at_ms: u64, caller: &Caller) -> Outcome {
        let request = request(caller, caller.work.models[0].1)?;
        let route = self
            .plan
            .route_for(&request)
            .ok_or_else(|| make_failure(format!("no route for {}", caller.key)))?;
        let scope = FreezeScope::of_route(request.tenant, request.user, route.name.clone());
        let reason = "its secret was found in a public repository".to_owned();
        let freeze = Command::Freeze(Freeze {
            scope,
            actor: parse_name(OPERATOR)?,
            reason,
            labels: labels(KEY, caller.key)?,
        });
        self.apply_or_fail(at_ms, freeze)
    }

    /// Settles the requests that end by `due_ms`. Each is settled at its own end, or at `latest_ms` if that is earlier.
    fn settle_until(&mut self, due_ms: u64, latest_ms: u64) -> Outcome {
        while let Some(first) = self.running.first_entry().filter(|first| first.key().0 <= due_ms) {
            let ((at_ms, _), settle) = first.remove_entry();
            self.apply_or_fail(at_ms.min(latest_ms), settle)?;
        }
        Ok(())
    }

    fn amounts(&self, model: &str, tokens: TokenClasses) -> Amounts {
        let (tokens, micros) = amounts_of(&self.plan, model, tokens);
        Amounts::NONE.with(Unit::Tokens, tokens).with(Unit::Micros, micros)
    }

    /// Applies a command that the ledger is expected to accept.
    fn apply_or_fail(&mut self, at_ms: u64, command: Command) -> Outcome {
        match self.past.apply(at_ms, command) {
            Answer::Refused(refusal) => Err(make_failure(format!("{refusal:?}"))),
            _ => Ok(()),
        }
    }
}

fn request(caller: &Caller, model: &str) -> Outcome<Request> {
    Ok(Request {
        tenant: parse_name(caller.team.name)?,
        user: caller.person.map(parse_name).transpose()?,
        route: parse_name(caller.work.route)?,
        model: Some(parse_name(model)?),
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: Amounts::NONE,
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    })
}

fn price_of<'a>(plan: &'a Plan, model: &str) -> Option<&'a Price> {
    plan.prices.as_ref()?.price(model).map(Arc::as_ref)
}

/// The number of tokens, and their price in millionths.
pub fn amounts_of(plan: &Plan, model: &str, tokens: TokenClasses) -> (u64, u64) {
    (tokens.total(), price_of(plan, model).map_or(0, |price| price.cost(tokens, None)))
}

/// One label.
pub fn labels(name: &str, value: &str) -> Outcome<Labels> {
    Labels::new([(name, value)]).map_err(|error| make_failure(error.to_string()))
}

fn make_failure(problem: String) -> Failure {
    Failure::failed(format!("cannot make the demo data: {problem}")).advise("Start without it: --days 0.")
}
