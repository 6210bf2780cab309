//! Faults that last while a majority is healthy. Nothing is healed before calls succeed.
#![allow(clippy::unwrap_used)]

use std::assert_matches;
use std::path::Path;
use std::process::Command;

use futures_util::future::join_all;
use holdfast_client::{ClientBuilder, ErrorReason, Failure, v1};
use holdfast_tls::authority::{Authority, Validity};
use holdfast_tls::{Certificates, Role, Settings};
use jepsen_like_tests::network::{Network, OUTSIDE, can_tell_processes_apart};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

/// Three nodes behind proxies. This process is outside.
struct Site {
    cluster: Cluster,
    network: Network,
    /// Set if the nodes have TLS and closed access.
    authority: Option<Authority>,
    folder: tempfile::TempDir,
}

fn plan() -> String {
    document(PlanShape { hold_ttl_ms: 3_600_000, usage_deadline_ms: 3_600_000, slots_per_tenant: 1_000 })
}

async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !is_so().await {
        assert!(began.elapsed() < TIMEOUT, "this has not happened: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn reserve(client: &Client) -> Result<(), CallError> {
    client.reserve(Request::new("spread-1", "chat.generate").tokens(1)).await?.release().await.map(drop)
}

impl Site {
    async fn start(has_tls: bool, has_names: bool) -> Site {
        Site::start_on(Network::default(), has_tls, has_names).await
    }

    async fn start_on(network: Network, has_tls: bool, has_names: bool) -> Site {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::lay_out(holdfast_binary().unwrap(), folder.path(), 3).unwrap();
        cluster.connect_through(&network).await.unwrap();
        if has_names {
            cluster.tell_names().unwrap();
        }
        let authority =
            has_tls.then(|| Authority::make(folder.path(), "torment", Validity::days(2)).unwrap().0);
        let mut site = Site { cluster, network, authority, folder };
        for node in site.cluster.ids() {
            if let Some(Settings { ca, cert, key, .. }) = site.sign(Role::Node, &node.to_string()) {
                let tables = format!(
                    "[access]\nmode = \"closed\"\n[tls]\nca = {ca:?}\ncert = {cert:?}\nkey = {key:?}\n"
                );
                site.cluster.configure(node, tables).unwrap();
            }
        }
        for node in site.cluster.ids() {
            site.cluster.start(node).unwrap();
        }
        let admin = site.client(Role::Admin, "founder");
        until("the plan is published", async || {
            admin.publish_plan(&plan(), None, false, "test").await.is_ok()
        })
        .await;
        site
    }

    fn sign(&self, role: Role, name: &str) -> Option<Settings> {
        let authority = self.authority.as_ref()?;
        let cert = authority.sign(role, name, &["127.0.0.1".to_owned()], Validity::days(1)).unwrap().cert;
        Some(Settings {
            ca: authority.certificate(),
            key: cert.with_extension("key"),
            cert,
            ..Settings::default()
        })
    }

    /// A client that has no way around the proxies.
    fn client(&self, role: Role, name: &str) -> Client {
        let builder = Client::builder(self.cluster.told_endpoints()).deadline(TIMEOUT);
        let certificates = self.sign(role, name).map(|files| Certificates::read(&files).unwrap());
        certificates.into_iter().fold(builder, ClientBuilder::tls).connect_lazy().unwrap()
    }

    /// The leader and its followers.
    async fn roles(&mut self, client: &Client) -> (u64, Vec<u64>) {
        let leader = self.cluster.wait_for_leader(client, TIMEOUT).await.unwrap();
        (leader, self.cluster.ids().into_iter().filter(|node| *node != leader).collect())
    }

    fn told(&self, node: u64) -> String {
        self.cluster.told_endpoints().swap_remove(node as usize - 1)
    }

    fn log(&self, node: u64) -> String {
        std::fs::read_to_string(self.cluster.log_path(node)).unwrap()
    }

    async fn get(&self, node: u64, path: &str) -> String {
        let mut stream = tokio::net::TcpStream::connect(self.cluster.http_address(node)).await.unwrap();
        stream.write_all(format!("GET {path} HTTP/1.0\r\nhost: 127.0.0.1\r\n\r\n").as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    async fn has_tunnels(&self, nodes: &[u64]) -> bool {
        let pages = join_all(nodes.iter().map(|node| self.get(*node, "/metrics"))).await;
        pages.iter().any(|page| !page.contains("\nholdfast_tunnels_open 0\n"))
    }

    /// Runs the program at the nodes' own addresses.
    async fn run(&self, words: &[&str]) -> String {
        let mut command = tokio::process::Command::new(holdfast_binary().unwrap());
        command.env_clear().env("XDG_CONFIG_HOME", self.folder.path());
        let output = command
            .args(["--endpoints", &self.cluster.endpoints().join(",")])
            .args(words)
            .output()
            .await
            .unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_client_that_reaches_only_followers_has_a_tunnel_until_the_leader_is_in_reach() {
    if !can_tell_processes_apart() {
        return;
    }
    let mut site = Site::start(false, false).await;
    let client = site.client(Role::Gateway, "edge");
    let (leader, followers) = site.roles(&client).await;
    reserve(&client).await.unwrap();
    site.network.cut(OUTSIDE, leader);
    join_all((0..20).map(|_| reserve(&client))).await.into_iter().for_each(Result::unwrap);
    assert!(client.tunnels_opened() > 0 && site.has_tunnels(&followers).await);

    // A message that is larger than the buffers of the tunnel, in both directions.
    let mut events = client.new_events(None).await.unwrap();
    let large = format!("{}# {}\n", plan().replace("3600000ms", "3500000ms"), "long ".repeat(60_000));
    client.publish_plan(&large, None, false, "test").await.unwrap();
    assert_eq!(client.plan(None).await.unwrap().document, large);

    let pinned = client.at(&site.told(leader)).with_one_attempt().members().await.unwrap_err();
    let is_named = |failure: &Failure| {
        failure.reason == ErrorReason::Unreachable && failure.message.contains(&site.told(leader))
    };
    assert_matches!(&pinned, CallError::Unavailable(failure) if is_named(failure), "{pinned}");

    site.network.mend();
    let reading = tokio::spawn(async move { while events.next().await.is_ok() {} });
    until("the tunnel closes", async || !site.has_tunnels(&followers).await).await;
    reserve(&client).await.unwrap();
    assert!(!reading.is_finished());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tunnel_leads_only_to_the_leader() {
    let mut site = Site::start(false, false).await;
    let (_, followers) = site.roles(&site.client(Role::Admin, "kim")).await;
    let address = format!("http://{}", site.cluster.endpoint(followers[0]));
    let mut carrier = v1::tunnel_client::TunnelClient::connect(address).await.unwrap();
    for node_id in [0, followers[0], 99] {
        let first = v1::TunnelRequest { node_id, ..Default::default() };
        let status = carrier.open(futures_util::stream::iter([first])).await.unwrap_err();
        let reason = Failure::from_status(&status).unwrap().reason;
        assert_matches!(reason, ErrorReason::NotLeader | ErrorReason::NoLeader, "{status}");
    }
    assert!(!site.has_tunnels(&followers).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn with_tls_the_leader_checks_the_caller_in_a_tunnel_and_the_carrier_may_die() {
    if !can_tell_processes_apart() {
        return;
    }
    let mut site = Site::start(true, false).await;
    let (gateway, observer) = (site.client(Role::Gateway, "edge"), site.client(Role::Observer, "eve"));
    let (leader, followers) = site.roles(&gateway).await;
    let tenant = site.client(Role::Caller, "spread-1");
    reserve(&tenant).await.unwrap();
    site.network.cut(OUTSIDE, leader);
    // The first attempt is lost on the connection that was open.
    until("a tenant learns why it gets no tunnel", async || {
        let error = reserve(&tenant.with_deadline(Duration::from_secs(3))).await.unwrap_err();
        matches!(error, CallError::Unavailable(no) if no.message.contains("through a tunnel") && no.message.contains("role"))
    })
    .await;
    assert_eq!(tenant.tunnels_opened(), 0);
    reserve(&gateway).await.unwrap();
    let is_denied =
        |error: &CallError| matches!(error, CallError::Rejected(no) if no.reason == ErrorReason::Denied);
    let refused = gateway.publish_plan(&plan(), None, false, "edge").await.unwrap_err();
    assert!(is_denied(&refused) && gateway.tunnels_opened() > 0, "{refused}");
    let carrier = *followers.iter().find(|node| site.log(**node).contains("carries its connection")).unwrap();
    site.cluster.kill(carrier).unwrap();
    reserve(&gateway).await.unwrap();
    observer.plan(None).await.unwrap();
    assert!(is_denied(&reserve(&observer).await.unwrap_err()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_calls_that_wait_at_a_silent_leader_go_on_at_the_next_one() {
    if !can_tell_processes_apart() {
        return;
    }
    let mut site = Site::start(true, false).await;
    let client = site.client(Role::Gateway, "edge").with_patience(TIMEOUT);
    let (leader, followers) = site.roles(&client).await;
    reserve(&client).await.unwrap();
    for other in followers.into_iter().chain([OUTSIDE]) {
        site.network.cut(leader, other);
        site.network.cut(other, leader);
    }
    let (read, written) = tokio::join!(client.plan(None), join_all((0..100).map(|_| reserve(&client))));
    read.unwrap();
    written.into_iter().for_each(Result::unwrap);
    // No command waits there.
    until("it gives up", async || site.log(leader).contains("because no quorum answers it")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_leader_whose_large_packets_are_lost_says_so_and_gives_way() {
    if !can_tell_processes_apart() {
        return;
    }
    let mut site = Site::start(false, false).await;
    let client = site.client(Role::Admin, "kim");
    let (mut leader, followers) = site.roles(&client).await;
    // With one follower, nobody else can lead.
    site.cluster.kill(followers[0]).unwrap();
    let large = format!("{}# {}\n", plan(), "long ".repeat(800));
    const STALL: &str = "nothing can be committed";
    let mut unanswered = 0;
    // On a busy machine, the leader may change, and a plan may miss its deadline before it is proposed.
    until("/readyz says it", async || {
        let (present, others) = site.roles(&client).await;
        leader = present;
        for to in others.iter() {
            site.network.lose_large_packets(leader, *to);
        }
        let published =
            client.with_deadline(Duration::from_secs(2)).publish_plan(&large, None, false, "kim").await;
        unanswered += usize::from(matches!(published, Err(CallError::Unknown(_))));
        let answer = site.get(leader, "/readyz").await;
        answer.contains(" 503 ") && answer.contains(STALL)
    })
    .await;
    assert!(unanswered < 8, "each new entry has counted as progress, until the leader took no more");
    until("doctor says it", async || site.run(&["doctor"]).await.contains(STALL)).await;

    site.cluster.start(followers[0]).unwrap();
    until("it says why it gives way", async || site.log(leader).contains(&format!("over, because {STALL}")))
        .await;
    until("another leader serves", async || reserve(&client).await.is_ok()).await;
    until("it is ready again", async || site.get(leader, "/readyz").await.contains(" 200 ")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn all_calls_succeed_under_one_leader_while_every_sync_takes_half_a_second() {
    let site = Site::start(false, false).await;
    let client = site.client(Role::Gateway, "edge").with_patience(TIMEOUT);
    for node in site.cluster.ids() {
        site.cluster.order_disk(node, Some("slow 500")).unwrap();
    }
    reserve(&client).await.unwrap();
    let term = client.members().await.unwrap().term;
    let call = async |n: u32| {
        tokio::time::sleep(Duration::from_millis(50) * n).await;
        reserve(&client).await
    };
    join_all((0..100).map(call)).await.into_iter().for_each(Result::unwrap);
    assert_eq!(client.members().await.unwrap().term, term);
    until("doctor says it", async || {
        reserve(&client).await.unwrap();
        site.run(&["doctor"]).await.contains("the disk is slow")
    })
    .await;
}

fn explains_slow_links(text: &str) -> bool {
    text.contains("round trip") && text.contains("raft.election_ms_min")
}

fn assert_blames_no_clock(text: &str) {
    for blame in ["this clock", "the clocks of", "no other clock", "nodes' clocks", "wrong-clock"] {
        assert!(!text.contains(blame), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn one_leader_serves_over_slow_links_and_slower_ones_are_explained() {
    if !can_tell_processes_apart() {
        return;
    }
    let nodes = [1, 2, 3];
    let network = Network::default();
    network.set_round_trip(&nodes, &nodes, Duration::from_millis(250));
    let site = Site::start_on(network, false, false).await;
    let client = site.client(Role::Gateway, "edge");
    reserve(&client).await.unwrap();
    let term = client.members().await.unwrap().term;
    for _ in 0..8 {
        reserve(&client).await.unwrap();
    }
    assert_eq!(client.members().await.unwrap().term, term);

    // The first lines of a log may say that the node knows no other clock yet.
    let log_starts = nodes.map(|node| (node, site.log(node).len()));
    let read_new_logs = || log_starts.map(|(node, start)| site.log(node).split_off(start)).concat();
    site.network.set_round_trip(&nodes, &nodes, Duration::from_millis(700));
    until("a log says it", async || explains_slow_links(&read_new_logs())).await;
    for command in ["status", "doctor"] {
        until(&format!("{command} says it"), async || {
            let output = site.run(&[command]).await;
            assert_blames_no_clock(&output);
            explains_slow_links(&output)
        })
        .await;
    }
    assert_blames_no_clock(&read_new_logs());
}

/// In the namespaces of [`OWN_NAMES`], this variable has the path of the file of hosts.
const HOSTS: &str = "TEST_HOSTS_FILE";

/// Gives a command its own hosts, and a name server that does not run. `$0` is a folder.
const OWN_NAMES: &str = r#"ip link set lo up && echo 'nameserver 127.0.0.1' >"$0/resolv.conf" && echo 'hosts: files dns' >"$0/nsswitch.conf" &&
    for file in hosts resolv.conf nsswitch.conf; do mount --bind "$0/$file" "/etc/$file" || exit; done && exec "$@""#;

/// Runs a test again in namespaces with only loopback, if this user may make them.
fn repeat_with_own_names(test: &str) {
    let folder = tempfile::tempdir().unwrap();
    let hosts = folder.path().join("hosts");
    std::fs::write(&hosts, "127.0.0.1 node-1.test node-2.test node-3.test\n").unwrap();
    let isolated = || {
        let mut command = Command::new("unshare");
        command
            .args(["--user", "--map-root-user", "--mount", "--net", "sh", "-c", OWN_NAMES])
            .arg(folder.path());
        command
    };
    if !isolated().arg("true").output().is_ok_and(|output| output.status.success()) {
        return println!("skipped: this machine allows no namespaces");
    }
    let output = isolated()
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", test])
        .env(HOSTS, hosts)
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("ok. 1 passed"), "{said}{}", String::from_utf8_lossy(&output.stderr));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_serves_while_the_name_server_is_down() {
    let Some(hosts) = std::env::var_os(HOSTS) else {
        return repeat_with_own_names("lasting::a_new_leader_serves_while_the_name_server_is_down");
    };
    let mut sites = [Site::start(false, true).await, Site::start(true, true).await];
    let clients = sites.each_ref().map(|site| site.client(Role::Gateway, "edge"));
    for client in &clients {
        reserve(client).await.unwrap();
    }
    // The nodes look for new members twice a second.
    tokio::time::sleep(Duration::from_secs(2)).await;
    std::fs::write(Path::new(&hosts), "").unwrap();
    assert!(tokio::net::lookup_host("node-1.test:1").await.is_err());
    for (site, client) in sites.iter_mut().zip(&clients) {
        let (leader, followers) = site.roles(client).await;
        site.cluster.kill(leader).unwrap();
        site.network.reset();
        reserve(client).await.unwrap();
        assert!(followers.iter().any(|node| site.log(*node).contains("connections use its last address")));
    }
}
