//! The other names of a model and `key_only` at a node: who may send them, and from which rules version on.

use holdfast_ledger::credential::Holder;
use holdfast_ledger::rules::RULES_FLOOR;
use holdfast_proto::{ErrorReason, Failure, v1};
use tonic::Request;
use v1::batch_answer::Outcome;
use v1::limits_client::LimitsClient;

use crate::access::{ADMIN, closed, set, tenant, with};
use crate::client::{Ledger, assert_invalid, id, receipt, reserve};
use crate::cluster::{Cluster, eventually};

const PLAN: &str = "schema: admissionBudget.v1
routes:
  - { name: smart, match: { model: smart } }
  - { name: rest, match: { route: '*' } }
limits:
  team: { scope: tenant, unit: tokens, period: { limit: 5000, every: lifetime } }
";
pub const GATEWAY: &str = "hf_edge_secret";
pub const APP: &str = "hf_app_secret";

/// A closed cluster with the keys of a gateway and of the tenant acme.
async fn found(rules_version: u32) -> Cluster {
    found_with_plan(rules_version, PLAN).await
}

/// As [`found`], with another plan.
pub async fn found_with_plan(rules_version: u32, plan: &str) -> Cluster {
    let cluster = Cluster::found(1, |config| {
        closed(config);
        config.rules_version = rules_version;
    });
    let admin = with(&cluster, ADMIN).await;
    eventually("the node leads", async || admin.publish_plan(plan, None, false, "ops").await.ok()).await;
    admin.set_credential(&set("edge", Holder::Gateway)).await.unwrap();
    admin.set_credential(&set("app", tenant("acme"))).await.unwrap();
    cluster
}

pub fn signed<T>(secret: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("authorization", format!("Bearer {secret}").parse().unwrap());
    request
}

fn other_names() -> Vec<String> {
    vec!["smart".to_owned()]
}

fn reserve_big(tokens: u64, options: v1::ReserveOptions) -> v1::ReserveRequest {
    let mut wire = reserve(&id(), "acme", tokens);
    wire.request.as_mut().unwrap().model = Some("big".into());
    wire.options = Some(options);
    wire
}

fn named_reserve() -> v1::ReserveRequest {
    reserve_big(1, v1::ReserveOptions { other_names: other_names(), ..Default::default() })
}

fn named_report() -> v1::ReportRequest {
    let request = named_reserve().request;
    v1::ReportRequest { id: id(), request, other_names: other_names(), ..Default::default() }
}

fn named_explain() -> v1::ExplainRequest {
    v1::ExplainRequest { request: named_reserve().request, other_names: other_names(), ..Default::default() }
}

fn keyed_reserve(tokens: u64) -> v1::ReserveRequest {
    let options = v1::ReserveOptions { key_only: true, ..Default::default() };
    v1::ReserveRequest { idempotency_key: Some("order-7".into()), ..reserve_big(tokens, options) }
}

/// Sends a reserve on the batched stream, with `by_gateway`.
pub async fn send_as_gateway(
    cluster: &Cluster,
    secret: &str,
    reserve: v1::ReserveRequest,
) -> Result<v1::Receipt, Failure> {
    let command = Some(v1::batch_command::Command::Reserve(reserve));
    let commands = vec![v1::BatchCommand { correlation: 1, by_gateway: true, command, ..Default::default() }];
    let messages = futures_util::stream::iter([v1::BatchRequest { commands }]);
    let messages = futures_util::StreamExt::chain(messages, futures_util::stream::pending());
    let mut ledger = Ledger::new(cluster.channel(0));
    let mut answers = ledger.batch(signed(secret, messages)).await.unwrap().into_inner();
    match answers.message().await.unwrap().unwrap().answers.remove(0).outcome.unwrap() {
        Outcome::Answer(answer) => Ok(receipt(answer)),
        Outcome::Failure(failure) => Err(Failure::try_from(failure).unwrap()),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_gateways_and_operators_book_with_other_names() {
    let cluster = found(RULES_FLOOR).await;
    let mut ledger = Ledger::new(cluster.channel(0));
    for secret in [GATEWAY, ADMIN] {
        let reserved = ledger.reserve(signed(secret, named_reserve())).await.unwrap();
        assert_eq!(receipt(reserved.into_inner()).route, "smart");
        let reported = ledger.report(signed(secret, named_report())).await.unwrap();
        assert_eq!(receipt(reported.into_inner()).route, "smart");
        assert_eq!(send_as_gateway(&cluster, secret, named_reserve()).await.unwrap().route, "smart");
    }

    assert_invalid(ledger.reserve(signed(APP, named_reserve())).await, "other_names");
    let report = v1::ReportRequest { by_gateway: true, ..named_report() };
    assert_invalid(ledger.report(signed(APP, report)).await, "other_names");
    let refused = send_as_gateway(&cluster, APP, named_reserve()).await.unwrap_err();
    assert!(refused.reason == ErrorReason::Invalid && refused.message.contains("other_names"), "{refused}");
    let explained = LimitsClient::new(cluster.channel(0)).explain(signed(APP, named_explain())).await;
    assert_eq!(explained.unwrap().into_inner().route, "smart");

    let too_many = (0..1_000).map(|number| format!("model-{number}")).collect();
    let too_long = reserve_big(1, v1::ReserveOptions { other_names: too_many, ..Default::default() });
    assert_invalid(ledger.reserve(signed(GATEWAY, too_long)).await, "options.other_names");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_gateways_retry_is_known_by_its_key_alone() {
    let cluster = found(RULES_FLOOR).await;
    let first = send_as_gateway(&cluster, GATEWAY, keyed_reserve(1)).await.unwrap();
    assert_eq!(send_as_gateway(&cluster, GATEWAY, keyed_reserve(2)).await.unwrap().id, first.id);

    let refused = send_as_gateway(&cluster, APP, keyed_reserve(2)).await.unwrap_err();
    assert!(refused.reason == ErrorReason::Invalid && refused.message.contains("key_only"), "{refused}");
    let without_mark = Ledger::new(cluster.channel(0)).reserve(signed(GATEWAY, keyed_reserve(2))).await;
    assert_invalid(without_mark, "key_only");
}
