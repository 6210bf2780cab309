//! Setting credentials, and finding them by their secret as gateways do.

use std::assert_matches;

use holdfast_client::{CallError, Client, v1};
use holdfast_proto::ErrorReason;
use holdfast_proto::ledger::command::SetCredential;
use holdfast_proto::ledger::credential::{Credential, Holder, SecretHash};

use crate::client::{Plans, assert_invalid, failure};
use crate::cluster::{Cluster, eventually};

pub fn set(id: &str, secret: &str) -> SetCredential {
    let holder = Holder::Tenant { tenant: "acme".parse().unwrap(), user: None };
    let secret_hash = SecretHash::of(secret);
    let credential = Credential { secret_hash, holder, label: String::new(), expires_at_ms: None };
    SetCredential { id: id.parse().unwrap(), credential, actor: "ops".parse().unwrap() }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_member_tells_whose_a_secret_is_from_what_it_has_applied() {
    let cluster = Cluster::found(3, |_| {});
    let leader = cluster.leader().await;
    let client = Client::connect([&cluster.configs[leader].client.listen]).await.unwrap();
    assert!(client.set_credential(&set("gw1", "one")).await.unwrap().changed);
    assert!(!client.set_credential(&set("gw1", "one")).await.unwrap().changed);
    let found = client.find_credential("one").await.unwrap();
    assert_eq!((found.id.as_str(), found.tenant.as_deref()), ("gw1", Some("acme")));
    for config in &cluster.configs {
        let stale = client.at(&config.client.listen).with_stale_reads();
        let told = eventually("the member has applied it", async || stale.find_credential("one").await.ok());
        assert_eq!(told.await, found);
        let nobody = stale.find_credential("two").await.unwrap_err();
        assert_eq!(nobody.reason(), Some(ErrorReason::NotFound));
    }
    let same_secret = client.set_credential(&set("gw2", "one")).await.unwrap_err();
    assert_matches!(&same_secret, CallError::Invalid(failure) if failure.message.contains("secret_hash"));
    client.close().await;

    let mut plans = Plans::new(cluster.channel(leader));
    let short = v1::FindCredentialRequest { secret_hash: vec![0; 31].into(), stale: false };
    assert_invalid(plans.find_credential(short).await, "secret_hash");
    let mut follower = Plans::new(cluster.channel((leader + 1) % 3));
    let query = v1::FindCredentialRequest { secret_hash: vec![0; 32].into(), stale: false };
    let refused = failure(&follower.find_credential(query).await.unwrap_err());
    assert_eq!(refused.reason, ErrorReason::NotLeader);
}
