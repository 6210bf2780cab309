//! Quota lines in answers, with a real node and a real client.

use futures_util::{StreamExt, stream};
use holdfast_client::{CallError, Client, Failure, Request, v1};

use crate::client::publish;
use crate::cluster::Cluster;

/// A plan whose limits do not depend on the time, so that lines only change by commands. The limit `models` has a separate
/// account for each model.
const PLAN: &str = "
schema: admissionBudget.v1
routes:
  - { name: chat.generate, hold_ttl: 1h }
limits:
  all: { scope: global, unit: tokens, period: { limit: 100000, every: lifetime } }
  models: { scope: tenant+model, unit: tokens, period: { limit: 1000, every: lifetime } }
  tokens: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime } }
  users: { scope: tenant+user, unit: tokens, period: { limit: 90, every: lifetime } }
";

fn request(tokens: u64) -> Request {
    Request::new("acme", "chat.generate").user("u1").model("large").tokens(tokens)
}

async fn asked(client: &Client) -> Vec<v1::QuotaLine> {
    client.quota("acme", Some("u1")).await.unwrap().lines
}

/// Limit, used, held and remaining.
fn figures(lines: &[v1::QuotaLine]) -> Vec<(&str, u64, u64, Option<u64>)> {
    lines.iter().map(|line| (line.limit_id.as_str(), line.used, line.held, line.remaining)).collect()
}

async fn refused(client: &Client, tokens: u64) -> Failure {
    match client.reserve(request(tokens)).await {
        Err(CallError::Rejected(failure)) => failure,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_brings_what_is_left_after_it_if_that_is_wanted() {
    let cluster = Cluster::found(1, |_| {});
    let leader = cluster.leader().await;
    publish(cluster.channel(leader), PLAN).await;
    let plain = Client::connect([&cluster.configs[leader].client.listen]).await.unwrap();
    let client = plain.with_quotas();

    let mut held = client.reserve(request(60)).await.unwrap();
    let expected = [("models", 0, 60, Some(940)), ("tokens", 0, 60, Some(40)), ("users", 0, 60, Some(30))];
    assert_eq!(figures(held.quota()), expected, "and nothing of the global level");
    assert_eq!(held.quota(), asked(&plain).await);

    // The first refusal of a scope goes through the log. The next one comes from the applied book.
    for unlogged in [false, true] {
        let refused = refused(&client, 50).await;
        assert_eq!(refused.facts.unlogged_at_ms.is_some(), unlogged, "{refused:?}");
        assert_eq!(refused.facts.quota, asked(&plain).await);
        assert_eq!(figures(&refused.facts.quota), expected);
    }

    // These two commands contain only the id. The node takes the tenant from the receipt.
    held.start("op").await.unwrap();
    held.settle(holdfast_client::Amounts::NONE.with(holdfast_client::Unit::Tokens, 20)).await.unwrap();
    let expected = [("models", 20, 0, Some(980)), ("tokens", 20, 0, Some(80)), ("users", 20, 0, Some(70))];
    assert_eq!(figures(held.quota()), expected);

    // A caller that does not ask for quota lines gets none.
    assert_eq!(refused(&plain, 90).await.facts.quota, []);
    let mut held = plain.reserve(request(1)).await.unwrap();
    assert_eq!(held.quota(), []);
    held.release().await.unwrap();
    plain.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_has_its_own_lines_however_many_models_its_tenant_has() {
    const PLAN: &str = "
schema: admissionBudget.v1
routes:
  - { name: chat.generate, hold_ttl: 1h }
limits:
  a: { scope: tenant+model, unit: tokens, period: { limit: 1000, every: lifetime } }
  b: { scope: tenant+model, unit: tokens, period: { limit: 1000, every: lifetime } }
  c: { scope: tenant+model, unit: tokens, period: { limit: 1000, every: lifetime } }
";
    let cluster = Cluster::found(1, |_| {});
    let leader = cluster.leader().await;
    publish(cluster.channel(leader), PLAN).await;
    let plain = Client::connect([&cluster.configs[leader].client.listen]).await.unwrap();
    let name = |model: u32| format!("{model:0250}");
    let on =
        |model: u32, tokens: u64| Request::new("acme", "chat.generate").model(name(model)).tokens(tokens);
    let reserve = async |model: u32| plain.reserve(on(model, 1)).await.unwrap().detach();
    stream::iter(0..8_000).map(reserve).buffer_unordered(200).count().await;

    let client = plain.with_quotas();
    let is_own = |lines: &[v1::QuotaLine]| lines.iter().all(|line| line.model == Some(name(7)));
    let mut held = client.reserve(on(7, 10)).await.unwrap();
    assert_eq!((held.quota().len(), is_own(held.quota())), (3, true));
    held.start("op").await.unwrap();
    held.settle(holdfast_client::Amounts::NONE.with(holdfast_client::Unit::Tokens, 4)).await.unwrap();
    assert_eq!(figures(held.quota()), ["a", "b", "c"].map(|limit| (limit, 4, 1, Some(995))));
    let Err(CallError::Rejected(refused)) = client.reserve(on(7, 999)).await else { panic!("it fits") };
    assert_eq!((refused.facts.quota.len(), is_own(&refused.facts.quota)), (3, true));

    let all = plain.quota("acme", None).await.unwrap().lines;
    let keys: Vec<_> = all.iter().map(|line| (&line.limit_id, &line.model)).collect();
    assert!(keys.len() == 24_000 && keys.is_sorted_by(|one, next| one < next), "{}", keys.len());
    // A program of an earlier release asks for no page. It gets what fits in a message.
    let query = v1::GetQuotaRequest { tenant: "acme".into(), ..Default::default() };
    let mut quotas = v1::quotas_client::QuotasClient::new(cluster.channel(leader));
    let part = quotas.get_quota(query).await.unwrap().into_inner();
    let room = holdfast_proto::limits::MESSAGE_BYTES_MAX - prost::Message::encoded_len(&part);
    assert!(room < 100_000, "lines are left out although {room} bytes are free");
    let rest = plain.quota_page("acme", None, &Default::default(), &part.next).await.unwrap();
    let sent: std::collections::HashSet<_> =
        part.lines.iter().map(|line| (&line.limit_id, &line.model)).collect();
    assert!(!rest.lines.iter().any(|line| sent.contains(&(&line.limit_id, &line.model))));
}
