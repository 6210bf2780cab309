//! Emergency shards on a real node: issued, signed, verified by their keys, closed, and refused.

use std::assert_matches;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use holdfast_client::{CallError, Client, ErrorReason, Failure, NotGood, ShardKeys, v1};
use holdfast_ledger::ShardId;
use serde_json::json;

use crate::common::node::{Site, eventually};

const PLAN: &str = "schema: admissionBudget.v1
routes:
  - name: chat
    on_unavailable: shard
    emergency: { per_gateway_max: { tokens: 50 }, total_max: { tokens: 100 }, share: 50% }
  - name: brief
    on_unavailable: shard
    emergency: { per_gateway_max: { tokens: 50 }, total_max: { tokens: 100 }, share: 50%, ttl: 1s }
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 100, every: lifetime } }
";

const SECRETS: [&str; 2] = ["first-start-first-start-first-start", "second-start-second-start-second"];

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

fn tokens(amount: u64) -> Option<v1::Amounts> {
    let unit = v1::Unit::Tokens as i32;
    Some(v1::Amounts { amounts: vec![v1::UnitAmount { unit, amount }] })
}

fn shard_request(id: &str, route: &str, amount: u64) -> v1::ShardAsk {
    let subject = v1::ShardSubject { tenant: "acme".into(), route: route.into(), ..Default::default() };
    v1::ShardAsk { id: id.into(), subject: Some(subject), amounts: tokens(amount), ..Default::default() }
}

async fn issue(client: &Client, secret: &str, id: &str) -> Result<v1::ShardCertificate, Failure> {
    client.issue_shards("g1", secret, vec![shard_request(id, "chat", 10)]).await.unwrap().remove(0)
}

fn reason<T: std::fmt::Debug>(outcome: Result<T, CallError>) -> ErrorReason {
    outcome.unwrap_err().reason().unwrap()
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn a_shard_is_issued_signed_checked_and_closed_once() {
    let folder = tempfile::tempdir().unwrap();
    let site = Site::new(folder.path(), "");
    let node = site.start(&["--bootstrap"]);
    let plan = folder.path().join("plan.yaml");
    std::fs::write(&plan, PLAN).unwrap();
    assert_eq!(node.ask(&["plan", "apply", plan.to_str().unwrap()]).code, 0);
    let ids: Vec<String> = (1..=4).map(|n| ShardId::from_parts(now_ms(), n).to_string()).collect();

    let certificate = node.with_client(async |client| {
        let refused = issue(&client, SECRETS[0], &ids[0]).await.unwrap_err();
        assert_eq!(refused.reason, ErrorReason::NotFound, "the gateway must register first");
        assert_eq!(reason(client.register_gateway("g1", "guess", 0).await), ErrorReason::Invalid);
        let first = client.register_gateway("g1", SECRETS[0], 0).await.unwrap();
        let certificate = issue(&client, SECRETS[0], &ids[0]).await.unwrap();
        assert_eq!((certificate.boot_epoch, &certificate.amounts), (first.boot_epoch, &tokens(10)));

        // An executor needs only the public keys to verify the shard.
        let mut keys = ShardKeys::new(&client.shard_keys().await.unwrap()).unwrap();
        let good = |keys: &mut ShardKeys, certificate: &v1::ShardCertificate, at_ms: u64| {
            keys.verify(certificate, "g1", at_ms).map(|found| found.id.to_string())
        };
        assert_eq!(good(&mut keys, &certificate, now_ms()).unwrap(), ids[0]);
        let expires_at_ms = certificate.expires_at_ms;
        assert_eq!(good(&mut keys, &certificate, expires_at_ms), Err(NotGood::Expired(expires_at_ms)));
        assert_matches!(keys.verify(&certificate, "g2", 0), Err(NotGood::OtherGateway(_)));
        let more = v1::ShardCertificate { amounts: tokens(11), ..certificate.clone() };
        assert_eq!(good(&mut keys, &more, 0), Err(NotGood::Signature));
        let elsewhere = v1::ShardCertificate { cluster_id: "other".into(), ..certificate.clone() };
        assert_matches!(good(&mut keys, &elsewhere, 0), Err(NotGood::OtherCluster(_)));

        // The gateway restarts: calls with its earlier boot epoch are refused everywhere.
        assert_eq!(reason(client.register_gateway("g1", SECRETS[1], 0).await), ErrorReason::WrongIdentity);
        let second = client.register_gateway("g1", SECRETS[1], first.boot_epoch).await.unwrap();
        assert!(second.boot_epoch > first.boot_epoch);
        assert_eq!(issue(&client, SECRETS[0], &ids[1]).await.unwrap_err().reason, ErrorReason::WrongIdentity);
        let newer = issue(&client, SECRETS[1], &ids[1]).await.unwrap();
        assert!(good(&mut keys, &newer, 0).is_ok());
        assert_matches!(good(&mut keys, &certificate, 0), Err(NotGood::Fenced { .. }));
        certificate
    });
    let shards = node.ask(&["shard", "list"]).document();
    assert_eq!(shards["out"], json!({"tokens": 20}), "{shards}");
    let quota = node.ask(&["quota", "acme"]).document();
    assert!(quota.to_string().contains("\"remaining\""), "{quota}");

    // Neither a restart of the node nor a repeated close changes the result.
    node.stop();
    let node = site.start(&[]);
    node.with_client(async |client| {
        let close = |secret: &str, spent| v1::CloseShardRequest {
            id: certificate.id.clone(),
            secret: secret.into(),
            spent: tokens(spent),
            ..Default::default()
        };
        assert_eq!(reason(client.close_shard(close(SECRETS[1], 4)).await), ErrorReason::WrongIdentity);
        let closed = client.close_shard(close(SECRETS[0], 4)).await.unwrap();
        assert_eq!(closed.back, tokens(6));
        assert_eq!(client.close_shard(close(SECRETS[0], 4)).await.unwrap(), closed);
        assert_eq!(reason(client.close_shard(close(SECRETS[0], 0)).await), ErrorReason::Conflict);
        let again = issue(&client, SECRETS[1], &ids[2]).await.unwrap();
        assert_eq!(again.key, certificate.key, "the node kept its key");
    });

    // An operator can close a shard only after its end, since the gateway may spend it until then.
    let close = |id: &str, used: &[&str]| {
        node.ask(&[&["shard", "close", id, "--reason", "it burned"][..], used].concat())
    };
    let too_early = close(&ids[1], &["--unknown"]);
    assert!(too_early.code != 0 && too_early.stderr.contains("may still spend"), "{}", too_early.stderr);
    node.with_client(async |client| {
        let requests = vec![shard_request(&ids[3], "brief", 10)];
        client.issue_shards("g1", SECRETS[1], requests).await.unwrap().remove(0).unwrap();
    });
    let lost = eventually("the shard has expired", || match close(&ids[3], &["--unknown"]) {
        closed if closed.code == 0 => Ok(closed.document()),
        refused => Err(refused.stderr),
    });
    assert_eq!((&lost["state"], &lost["unknown"]), (&json!("CLOSED"), &json!({"tokens": 10})));
    let found = close(&ids[3], &["--actual", "tokens=1"]);
    assert_eq!(found.document()["back"], json!({"tokens": 9}));

    let metrics = crate::common::http::send(&node.http, "GET", "/metrics", &[], "").body;
    assert!(metrics.contains("\nholdfast_shards_open 2\n"), "two of four are closed: {metrics}");

    // The budget of another limiter.
    let budget = ["shard", "issue", "--limiter", "old", "--tenant", "acme", "--route", "chat"];
    let too_much = node.ask(&[&budget[..], &["--amount", "tokens=1000"]].concat());
    assert_eq!(too_much.code, 3, "{}", too_much.stderr);
    let given = node.ask(&[&budget[..], &["--amount", "tokens=20"]].concat()).document();
    assert_eq!((&given["holder"], &given["limiter"]), (&json!("old"), &json!(true)));
    let keys = node.ask(&["shard", "keys"]).document();
    assert_eq!(keys["keys"][0]["id"], json!(certificate.key));
    assert_eq!(node.ask(&["shard", "keys", "--remove", &certificate.key]).document()["changed"], true);
    let audit = node.with_client(async |client| client.audit().await.unwrap());
    assert!(audit.violations.is_empty(), "{audit:?}");

    // The private key is only in its file.
    let (_, said) = node.stop();
    let key = std::fs::read_to_string(site.data.join("shard.key")).unwrap();
    let key = key.trim();
    let seed = hex::decode(&key[..64]).unwrap();
    for path in files(&site.data).iter().filter(|path| !path.ends_with("shard.key")) {
        let bytes = std::fs::read(path).unwrap();
        let has = |part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
        assert!(!has(&seed) && !has(key.as_bytes()) && !has(SECRETS[0].as_bytes()), "{}", path.display());
    }
    assert!(!said.contains(key) && !said.contains(SECRETS[0]));
}

#[test]
fn an_unlikely_figure_needs_force_and_can_be_refunded() {
    let folder = tempfile::tempdir().unwrap();
    let node = Site::new(folder.path(), "").start(&["--bootstrap"]);
    node.publish(folder.path(), PLAN);
    let [wrong, unknown] = [1, 2].map(|number| ShardId::from_parts(now_ms(), number).to_string());
    node.with_client(async |client| {
        client.register_gateway("g1", SECRETS[0], 0).await.unwrap();
        let requests = [&wrong, &unknown].map(|id| shard_request(id, "brief", 10));
        for shard in client.issue_shards("g1", SECRETS[0], requests.into()).await.unwrap() {
            shard.unwrap();
        }
    });
    let close =
        |id: &str, used: &[&str]| node.ask(&[&["shard", "close", id, "--reason", "lost"][..], used].concat());
    let refund = |id: &str, more: &[&str]| {
        node.ask(&[&["usage", "refund", id, "--reason", "typo"][..], more].concat())
    };
    let read_used = || node.ask(&["quota", "acme"]).document()["limits"][0]["used"].clone();
    eventually("the shards have expired", || match close(&unknown, &["--unknown"]) {
        closed if closed.code == 0 => Ok(()),
        refused => Err(refused.stderr),
    });
    let doubted = close(&wrong, &["--actual", "tokens=300"]);
    assert!(doubted.code == 2 && doubted.stderr.contains("--force"), "{}", doubted.stderr);
    assert_eq!(close(&wrong, &["--actual", "tokens=300", "--force"]).code, 0);
    assert_eq!(read_used(), 310);

    let refunded = refund(&wrong, &["--amount", "tokens=297"]);
    assert_eq!((refunded.code, read_used()), (0, json!(13)), "{}", refunded.stderr);
    let too_early = refund(&unknown, &[]);
    assert!(too_early.code != 0 && too_early.stderr.contains("shard close"), "{}", too_early.stderr);
    assert!(node.ask_text(&["usage", "report", "--csv"]).contains(",13,"));
    for check in [&["usage", "verify"][..], &["audit"]] {
        assert_eq!(node.ask(check).code, 0, "{check:?}");
    }
}
