//! TLS on all ports of real nodes, and a cluster that changes to it while it serves.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_client::{CallError, Client, ErrorReason, Request};
use holdfast_node::config::AccessMode;
use holdfast_tls::authority::{Authority, Issued, Validity};
use holdfast_tls::{Certificates, Connector, Mode, Protocol, Role, Server, ServerSettings, Settings};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::cluster::{Cluster, TIMEOUT, eventually};

const PLAN: &str = "
schema: admissionBudget.v1
routes:
  - name: chat.generate
limits:
  month-tokens:
    scope: tenant
    unit: tokens
    period: { limit: 1000000000, every: month }
";

/// An authority, and who signs certificates with it.
struct Site {
    folder: tempfile::TempDir,
    authority: Authority,
}

impl Site {
    fn new(cluster: &str) -> Site {
        let folder = tempfile::tempdir().unwrap();
        let (authority, _) = Authority::make(folder.path(), cluster, Validity::days(100)).unwrap();
        Site { folder, authority }
    }

    fn files(&self, role: Role, name: &str, validity: Validity) -> Settings {
        let addresses = ["127.0.0.1".to_owned()];
        let Issued { cert, key, .. } = self.authority.sign(role, name, &addresses, validity).unwrap();
        Settings { ca: self.authority.certificate(), cert, key, mode: Mode::Required }
    }

    fn node(&self, id: u64) -> Settings {
        self.files(Role::Node, &id.to_string(), Validity::days(100))
    }

    fn person(&self, role: Role) -> Certificates {
        Certificates::read(&self.files(role, "ada", Validity::days(100))).unwrap()
    }
}

/// Whether a port answers a caller with these certificates.
async fn answers(address: &str, certificates: &Certificates) -> bool {
    let (host, port) = address.rsplit_once(':').unwrap();
    for protocol in [Protocol::Http2, Protocol::Http1] {
        let connector = Connector::new(certificates, Server::Node, protocol).unwrap();
        let Ok(mut connection) = connector.connect(host, port.parse().unwrap()).await else { continue };
        // A gRPC port speaks first. A refused caller learns it when it reads.
        let _ = connection.write_all(b"GET /livez HTTP/1.1\r\nhost: x\r\n\r\n").await;
        let _ = connection.flush().await;
        if matches!(connection.read(&mut [0]).await, Ok(1)) {
            return true;
        }
    }
    false
}

#[tokio::test(flavor = "multi_thread")]
async fn every_port_refuses_what_has_no_right_certificate() {
    let (site, stranger, other) = (Site::new("test"), Site::new("test"), Site::new("prod"));
    // The node also trusts the authority of another cluster, whose certificates are refused all the same.
    let authorities = [&site, &other].map(|site| std::fs::read(site.authority.certificate()).unwrap());
    let both = site.folder.path().join("both.pem");
    std::fs::write(&both, authorities.concat()).unwrap();
    let cluster = Cluster::found(1, |config| {
        config.tls = Settings { ca: both.clone(), ..site.node(1) }.into();
        config.queue.connections_max = 4;
    });
    let config = &cluster.configs[0];
    let (client, peer, http) = (&config.client.listen, &config.peer.listen, &config.http.listen);

    let past = Validity { from_s: 1, until_s: Validity::days(0).until_s - 1 };
    let trusting = |files: Settings| Certificates::read(&Settings { ca: both.clone(), ..files }).unwrap();
    let nobody = Settings { ca: site.authority.certificate(), ..Settings::default() };
    let nobody = Certificates::read(&nobody).unwrap();
    let expired = trusting(site.files(Role::Admin, "bob", past));
    let wrong = trusting(stranger.files(Role::Node, "2", Validity::days(1)));
    let foreign = trusting(other.files(Role::Admin, "eve", Validity::days(1)));
    for address in [client, peer, http] {
        for (certificates, who) in
            [(&expired, "expired"), (&wrong, "wrong authority"), (&foreign, "other cluster")]
        {
            assert!(!answers(address, certificates).await, "{address} answers: {who}");
        }
        let mut plain = TcpStream::connect(address).await.unwrap();
        plain.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
        let mut said = String::new();
        plain.read_to_string(&mut said).await.unwrap();
        assert!(said.starts_with("HTTP/1.1 400") && said.contains("this port needs TLS"), "{said}");
    }
    let admin = site.person(Role::Admin);
    assert!(answers(client, &nobody).await && answers(http, &nobody).await, "callers may have a credential");
    assert!(!answers(peer, &nobody).await && !answers(peer, &admin).await, "only nodes are peers");
    assert!(answers(peer, &trusting(site.node(2))).await);

    // Callers take all connections of clients. Operators and admins find room.
    let caller = Connector::new(&site.person(Role::Caller), Server::Node, Protocol::Http2).unwrap();
    let (host, port) = client.rsplit_once(':').unwrap();
    let port: u16 = port.parse().unwrap();
    let held = Mutex::new(Vec::new());
    let refused = eventually("all places are taken", async || {
        let connection = caller.connect(host, port).await.unwrap();
        held.lock().unwrap().push(connection);
        let client = Client::builder([client]).tls(nobody.clone()).deadline(TIMEOUT).connect_lazy().unwrap();
        let client = client.with_one_attempt();
        match client.audit().await {
            Err(CallError::Unavailable(failure)) if failure.reason == ErrorReason::Overloaded => {
                Some(failure)
            }
            _ => None,
        }
    });
    assert!(refused.await.to_string().contains("queue.connections_max"));
    let admin = Client::builder([client]).tls(admin).deadline(TIMEOUT).connect().await.unwrap();
    let status = admin.status(true).await.unwrap();
    assert!(!status.members[0].open.iter().any(|open| open.contains("TLS")), "{status:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_have_their_roles_at_every_member_of_a_closed_cluster() {
    let site = Site::new("test");
    let cluster = Cluster::found(3, |config| {
        config.tls = ServerSettings { crl: site.authority.list(), ..site.node(config.node_id).into() };
        config.access.mode = AccessMode::Closed;
    });
    let addresses: Vec<&String> = cluster.configs.iter().map(|config| &config.client.listen).collect();
    let with = |role, name: &str| {
        let certificates = Certificates::read(&site.files(role, name, Validity::days(100))).unwrap();
        Client::builder(addresses.clone()).tls(certificates).deadline(TIMEOUT).connect_lazy().unwrap()
    };
    let admin = with(Role::Admin, "ada");
    eventually("the plan is active", async || admin.publish_plan(PLAN, None, false, "somebody").await.ok())
        .await;
    assert_eq!(admin.plan(None).await.unwrap().head.unwrap().actor, "ada");

    // Members ask each other, and show their own certificates.
    for address in &addresses {
        let member = admin.at(address);
        eventually("the member reaches all others", async || {
            let (status, rules) = (member.status(false).await.ok()?, member.upgrade_status().await.ok()?);
            let all = status.members.iter().all(|other| other.reachable);
            (all && rules.members.iter().all(|other| other.reachable)).then_some(())
        })
        .await;
        let mut backup = member.backup().await.unwrap();
        while backup.next().await.unwrap().is_some() {}
    }

    let (gateway, acme) = (with(Role::Gateway, "edge"), with(Role::Caller, "acme"));
    let request = |tenant: &str| Request::new(tenant, "chat.generate").tokens(1);
    let held = gateway.reserve(request("beta")).await.unwrap().detach();
    acme.reserve(request("acme")).await.unwrap().detach();
    let reason = |error: CallError| error.reason().unwrap();
    assert_eq!(reason(acme.reserve(request("beta")).await.unwrap_err()), ErrorReason::Denied);
    assert_eq!(reason(acme.get(held.id).await.unwrap_err()), ErrorReason::NotFound);
    let published = gateway.publish_plan(PLAN, None, false, "somebody").await;
    assert_eq!(reason(published.unwrap_err()), ErrorReason::Denied);

    // A stolen key loses its access at every member, also on connections that are open.
    let members = addresses.iter().map(|address| gateway.at(address).with_one_attempt());
    let members: Vec<Client> = members.collect();
    for member in &members {
        eventually("the member answers the gateway", async || member.status(true).await.ok()).await;
    }
    let stolen = site.folder.path().join("gateway-edge.pem");
    site.authority.revoke(&[stolen.display().to_string()]).unwrap();
    for (member, address) in members.iter().zip(&addresses) {
        eventually("the member refuses the gateway", async || member.status(true).await.err()).await;
        admin.at(address).status(true).await.unwrap();
    }
}

/// For how many days the certificate that a node uses is still valid, by its metrics.
async fn days_left(http: &str, certificates: &Certificates) -> Option<i64> {
    let (host, port) = http.rsplit_once(':')?;
    let connector = Connector::new(certificates, Server::Node, Protocol::Http1).ok()?;
    let mut connection = connector.connect(host, port.parse().ok()?).await.ok()?;
    connection.write_all(b"GET /metrics HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").await.ok()?;
    connection.flush().await.ok()?;
    let mut page = String::new();
    connection.read_to_string(&mut page).await.ok()?;
    let name = "holdfast_certificate_expires_seconds{certificate=\"own\"} ";
    let seconds: i64 = page.lines().find_map(|line| line.strip_prefix(name))?.parse().ok()?;
    Some(seconds / 86_400)
}

/// Reserves until it is told to stop. Every call has to succeed.
async fn keep_reserving(client: Client, done: Arc<AtomicU64>, stop: Arc<AtomicBool>) {
    while !stop.load(Ordering::Relaxed) {
        let mut reservation = client.reserve(Request::new("acme", "chat.generate").tokens(1)).await.unwrap();
        reservation.release().await.unwrap();
        done.fetch_add(1, Ordering::Relaxed);
    }
    client.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_changes_to_tls_while_it_serves() {
    let site = Site::new("test");
    let mut cluster = Cluster::found(3, |_| {});
    cluster.leader().await;
    let addresses: Vec<String> = cluster.configs.iter().map(|config| config.client.listen.clone()).collect();
    let builder = || Client::builder(&addresses).deadline(TIMEOUT);
    let plain = builder().connect().await.unwrap();
    plain.publish_plan(PLAN, None, false, "test").await.unwrap();
    let (done, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let first = tokio::spawn(keep_reserving(plain.clone(), done.clone(), stop.clone()));

    // One member after the other accepts both kinds.
    for at in 0..3 {
        cluster.stop(at);
        cluster.configs[at].tls = Settings { mode: Mode::Optional, ..site.node(at as u64 + 1) }.into();
        cluster.start(at);
        cluster.leader().await;
    }
    let open = plain.status(true).await.unwrap().members[0].open.clone();
    assert!(open[0].contains("also accept connections without TLS"), "{open:?}");
    // Then the programs change.
    let secure = builder().tls(site.person(Role::Admin)).connect().await.unwrap();
    let (done_with_tls, stop_with_tls) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let second = tokio::spawn(keep_reserving(secure.clone(), done_with_tls.clone(), stop_with_tls.clone()));
    stop.store(true, Ordering::Relaxed);
    first.await.unwrap();
    assert!(done.load(Ordering::Relaxed) > 0);
    // Then the members accept nothing else.
    for at in 0..3 {
        cluster.stop(at);
        cluster.configs[at].tls.mode = Mode::Required;
        cluster.start(at);
        eventually("all members answer each other", async || {
            let status = secure.status(false).await.ok()?;
            let all = status.members.len() == 3 && status.members.iter().all(|member| member.reachable);
            (all && status.leader.is_some()).then_some(())
        })
        .await;
    }
    // New certificates disturb nobody.
    for config in &cluster.configs {
        site.files(Role::Node, &config.node_id.to_string(), Validity::days(300));
    }
    let admin = site.person(Role::Admin);
    for config in &cluster.configs {
        eventually("the new certificate is in use", async || {
            days_left(&config.http.listen, &admin).await.filter(|days| *days > 200)
        })
        .await;
    }
    let before = done_with_tls.load(Ordering::Relaxed);
    eventually("the program goes on", async || {
        (done_with_tls.load(Ordering::Relaxed) > before).then_some(())
    })
    .await;
    stop_with_tls.store(true, Ordering::Relaxed);
    second.await.unwrap();
    let without_tls = Client::builder(&addresses).deadline(Duration::from_secs(1)).connect().await;
    assert!(without_tls.is_err());
}
