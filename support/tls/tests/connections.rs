//! Handshakes over real sockets: who is let in, who is refused and why, and what new files change.
#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::time::{Duration, Instant};

use holdfast_tls::authority::{Authority, Issued, Validity};
use holdfast_tls::{
    Acceptor, Callers, Certificates, Connection, Connector, Incoming, Mode, Peer, Protocol, Role, Server,
    ServerSettings, Settings,
};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// How long a test waits before it fails. Long, since the machine may be busy.
const SOON: Duration = Duration::from_mins(1);

/// An authority in a directory of its own.
struct Site {
    folder: TempDir,
    authority: Authority,
}

impl Site {
    fn new(cluster: &str) -> Site {
        let folder = tempfile::tempdir().unwrap();
        let (authority, _) = Authority::make(folder.path(), cluster, Validity::days(10)).unwrap();
        Site { folder, authority }
    }

    fn files(&self, role: Role, name: &str, validity: Validity) -> Settings {
        let addresses = ["127.0.0.1".to_owned()];
        let Issued { cert, key, .. } = self.authority.sign(role, name, &addresses, validity).unwrap();
        Settings { ca: self.folder.path().join("ca.pem"), cert, key, mode: Mode::Required }
    }

    fn certificates(&self, role: Role, name: &str) -> Certificates {
        Certificates::read(&self.files(role, name, Validity::days(10))).unwrap()
    }

    /// Certificates without an own one.
    fn nobody(&self) -> Certificates {
        let ca = self.folder.path().join("ca.pem");
        Certificates::read(&Settings { ca, ..Settings::default() }).unwrap()
    }
}

/// Connects, and returns what both ends say.
async fn meet(
    acceptor: &Acceptor,
    connector: &Connector,
) -> (std::io::Result<Connection>, std::io::Result<Connection>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let accepting = async {
        let (stream, address) = listener.accept().await.unwrap();
        acceptor.accept(stream, address).await
    };
    tokio::join!(accepting, connector.connect("127.0.0.1", port))
}

fn acceptor(certificates: &Certificates, callers: Callers) -> Acceptor {
    Acceptor::new(Some(certificates), callers, Protocol::Http2).unwrap()
}

fn connector(certificates: &Certificates, server: Server) -> Connector {
    Connector::new(certificates, server, Protocol::Http2).unwrap()
}

#[tokio::test]
async fn both_ends_know_each_other() {
    let site = Site::new("prod");
    let node = site.certificates(Role::Node, "3");
    let port = acceptor(&node, Callers::Everybody);
    let ada = site.certificates(Role::Operator, "ada");
    let (server, client) = meet(&port, &connector(&ada, Server::Node)).await;
    let (mut server, mut client) = (server.unwrap(), client.unwrap());
    let expected = Peer { cluster: "prod".into(), role: Role::Operator, name: "ada".into() };
    assert_eq!(server.peer(), Some(&expected));
    assert_eq!(client.peer(), Some(&Peer::node("prod", 3)));
    client.write_all(b"hello").await.unwrap();
    client.flush().await.unwrap();
    let mut heard = [0; 5];
    server.read_exact(&mut heard).await.unwrap();
    assert_eq!(&heard, b"hello");

    let (server, client) = meet(&port, &connector(&site.nobody(), Server::Node)).await;
    assert!(client.is_ok());
    assert_eq!(server.unwrap().peer(), None, "callers with a credential need no certificate");
}

#[tokio::test]
async fn a_port_refuses_wrong_callers_and_says_why() {
    let (site, stranger, other) = (Site::new("prod"), Site::new("prod"), Site::new("test"));
    let node = site.certificates(Role::Node, "3");
    let expired = Validity { from_s: 1, until_s: Validity::days(0).until_s - 1 };
    let expired = Certificates::read(&site.files(Role::Admin, "bob", expired)).unwrap();
    // Programs of two clusters that trust the authorities of both.
    let authorities = [&site, &other].map(|site| std::fs::read(site.authority.certificate()).unwrap());
    let both = site.folder.path().join("both.pem");
    std::fs::write(&both, authorities.concat()).unwrap();
    let trusting = Settings { ca: both.clone(), ..site.files(Role::Node, "3", Validity::days(10)) };
    let trusting = Certificates::read(&trusting).unwrap();
    let foreign = Settings { ca: both, ..other.files(Role::Node, "2", Validity::days(1)) };
    let foreign = Certificates::read(&foreign).unwrap();
    let stranger = {
        let files = stranger.files(Role::Admin, "eve", Validity::days(1));
        Certificates::read(&Settings { ca: site.authority.certificate(), ..files }).unwrap()
    };
    for (port, caller, reason) in [
        (acceptor(&node, Callers::Everybody), &stranger, "another authority"),
        (acceptor(&node, Callers::Everybody), &expired, "has ended"),
        (acceptor(&node, Callers::Nodes), &site.certificates(Role::Admin, "ada"), "only nodes may connect"),
        (acceptor(&node, Callers::Nodes), &site.certificates(Role::Gateway, "gw"), "only nodes may connect"),
        (acceptor(&node, Callers::Nodes), &site.nobody(), "no certificate"),
    ] {
        let (server, _) = meet(&port, &connector(caller, Server::Node)).await;
        let why = server.unwrap_err().to_string();
        assert!(why.contains(reason), "{reason}: {why}");
    }
    assert_eq!(node.refused(), 5);

    // Both ends see that the other belongs to another cluster; the caller is the first.
    let (_, client) =
        meet(&acceptor(&trusting, Callers::Nodes), &connector(&foreign, Server::Member(3))).await;
    let why = client.unwrap_err().to_string();
    assert!(why.contains("node 3 of cluster prod") && why.contains("this is cluster test"), "{why}");
}

#[tokio::test]
async fn a_caller_refuses_the_wrong_server() {
    let site = Site::new("prod");
    let caller = site.certificates(Role::Node, "1");
    for (role, name, server, is_right) in [
        (Role::Node, "2", Server::Member(2), true),
        (Role::Node, "2", Server::Member(0), true),
        (Role::Node, "2", Server::Member(3), false),
        (Role::Gateway, "gw", Server::Node, false),
        (Role::Gateway, "gw", Server::Gateway, true),
    ] {
        let port = acceptor(&site.certificates(role, name), Callers::Everybody);
        let (_, client) = meet(&port, &connector(&caller, server)).await;
        assert_eq!(client.is_ok(), is_right, "{role} {name} as {server:?}: {client:?}");
    }
}

/// Sends bytes without TLS and returns the whole answer.
async fn say(port: &Acceptor, bytes: &[u8]) -> (std::io::Result<Connection>, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let (accepted, address) = listener.accept().await.unwrap();
    let accepted = port.accept(accepted, address).await;
    let mut answer = Vec::new();
    if accepted.is_err() {
        stream.read_to_end(&mut answer).await.unwrap();
    }
    (accepted, String::from_utf8_lossy(&answer).into_owned())
}

#[tokio::test]
async fn callers_without_tls_are_told_in_their_protocol() {
    let site = Site::new("prod");
    let files = site.files(Role::Node, "3", Validity::days(10));
    let port = acceptor(&Certificates::read(&files).unwrap(), Callers::Everybody);
    let (refused, answer) = say(&port, b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await;
    assert!(refused.unwrap_err().to_string().contains("no TLS"));
    assert!(answer.starts_with("HTTP/1.1 400") && answer.ends_with("this port needs TLS\n"), "{answer}");
    let (_, answer) = say(&port, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    assert!(answer.ends_with("this port needs TLS"), "{answer}");

    // While a cluster changes to TLS, both are let in.
    let optional = Certificates::read(&Settings { mode: Mode::Optional, ..files }).unwrap();
    let port = acceptor(&optional, Callers::Nodes);
    let (accepted, _) = say(&port, b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await;
    let mut accepted = accepted.unwrap();
    let mut first = [0; 3];
    accepted.read_exact(&mut first).await.unwrap();
    assert_eq!((&first, accepted.peer()), (b"GET", None), "nothing that was sent is lost");
    let (server, client) =
        meet(&port, &connector(&site.certificates(Role::Node, "1"), Server::Member(3))).await;
    assert!(client.is_ok());
    assert_eq!(server.unwrap().peer(), Some(&Peer::node("prod", 1)));

    // And a member finds those that have no TLS yet.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let earlier_release = tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            // A server for gRPC speaks first.
            stream.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
            let mut first = [0; 3];
            if stream.read_exact(&mut first).await.is_ok() && &first == b"PRI" {
                return;
            }
        }
    });
    let mut plain =
        connector(&optional, Server::Member(2)).connect("127.0.0.1", address.port()).await.unwrap();
    assert!(plain.as_plain().is_some());
    plain.write_all(b"PRI").await.unwrap();
    earlier_release.await.unwrap();
}

async fn eventually(what: &str, is_so: impl Fn() -> bool) {
    let give_up = Instant::now() + SOON;
    while !is_so() {
        assert!(Instant::now() < give_up, "gave up waiting until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn echo(from: &mut Connection, to: &mut Connection) {
    from.write_all(b"x").await.unwrap();
    from.flush().await.unwrap();
    to.read_exact(&mut [0]).await.unwrap();
}

#[tokio::test]
async fn new_files_are_used_for_new_connections_and_broken_ones_are_not() {
    let site = Site::new("prod");
    let files = site.files(Role::Node, "3", Validity::days(10));
    let node = Certificates::read_as(&files, Peer::node("prod", 3)).unwrap();
    let (port, ada) = (acceptor(&node, Callers::Everybody), site.certificates(Role::Admin, "ada"));
    let (server, client) = meet(&port, &connector(&ada, Server::Node)).await;
    let (mut server, mut client) = (server.unwrap(), client.unwrap());
    assert!(node.notice().is_some_and(|notice| notice.contains("ends in")), "10 days are left");

    let left_days = |node: &Certificates| node.left_s()[0].1 / 86_400;
    let key = std::fs::read(&files.key).unwrap();
    std::fs::write(&files.cert, "nonsense").unwrap();
    assert!(meet(&port, &connector(&ada, Server::Node)).await.1.is_ok(), "the old certificate stays in use");
    // `sign` refuses to write over what it cannot read.
    std::fs::remove_file(&files.cert).unwrap();
    site.files(Role::Node, "3", Validity::days(200));
    eventually("the new certificate is in use", || left_days(&node) > 100).await;
    assert_eq!(std::fs::read(&files.key).unwrap(), key, "the key stays");
    let (_, again) = meet(&port, &connector(&ada, Server::Node)).await;
    assert!(again.is_ok());
    echo(&mut client, &mut server).await;
    echo(&mut server, &mut client).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_revoked_certificate_ends_its_open_connections_and_gets_no_new_one() {
    let site = Site::new("prod");
    let own = site.files(Role::Node, "3", Validity::days(100));
    // No setting names the list.
    let files = ServerSettings::from(own.clone());
    let node = Certificates::open(&files, Some(Peer::node("prod", 3))).unwrap();
    let port = acceptor(&node, Callers::Everybody);
    assert!(!node.misses_revocations());

    // The laptop that Ada loses has her first certificate. She has renewed it elsewhere.
    let laptop = tempfile::tempdir().unwrap();
    let carry = |path: &Path| {
        let copy = laptop.path().join(path.file_name().unwrap());
        std::fs::copy(path, &copy).unwrap();
        copy
    };
    let first = site.files(Role::Admin, "ada", Validity::days(5));
    let first = Settings { cert: carry(&first.cert), key: carry(&first.key), ..first };
    let lost = connector(&Certificates::read(&first).unwrap(), Server::Node);
    let second = site.files(Role::Admin, "ada", Validity::days(10));
    let bob = connector(&site.certificates(Role::Admin, "bob"), Server::Node);
    let (server, client) = meet(&port, &lost).await;
    let (mut server, mut client) = (server.unwrap(), client.unwrap());
    echo(&mut client, &mut server).await;
    let (others_server, others_client) = meet(&port, &bob).await;
    let (mut others_server, mut others_client) = (others_server.unwrap(), others_client.unwrap());

    let revoked = site.authority.revoke(&[second.cert.display().to_string()]).unwrap();
    assert_eq!(revoked.len(), 2, "{revoked:?}");
    eventually("the list is active", || node.revoked() == 2).await;
    client.write_all(b"x").await.unwrap();
    client.flush().await.unwrap();
    let heard = server.read_u8().await.unwrap_err().to_string();
    let said = server.write_u8(1).await.unwrap_err().to_string();
    assert!(heard.contains("revoked") && said.contains("revoked"), "{heard}; {said}");
    echo(&mut others_client, &mut others_server).await;
    let why = meet(&port, &lost).await.0.unwrap_err().to_string();
    assert!(why.contains("the certificate is revoked"), "{why}");
    // Her next certificate has another key.
    let again = site.authority.sign(Role::Admin, "ada", &[], Validity::days(10)).unwrap();
    assert!(again.is_new_key);
    assert!(meet(&port, &connector(&site.certificates(Role::Admin, "ada"), Server::Node)).await.0.is_ok());

    // Whoever connects to a node refuses it too, and the node says so itself.
    let gateways = site.files(Role::Gateway, "gw", Validity::days(100));
    let gateways = ServerSettings { crl: site.authority.list(), ..gateways.into() };
    site.authority.revoke(&[own.cert.display().to_string()]).unwrap();
    let gateway = Certificates::open(&gateways, None).unwrap();
    let why = meet(&port, &connector(&gateway, Server::Node)).await.1.unwrap_err().to_string();
    assert!(why.contains("the certificate is revoked"), "{why}");
    eventually("the node knows it", || node.notices().iter().any(|notice| notice.contains("is revoked")))
        .await;

    // A damaged list changes nothing, but no program starts with it.
    std::fs::write(site.authority.list(), "nonsense").unwrap();
    eventually("the node has seen it", || node.misses_revocations()).await;
    assert!(node.notices().iter().any(|notice| notice.contains("The last good list stays active")));
    assert_eq!(node.revoked(), 3);
    let why = Certificates::open(&gateways, None).unwrap_err().to_string();
    assert!(why.contains("ca.crl: has no revocation list"), "{why}");
    let why = site.authority.revoke(&[own.cert.display().to_string()]).unwrap_err().to_string();
    assert!(why.contains("ca.crl: is damaged"), "{why}");
}

#[tokio::test]
async fn silent_callers_keep_nobody_out() {
    let site = Site::new("prod");
    let port = acceptor(&site.certificates(Role::Node, "3"), Callers::Everybody);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut incoming = Incoming::new(listener, port, 4);
    let mut silent = Vec::new();
    for _ in 0..20 {
        silent.push(TcpStream::connect(address).await.unwrap());
    }
    let ada = connector(&site.certificates(Role::Admin, "ada"), Server::Node);
    let (accepted, client) = tokio::time::timeout(SOON, async {
        tokio::join!(incoming.next(), ada.connect("127.0.0.1", address.port()))
    })
    .await
    .unwrap();
    assert!(client.is_ok());
    assert_eq!(accepted.peer().map(|peer| peer.name.as_str()), Some("ada"));
}

#[test]
fn files_that_cannot_be_used_are_named() {
    let site = Site::new("prod");
    let files = site.files(Role::Node, "3", Validity::days(10));
    let other = site.files(Role::Node, "4", Validity::days(10));
    let why = |settings: &Settings| Certificates::read(settings).unwrap_err().to_string();
    let absent = why(&Settings { ca: "/nonexistent/ca.pem".into(), ..files.clone() });
    assert!(absent.starts_with("/nonexistent/ca.pem: cannot be read"), "{absent}");
    let crossed = why(&Settings { key: other.key.clone(), ..files.clone() });
    assert!(crossed.contains("node-4.key") && crossed.contains("node-3.pem"), "{crossed}");
    let swapped = why(&Settings { cert: files.key.clone(), ..files.clone() });
    assert!(swapped.contains("has no certificate"), "{swapped}");
    let wrong = Certificates::read_as(&other, Peer::node("prod", 3)).unwrap_err().to_string();
    assert!(wrong.contains("names node 4 of cluster prod, but this is node 3"), "{wrong}");
    assert!(wrong.contains("holdfast://prod/node/3"), "{wrong}");
    let stranger = Site::new("prod");
    let foreign = Settings { ca: files.ca, ..stranger.files(Role::Node, "3", Validity::days(10)) };
    let foreign = Certificates::read_as(&foreign, Peer::node("prod", 3)).unwrap_err().to_string();
    assert!(foreign.contains("no authority in"), "{foreign}");
}

#[test]
fn an_authority_keeps_its_keys_and_its_cluster() {
    use std::os::unix::fs::PermissionsExt;
    let site = Site::new("prod");
    let directory = site.folder.path();
    let read = |name: &str| std::fs::read(directory.join(name)).unwrap();
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    let first = site.authority.sign(Role::Admin, "ada", &[], Validity::days(1)).unwrap();
    assert!(first.is_new_key);
    assert_eq!((mode(&first.cert), mode(&first.key)), (0o600, 0o600));
    let (key, cert) = (read("admin-ada.key"), read("admin-ada.pem"));
    let authority = Authority::open(directory).unwrap();
    assert_eq!(authority.cluster(), "prod");
    let again = authority.sign(Role::Admin, "ada", &[], Validity::days(1)).unwrap();
    assert!(!again.is_new_key);
    assert!(read("admin-ada.key") == key && read("admin-ada.pem") != cert);

    let (_, renewed) = Authority::make(directory, "prod", Validity::days(20)).unwrap();
    assert!(!renewed.is_new_key);
    let why = Authority::make(directory, "test", Validity::days(1)).err().unwrap().to_string();
    assert!(why.contains("the authority of cluster prod"), "{why}");
    let why = Authority::open(&directory.join("absent")).err().unwrap().to_string();
    assert!(why.contains("cert authority"), "{why}");
    for bad in ["a/b", "", "a b"] {
        assert!(authority.sign(Role::Admin, bad, &[], Validity::days(1)).is_err(), "{bad:?}");
    }
}

#[tokio::test]
async fn a_port_prefers_post_quantum_keys_and_serves_callers_without_them() {
    use rustls::NamedGroup;
    use rustls::crypto::{CryptoProvider, aws_lc_rs};
    use rustls::pki_types::{CertificateDer, pem::PemObject};

    let site = Site::new("prod");
    let port = acceptor(&site.certificates(Role::Node, "3"), Callers::Everybody);
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(site.authority.certificate()).unwrap()).unwrap();
    let classic =
        CryptoProvider { kx_groups: vec![aws_lc_rs::kx_group::X25519], ..aws_lc_rs::default_provider() };
    for (provider, is_post_quantum) in [(aws_lc_rs::default_provider(), true), (classic, false)] {
        let builder = rustls::ClientConfig::builder_with_provider(provider.into());
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        let config = builder.with_root_certificates(roots.clone()).with_no_client_auth();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let calling = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (called, address) = listener.accept().await.unwrap();
        let connector = tokio_rustls::TlsConnector::from(std::sync::Arc::new(config));
        let (server, client) = tokio::join!(
            port.accept(called, address),
            connector.connect("127.0.0.1".try_into().unwrap(), calling)
        );
        assert!(server.is_ok());
        let group = client.unwrap().get_ref().1.negotiated_key_exchange_group().unwrap().name();
        assert_eq!(group == NamedGroup::X25519MLKEM768, is_post_quantum, "{group:?}");
    }
}

/// Measuring the jitter of the CPU would delay the first connection of each command. `.cargo/config.toml` turns it off.
#[test]
fn random_numbers_are_seeded_by_the_operating_system() {
    assert!(aws_lc_rs::try_fips_cpu_jitter_entropy().is_err());
}
