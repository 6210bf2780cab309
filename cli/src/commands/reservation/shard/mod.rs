//! `holdfast shard`: commands on emergency shards.
//!
//! An operator can also issue a shard to a *limiter*: another rate limiter or cluster, which gets a fixed budget.

mod lasting;

use std::collections::BTreeMap;
use std::iter::once_with;

use holdfast_client::{Amounts, Client, v1};
use holdfast_ledger::ids::{GatewayName, RouteName, ShardId, TenantId};
use holdfast_proto::json;
use serde_json::{Value, json};

use self::lasting::Traffic;
use crate::calls::{self, actor};
use crate::commands::money;
use crate::failure::{Failure, Outcome};
use crate::listing::Listing;
use crate::output::{Rows, document, print};
use crate::parse::{self, UnitAmount};
use crate::settings::Settings;
use crate::show::{Money, amounts_text, format_rough_duration, instant, name, shard_state, unit};
use holdfast_proto::words::Word;

/// Commands on shards.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the shards, their holders, about how long each would last in an outage, and the total that is not yet accounted for
    List {
        /// Only shards of this tenant
        #[arg(long)]
        tenant: Option<String>,
        /// Only shards of this gateway or limiter
        #[arg(long)]
        gateway: Option<String>,
        /// Also shards that have ended, while the cluster still remembers them
        #[arg(long)]
        all: bool,
    },
    /// Give another limiter or cluster a fixed budget; only its slots are returned
    Issue(Issue),
    /// Book the usage of a shard whose gateway does not come back, or correct a usage that was unknown
    Close(Close),
    /// List the keys that sign shards and the registered gateways, or remove a key
    Keys {
        /// Remove this key; all shards that it signed become invalid at once. Give the node another key first
        #[arg(long, value_name = "KEY")]
        remove: Option<String>,
    },
}

/// Options of `shard issue`.
#[derive(Debug, clap::Args)]
pub struct Issue {
    /// The limiter's name
    #[arg(long)]
    limiter: GatewayName,
    /// The tenant that pays
    #[arg(long)]
    tenant: TenantId,
    /// The route of the requests
    #[arg(long)]
    route: RouteName,
    /// The model, if the plan has limits by model
    #[arg(long)]
    model: Option<String>,
    /// The region, if the plan has limits by region
    #[arg(long)]
    region: Option<String>,
    /// Amount of a unit, for example tokens=100000; may be repeated. Either all amounts are issued or none
    #[arg(long = "amount", value_name = "UNIT=AMOUNT", value_parser = parse::unit_amount, required = true)]
    amount: Vec<UnitAmount>,
    /// How long slots are held [default: a year]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration_ms)]
    ttl: Option<u64>,
    /// The shard's id; repeat a command with the same id if its response was lost [default: a new id]
    #[arg(long)]
    id: Option<ShardId>,
}

/// Options of `shard close`.
#[derive(Debug, clap::Args)]
pub struct Close {
    /// The shard's id
    id: ShardId,
    /// Usage of a unit, for example tokens=800; may be repeated. Only a refund can lower it later: if the gateway may return, wait or use --unknown
    #[arg(long = "actual", value_name = "UNIT=AMOUNT", value_parser = parse::unit_amount)]
    actual: Vec<UnitAmount>,
    /// The usage is unknown: the whole shard counts as used. You can correct it once, with --actual
    #[arg(long, conflicts_with = "actual")]
    unknown: bool,
    /// Book a usage of more than twice the shard
    #[arg(long, requires = "actual")]
    force: bool,
    /// How you know it; recorded
    #[arg(long)]
    reason: String,
}

/// Runs the command.
pub async fn run(settings: &Settings, command: Command) -> Outcome {
    let client = calls::client(settings)?;
    match command {
        Command::List { tenant, gateway, all } => list(settings, &client, tenant, gateway, all).await,
        Command::Issue(args) => issue(settings, &client, args).await,
        Command::Close(args) => close(settings, &client, args).await,
        Command::Keys { remove: Some(key) } => remove(settings, &client, &key).await,
        Command::Keys { remove: None } => list_keys(settings, &client).await,
    }
}

async fn list(
    settings: &Settings,
    client: &Client,
    tenant: Option<String>,
    gateway: Option<String>,
    all: bool,
) -> Outcome {
    let mut list = Listing::new(settings.output, "shards", TITLES.into_iter().chain(["lasts"]));
    // The list is of use also to somebody who may not read the usage record.
    let traffic = Traffic::read(client, tenant.as_deref()).await.ok();
    let mut request = v1::ListShardsRequest { tenant, gateway, all, ..Default::default() };
    let mut out = BTreeMap::new();
    let mut money = Money::default();
    loop {
        let page = client.shards(request.clone()).await;
        let v1::ListShardsResponse { shards, more } =
            page.map_err(|error| calls::failure("shard list", error))?;
        money = money::load_page_format(settings, client, money, units(&shards)).await;
        let lives = traffic.as_ref().map(|traffic| traffic.estimate_lives(&shards)).unwrap_or_default();
        for (at, shard) in shards.iter().enumerate() {
            add_outstanding(&mut out, shard);
            let lasts_ms = lives.get(at).copied().flatten();
            let lasts = lasts_ms.map(format_life).unwrap_or_default();
            list.add(
                || document! { ..json::Shard::of(shard), lasts_ms },
                once_with(|| row(shard, &money).into_iter().chain([lasts])),
            );
        }
        request.after = if more { shards.last().map(|shard| shard.id.clone()) } else { None };
        if !list.end_page()? || request.after.is_none() {
            let sums = json::Counts::from_iter(out.iter().map(|(number, sum)| (unit(*number), *sum)));
            return list.end(document! { out: sums }, "no shards found\n", &outstanding_text(&out, &money));
        }
    }
}

fn format_life(ms: u64) -> String {
    if ms < 120_000 { format!("{} s", ms / 1_000) } else { format_rough_duration(ms) }
}

fn units(shards: &[v1::ShardEntry]) -> impl Iterator<Item = i32> {
    let amounts = shards.iter().filter_map(|shard| shard.amounts.as_ref());
    amounts.flat_map(|amounts| &amounts.amounts).map(|part| part.unit)
}

/// Adds the amounts of a gateway's shard to `sums` if it is issued or expired, since its usage is then not reported
/// yet. The keys of `sums` are the protobuf numbers of the units.
fn add_outstanding(sums: &mut BTreeMap<i32, u64>, shard: &v1::ShardEntry) {
    let open = [v1::ShardState::Issued as i32, v1::ShardState::Expired as i32];
    if shard.limiter || !open.contains(&shard.state) {
        return;
    }
    for v1::UnitAmount { unit, amount } in shard.amounts.iter().flat_map(|all| &all.amounts) {
        let sum = sums.entry(*unit).or_default();
        *sum = sum.saturating_add(*amount);
    }
}

fn outstanding_text(sums: &BTreeMap<i32, u64>, money: &Money) -> String {
    let sums: Vec<String> = sums.iter().map(|(unit, sum)| money.with_unit(*unit, *sum)).collect();
    let out = if sums.is_empty() { "nothing".to_owned() } else { sums.join(", ") };
    format!("total not accounted for: {out}\n")
}

const TITLES: [&str; 9] =
    ["shard", "holder", "tenant", "route", "state", "amounts", "until", "used", "unknown"];

fn row(shard: &v1::ShardEntry, money: &Money) -> [String; 9] {
    let subject = shard.subject.clone().unwrap_or_default();
    [
        shard.id.clone(),
        shard.holder.clone(),
        name(&subject.tenant),
        name(&subject.route),
        shard_state(shard.state).to_owned(),
        amounts_text(shard.amounts.as_ref(), money),
        instant(shard.expires_at_ms),
        amounts_text(shard.spent.as_ref(), money),
        amounts_text(shard.unknown.as_ref(), money),
    ]
}

async fn show(settings: &Settings, client: &Client, shard: &v1::ShardEntry) -> Outcome {
    let money = money::load_format(settings, client, units(std::slice::from_ref(shard))).await;
    settings.output.show(&json::Shard::of(shard), || {
        let mut rows = Rows::new(TITLES);
        let mut out = BTreeMap::new();
        rows.add(row(shard, &money));
        add_outstanding(&mut out, shard);
        rows.text() + &outstanding_text(&out, &money)
    })
}

async fn issue(settings: &Settings, client: &Client, args: Issue) -> Outcome {
    let amounts = money::resolve_amounts(client, &args.amount).await?;
    let now_ms = client.ask_ledger_ms().await;
    let id = args.id.unwrap_or_else(|| ShardId::from_parts(now_ms, rand::random()));
    let request = v1::IssueBudgetRequest {
        id: id.to_string(),
        limiter: args.limiter.to_string(),
        subject: Some(v1::ShardSubject {
            tenant: args.tenant.to_string(),
            route: args.route.to_string(),
            model: args.model,
            region: args.region,
        }),
        amounts: Some(amounts.into()),
        ttl_ms: args.ttl,
        actor: actor(),
    };
    let answer = client.issue_budget(request).await;
    let shard = answer.map_err(|error| calls::failure(&format!("shard issue --id {id}"), error))?;
    show(settings, client, &shard).await
}

async fn close(settings: &Settings, client: &Client, args: Close) -> Outcome {
    let Close { id, actual, unknown, force, reason } = args;
    let what = format!("shard close {id}");
    let spent = money::resolve_amounts(client, &actual).await?;
    if spent.is_empty() && !unknown {
        return Err(Failure::usage(
            "no usage is given: add --actual UNIT=AMOUNT, for example tokens=0, or --unknown",
        ));
    }
    let shard = read_shard(client, id).await?;
    if !force && shard.limiter && !spent.is_empty() {
        let failure = Failure::usage("a limiter's shard counts as used in full, whatever usage is given");
        return Err(
            failure.advise("Nothing was changed. To close it so, pass --unknown instead of --actual.")
        );
    }
    if !force && !shard.limiter {
        refuse_unlikely_usage(settings, client, &shard, &spent).await?;
    }
    let mut request = v1::CloseShardRequest {
        id: id.to_string(),
        actor: actor(),
        reason,
        spent: Some(spent.into()),
        ..Default::default()
    };
    if unknown {
        request.unknown = shard.amounts;
    }
    let answer = client.close_shard(request).await.map_err(|error| calls::failure(&what, error))?;
    show(settings, client, &answer).await
}

/// Requests can use somewhat more than their shard. Far more is probably a typing error.
async fn refuse_unlikely_usage(
    settings: &Settings,
    client: &Client,
    shard: &v1::ShardEntry,
    spent: &Amounts,
) -> Outcome {
    let id = &shard.id;
    let amounts = shard.amounts.clone().unwrap_or_default().amounts;
    for (unit, used) in spent.iter() {
        let number = unit.number();
        let Some(part) =
            amounts.iter().find(|part| part.unit == number && used > part.amount.saturating_mul(2))
        else {
            continue;
        };
        let money = money::load_currency_format(settings, client).await;
        let [used, had] = [used, part.amount].map(|amount| money.with_unit(number, amount));
        let failure =
            Failure::usage(format!("shard close {id}: did it really use {used}? It had only {had}"));
        return Err(
            failure.advise("Nothing was booked. If the figure is right, repeat the command with --force.")
        );
    }
    Ok(())
}

async fn read_shard(client: &Client, id: ShardId) -> Outcome<v1::ShardEntry> {
    // Shards are listed in the order of their ids. So the page after `id - 1` begins with this shard, if it exists.
    let after = Some(ShardId(id.0.saturating_sub(1)).to_string());
    let request = v1::ListShardsRequest { all: true, after, entries_max: 1, ..Default::default() };
    let page = client.shards(request).await.map_err(|error| calls::failure("shard close", error))?;
    let found = page.shards.into_iter().find(|shard| shard.id == id.to_string());
    found.ok_or_else(|| Failure::failed(format!("there is no shard {id}")))
}

async fn list_keys(settings: &Settings, client: &Client) -> Outcome {
    let mut list = Listing::new(settings.output, "gateways", ["gateway", "boot epoch", "registered"]);
    let mut after = String::new();
    loop {
        let page = client.shard_keys_page(&after).await;
        let page = page.map_err(|error| calls::failure("shard keys", error))?;
        if after.is_empty() && !settings.output.is_json() {
            print(&format!("{}\n", keys_text(&page.keys)))?;
        }
        for gateway in &page.gateways {
            let at = instant(gateway.registered_at_ms);
            let row = || [gateway.name.clone(), gateway.boot_epoch.to_string(), at];
            list.add(|| json::Gateway::of(gateway), once_with(row));
        }
        after = page.next;
        if !list.end_page()? || after.is_empty() {
            let keys = Value::from_iter(page.keys.iter().map(key_document));
            return list.end(document! { cluster: page.cluster_id, keys }, "no gateway is registered\n", "");
        }
    }
}

fn key_document(key: &v1::ShardKeyEntry) -> Value {
    json!({
        "id": key.id,
        "public_key": hex::encode(&key.public_key),
        "added_at": instant(key.added_at_ms),
        "actor": key.actor,
    })
}

fn keys_text(keys: &[v1::ShardKeyEntry]) -> String {
    let mut rows = Rows::new(["key", "public key", "added", "by"]);
    for key in keys {
        let v1::ShardKeyEntry { id, public_key, added_at_ms, actor } = key;
        rows.add([id.clone(), hex::encode(public_key), instant(*added_at_ms), actor.clone()]);
    }
    rows.text()
}

async fn remove(settings: &Settings, client: &Client, key: &str) -> Outcome {
    let changed = client.remove_shard_key(key, &actor()).await;
    let changed = changed.map_err(|error| calls::failure("shard keys --remove", error))?;
    settings.output.show(&json!({ "changed": changed }), || {
        if changed {
            format!("key {key} removed; the shards that it signed are invalid\n")
        } else {
            format!("nothing changed: there is no key {key}\n")
        }
    })
}
