//! Lists that are longer than a page, and larger than a message.

use holdfast_client::{Amounts, Client, Request, v1};
use holdfast_ledger::command::SetWebhook;
use holdfast_ledger::plan::TenantRecord;
use holdfast_ledger::webhook::{Webhook, WebhookSecret, WebhookUrl};

use crate::calls::credentials::set as credential;
use crate::client::{Plans, assert_invalid, publish};
use crate::cluster::{Cluster, TIMEOUT, eventually};

const BY_MODEL: &str = "
schema: admissionBudget.v1
routes: [{ name: chat }]
limits:
  of-a-model: { scope: tenant+model, unit: requests, period: { limit: 100, every: 1s } }
";

#[tokio::test(flavor = "multi_thread")]
async fn lists_come_in_pages_and_whole_while_they_fit_in_a_message() {
    let cluster = Cluster::found(1, |config| {
        config.page_entries_max = 2;
        config.webhooks.enabled = false;
    });
    let leader = cluster.leader().await;
    publish(cluster.channel(leader), BY_MODEL).await;
    let builder = Client::builder([&cluster.configs[leader].client.listen]);
    let client = builder.deadline(TIMEOUT).attempt_timeout(TIMEOUT).connect().await.unwrap();
    let names = ["a", "b", "c", "d", "e"];
    for name in names {
        client.set_tenant(name, Some(&TenantRecord::default()), None, "test").await.unwrap();
        client.set_credential(&credential(name, name)).await.unwrap();
        client.register_gateway(name, &name.repeat(32), 0).await.unwrap();
        let url = WebhookUrl::new("http://127.0.0.1:9/hooks").unwrap();
        let webhook = Some(Webhook { url, secret: WebhookSecret::new(&[1; 32]).unwrap() });
        let (tenant, actor) = (name.parse().unwrap(), "test".parse().unwrap());
        client.set_webhook(&SetWebhook { tenant, webhook, actor }).await.unwrap();
        let mut held = client.reserve(Request::new("acme", "chat").model(name)).await.unwrap();
        held.start("op").await.unwrap();
        held.settle(Amounts::NONE).await.unwrap();
    }

    let tenants = client.tenants().await.unwrap().tenants;
    assert!(tenants.iter().map(|entry| &entry.tenant).eq(names), "{tenants:?}");
    let credentials = client.credentials().await.unwrap().credentials;
    assert!(credentials.iter().map(|entry| &entry.id).eq(names), "{credentials:?}");
    let webhooks = client.webhooks(None).await.unwrap().webhooks;
    assert!(webhooks.iter().map(|entry| &entry.tenant).eq(names), "{webhooks:?}");
    let gateways = client.shard_keys().await.unwrap().gateways;
    assert!(gateways.iter().map(|entry| &entry.name).eq(names), "{gateways:?}");
    let query = v1::ListStatementsRequest { tenant: "acme".into(), ..Default::default() };
    let statements = eventually("every epoch has ended", async || {
        let statements = client.statements(query.clone(), &Default::default()).await.unwrap().statements;
        (statements.len() == names.len()).then_some(statements)
    })
    .await;
    let models = statements.iter().filter_map(|statement| statement.subject.as_ref()?.model.as_ref());
    assert!(models.eq(names), "{statements:?}");

    // A page begins after its cursor, whether that entry still exists or not.
    let first = client.tenants_page("").await.unwrap();
    assert_eq!((first.tenants.len(), first.next.as_str()), (2, "b"));
    client.set_tenant("b", None, None, "test").await.unwrap();
    let second = client.tenants_page("b").await.unwrap();
    assert!(second.tenants.iter().map(|entry| &entry.tenant).eq(["c", "d"]), "{second:?}");

    // Programs of the first release ask without a page.
    let mut plans = Plans::new(cluster.channel(leader));
    let whole = plans.list_tenants(v1::ListTenantsRequest::default()).await.unwrap().into_inner();
    assert_eq!((whole.tenants.len(), whole.next.as_str()), (4, ""));
    let users = (0..5_800).map(|number| (format!("{number:0256}").parse().unwrap(), Default::default()));
    let large = TenantRecord { users: users.collect(), ..TenantRecord::default() };
    for name in ["c", "d", "e"] {
        client.set_tenant(name, Some(&large), None, "test").await.unwrap();
    }
    assert_invalid(plans.list_tenants(v1::ListTenantsRequest::default()).await, "page");
    assert_eq!(client.tenants().await.unwrap().tenants.len(), 4);
    client.close().await;
}
