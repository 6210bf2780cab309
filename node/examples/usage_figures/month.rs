//! A month of a company's requests, applied to a replica with a record.

use std::path::Path;
use std::sync::Arc;

use holdfast_ledger::command::{EpochBounds, PublishPlan, Request, Reserve, Sender, Settle, Start};
use holdfast_ledger::plan::TokenClasses;
use holdfast_ledger::rules::RULES_VERSION_MAX;
use holdfast_ledger::{Amounts, Answer, Command, Labels, Plan, ReservationId, SentLabels, Unit};
use holdfast_node::replica::{NoEffects, Replica};
use holdfast_node::storage::RealDisk;
use holdfast_node::usage::{Retention, UsageRecord};
use holdfast_proto::{usage, v1};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// 2026-11-01 in UTC.
pub const START_MS: u64 = 1_793_491_200_000;
pub const DAY_MS: u64 = 86_400_000;

const PLAN: &str = "schema: admissionBudget.v1
currency: USD
prices:
  models:
    '*': { input: 2.50 USD, output: 10 USD, cached: 0.25 USD }
labels:
  cost-centre: { from: credential }
routes:
  - name: chat
limits:
  user-day: { scope: user, unit: micros, period: { limit: 1000000 USD, every: day } }
  team-month: { scope: tenant, unit: micros, period: { limit: 100000000 USD, every: month } }
  team-rate: { scope: tenant, unit: requests, bucket: { amount: 1000000, per: 1s } }
";

pub type Error = Box<dyn std::error::Error>;

/// The record in a directory. `bytes_max` is as in [`Retention`].
pub fn open_record(dir: &Path, bytes_max: u64) -> Result<Arc<UsageRecord>, Error> {
    let retention = Retention { bytes_max, ..Retention::default() };
    Ok(Arc::new(UsageRecord::open(Arc::new(RealDisk::new(dir)?), "month", retention)?))
}

/// Applies `requests` requests of so many users, spread over 30 days. Users have 10 colleagues each, and use 4 models.
pub fn month(
    record: &Arc<UsageRecord>,
    requests: u64,
    users: u64,
    rules_version: u32,
) -> Result<Replica, Error> {
    let replica = Replica::new(Box::new(NoEffects), RULES_VERSION_MAX).with_record(Arc::clone(record));
    let (plan, mut index, mut random) =
        (Arc::new(Plan::parse(PLAN).map_err(|errors| format!("{errors:?}"))?), 0, StdRng::seed_from_u64(1));
    let mut apply = |at_ms: u64, bounds: &[EpochBounds], commands: &[Command]| -> Result<(), Error> {
        index += 1;
        let answers =
            replica.apply(index, 1, holdfast_proto::log::encode_entry(at_ms, bounds, commands))?.answers;
        let refusal = answers.iter().find(|answer| matches!(answer, Answer::Refused(_)));
        refusal.map_or(Ok(()), |refusal| Err(format!("{refusal:?}").into()))
    };
    let bounds = plan.calendars().into_iter().map(|calendar| {
        let days = if calendar.period == holdfast_ledger::plan::Period::Day {
            (0..40).collect()
        } else {
            vec![0, 30, 61]
        };
        EpochBounds { calendar, bounds_ms: days.into_iter().map(|day| START_MS + day * DAY_MS).collect() }
    });
    let publish = PublishPlan {
        expected_generation: None,
        force: false,
        document: PLAN.into(),
        plan: plan.clone(),
        actor: "ops".parse()?,
    };
    let raise = Command::RaiseRules { rules_version, actor: None };
    apply(START_MS, &[], &[raise])?;
    apply(START_MS, &bounds.collect::<Vec<_>>(), &[Command::PublishPlan(publish)])?;
    for number in 0..requests {
        let at_ms = START_MS + number * 30 * DAY_MS / requests;
        apply(at_ms, &[], &request(&plan, &mut random, at_ms, users)?)?;
        // A node ends its block at each snapshot, and when few rows come.
        if (number + 1) % (requests / 20).clamp(1, 100_000) == 0 {
            record.sync()?;
        }
    }
    record.sync()?;
    Ok(replica)
}

/// The commands of one request, as a gateway sends them.
fn request(plan: &Plan, random: &mut StdRng, at_ms: u64, users: u64) -> Result<[Command; 3], Error> {
    let (id, user) = (ReservationId::from_parts(at_ms, random.random()), random.random_range(0..users));
    let model = format!("model-{}", random.random_range(0..4));
    let [input, output, cached] = [20_000, 2_000, 50_000].map(|most| random.random_range(1..most));
    let (tokens, price) = (
        TokenClasses { input, output, cached, ..TokenClasses::default() },
        plan.prices.as_ref().and_then(|prices| prices.price(&model)).ok_or("no price")?,
    );
    let amounts = |tokens: TokenClasses| {
        Amounts::NONE.with(Unit::Tokens, tokens.total()).with(Unit::Micros, price.cost(tokens, None))
    };
    let request = Request {
        tenant: format!("team-{}", user / 10).parse()?,
        user: Some(format!("user-{user}").parse()?),
        route: "chat".parse()?,
        model: Some(model.parse()?),
        region: None,
        other_names: Default::default(),
        labels: Default::default(),
        amounts: amounts(TokenClasses { output: 4_096, ..tokens }),
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    };
    let of_credential =
        Labels::new([("key", format!("key-{user}")), ("cost-centre", format!("cc-{}", user % 3))])?;
    let details = usage::details(v1::UsageDetails {
        gateway: "gateway-1".into(),
        upstream: "provider".into(),
        status: 200,
        price_generation: 1,
        provider_id: format!("req_{:032x}", random.random::<u128>()),
        model,
        ..usage::priced(Some(price), tokens, None)
    });
    let (operation, request_digest) =
        (format!("gateway-1/{id}").parse::<holdfast_ledger::ids::OperationId>()?, request.digest());
    let reserve = Command::Reserve(Reserve::new(id, request_digest, request));
    Ok([
        reserve
            .with_labels(SentLabels { named: Labels::NONE, of_credential })
            .sent_by(Some(&Sender::Gateway)),
        Command::Start(Start::new(id, operation.clone())),
        Command::Settle(Settle { details, ..Settle::new(id, operation, amounts(tokens)) }),
    ])
}
