//! `holdfast doctor`: checks a running cluster and its gateways, and says what to do about each finding.
//!
//! It judges what `status` shows, and the metrics that the alerts read. None of this needs a quorum.

mod checks;
mod elections;
mod findings;
mod models;
mod names;
mod orphans;
mod page;
mod prices;
mod record;
mod shards;
pub(in crate::commands) mod sources;
mod upstreams;

use self::findings::Report;
use self::sources::{Source, Url};
use super::programs::Programs;
use crate::failure::{Failure, Outcome};
use crate::roll_call::RollCall;
use crate::settings::Settings;

/// Options of `doctor`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Exit code 1: there is a problem, or a check could not be made. Warnings alone give 0."
)]
pub struct Args {
    /// Also check this gateway, and send it your credential, for example `https://gw-1.my.internal:8080`; can be repeated
    #[arg(long = "gateway", value_name = "URL", value_delimiter = ',', value_parser = Url::parse)]
    gateways: Vec<Url>,
}

/// Everything that the checks look at.
struct Observations {
    /// The status of each cluster member.
    call: RollCall,
    /// The members and their gateways, with the rules versions that they support.
    programs: Programs,
    /// The metrics of each node.
    nodes: Vec<Source>,
    gateways: Vec<Source>,
    /// Capacity that gateways got in advance, and whose usage they have not reported.
    unreported_shards: Outcome<Vec<holdfast_client::v1::ShardEntry>>,
    tenants_without_shard: Outcome<shards::TenantsWithoutShard>,
    /// User names that still have capital letters, although `access.lower_case_users` is on.
    capitals: Outcome<names::NamesWithCapitals>,
    /// Freezes and overrides that spell a model differently from the plan's prices.
    spelt_subjects: Outcome<models::UnlistedModelSubjects>,
    /// Models whose imported price is older than this program's.
    old_prices: Outcome<std::collections::BTreeSet<String>>,
    unused_shard_routes: Outcome<Vec<String>>,
    /// What names something that the plan lacks.
    orphans: Outcome<Vec<String>>,
    /// Providers' quotas and other global limits that admit nothing now.
    full_balances: Outcome<upstreams::FullBalances>,
    /// Whether this is `holdfast up`, which is meant to have one node.
    is_one_server: bool,
    /// A sentence about the end of the caller's own certificate.
    own_certificate: Option<String>,
}

/// Makes all checks. Fails if one finds a problem or could not be made.
pub async fn run(settings: &Settings, mut args: Args) -> Outcome {
    args.gateways.extend(settings.own_gateway.as_deref().and_then(|url| Url::parse(url).ok()));
    let call = RollCall::take(settings).await?;
    let programs = Programs::ask(settings, &call).await?;
    let reader = sources::Reader::new(settings)?;
    let (nodes, gateways) =
        tokio::join!(reader.read_nodes(&call), reader.read_gateways(&args.gateways, &programs.all.gateways));
    let own_certificate = settings.certificates()?.and_then(|own| own.notice());
    let unreported_shards = record::list_unreported_shards(settings).await;
    let tenants_without_shard = shards::list_tenants_without_shard(settings, &gateways).await;
    let capitals = names::find_names_with_capitals(settings, &nodes).await;
    let old_prices = prices::find_old_prices(settings).await;
    let spelt_subjects = models::find_unlisted_model_subjects(settings).await;
    let full_balances = upstreams::find_full_balances(settings).await;
    let seen = Observations {
        call,
        programs,
        nodes,
        gateways,
        unreported_shards,
        tenants_without_shard,
        capitals,
        spelt_subjects,
        old_prices,
        unused_shard_routes: shards::list_unused_routes(settings).await,
        orphans: orphans::find_orphans(settings).await,
        full_balances,
        is_one_server: settings.own_gateway.is_some(),
        own_certificate,
    };
    let report = Report::run_checks(&seen, &checks::ALL);
    settings.output.show(&report.document(&seen), || report.text(&seen))?;
    report.summary().map_or(Ok(()), |summary| Err(Failure::failed(format!("doctor: {summary}"))))
}
