//! `holdfast cert`, and a whole development cluster with TLS.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;

use holdfast_tls::{Certificates, Connector, Protocol, Server, Settings};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::common::node::eventually;
use crate::common::{Answer, Dev, program};

fn run(directory: &Path, args: &[&str]) -> Answer {
    let output = program().current_dir(directory).args(args).stdin(Stdio::null()).output();
    Answer::of(output.unwrap())
}

#[test]
fn certificates_are_made_and_renewed_with_the_same_key() {
    let folder = tempfile::tempdir().unwrap();
    let make = |args: &[&str]| run(folder.path(), &[&["--json", "cert"][..], args].concat());
    let read = |name: &str| std::fs::read(folder.path().join(name)).unwrap();
    let early = make(&["node", "1", "--address", "10.0.0.1"]);
    assert!(early.code == 1 && early.stderr.contains("holdfast cert authority"), "{}", early.stderr);

    assert_eq!(make(&["authority", "--cluster", "prod"]).document()["new_key"], true);
    let node = ["node", "1", "--address", "10.0.0.1,node-1.my.internal"];
    let made = make(&node).document();
    assert_eq!(
        (&made["holder"], &made["new_key"]),
        (&"node 1 of cluster prod".into(), &true.into()),
        "{made}"
    );
    for name in ["ca.pem", "ca.key", "ca.crl", "node-1.pem", "node-1.key"] {
        let mode = folder.path().join(name).metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
    let (key, cert) = (read("node-1.key"), read("node-1.pem"));
    assert_eq!(make(&node).document()["new_key"], false);
    assert!(read("node-1.key") == key && read("node-1.pem") != cert);

    make(&["gateway", "gw-1", "--address", "gw.my.internal"]).document();
    make(&["person", "ada", "--role", "operator"]).document();

    let lost = make(&["revoke", "gateway-gw-1.pem"]).document();
    let revoked = &lost["revoked"][0];
    assert_eq!(
        (&revoked["holder"], &revoked["was_revoked"]),
        (&"gateway gw-1 of cluster prod".into(), &false.into()),
        "{lost}"
    );
    let again = make(&["revoke", revoked["serial"].as_str().unwrap()]).document();
    assert_eq!(again["revoked"][0]["was_revoked"], true);
    assert_eq!(make(&["gateway", "gw-1", "--address", "gw.my.internal"]).document()["new_key"], true);
    for (wrong, why) in [("ada", "neither a file nor a serial number"), ("ca.pem", "the authority itself")] {
        let refused = make(&["revoke", wrong]);
        assert!(refused.code == 1 && refused.stderr.contains(why), "{}", refused.stderr);
    }

    let other = make(&["authority", "--cluster", "test"]);
    assert!(other.code == 1 && other.stderr.contains("use another directory"), "{}", other.stderr);
    for wrong in [
        &["person", "ada", "--role", "node"][..],
        &["person", "ada|lovelace", "--role", "operator"],
        &["node", "0", "--address", "10.0.0.1"],
        &["node", "1", "--address", "10.0.0.1:7401"],
        &["node", "1"],
    ] {
        assert_eq!(make(wrong).code, 2, "{wrong:?}");
    }
}

/// Asks a gateway over HTTPS and returns the whole answer.
async fn ask(address: &str, files: &Settings, path: &str) -> String {
    let certificates = Certificates::read(files).unwrap();
    let connector = Connector::new(&certificates, Server::Gateway, Protocol::Http1).unwrap();
    let (host, port) = address.rsplit_once(':').unwrap();
    let mut connection = connector.connect(host, port.parse().unwrap()).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
    connection.write_all(request.as_bytes()).await.unwrap();
    connection.flush().await.unwrap();
    let mut answer = Vec::new();
    // Without the end of TLS, the rest of the answer still counts.
    let _ = connection.read_to_end(&mut answer).await;
    String::from_utf8(answer).unwrap()
}

#[test]
fn a_development_cluster_with_tls_is_closed_to_everybody_else() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start_with(&folder.path().join("data"), &["--tls"]);
    let file = |name: &str| dev.ready["tls"][name].as_str().unwrap().to_owned();
    let (ca, cert) = (file("ca"), file("cert"));
    let endpoint = dev.node(0, "client");
    let status = ["--endpoints", &endpoint, "--json", "status"];
    let with = run(folder.path(), &[&["--cacert", &ca, "--cert", &cert][..], &status].concat()).document();
    assert_eq!(with["quorum"], true, "{with}");
    let open = with["open"].to_string();
    assert!(open.contains("Access is open") && !open.contains("TLS"), "{open}");
    assert!(with["members"].as_array().unwrap().iter().all(|member| member["reachable"] == true), "{with}");

    let without = run(folder.path(), &[&["--deadline", "1s"][..], &status].concat());
    assert_ne!(without.code, 0);
    let named = run(folder.path(), &["--endpoints", &format!("https://{endpoint}"), "status"]);
    assert!(named.code == 2 && named.stderr.contains("--cacert"), "{}", named.stderr);
    let audit = ["--endpoints", &endpoint, "--json", "audit"];
    let audit = run(folder.path(), &[&["--cacert", &ca, "--cert", &cert][..], &audit].concat());
    assert_eq!(audit.document()["ok"], true);

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let files = Settings { ca: ca.into(), ..Settings::default() };
    let gateway = dev.ready["gateway"]["addr"].as_str().unwrap();
    let quota = runtime.block_on(ask(gateway, &files, "/api/quota/acme"));
    assert!(quota.starts_with("HTTP/1.1 200"), "{quota}");
    let metrics = runtime.block_on(ask(gateway, &files, "/metrics"));
    let left = "holdfast_gateway_certificate_expires_seconds{shown_to=\"ledger\",certificate=\"own\"}";
    assert!(metrics.contains(left), "{metrics}");

    // Somebody loses a certificate. All members read the authority's own list.
    let (authority, lost) = (files.ca.parent().unwrap(), folder.path().join("lost.pem"));
    run(authority, &["--json", "cert", "person", "eve", "--role", "observer"]).document();
    std::fs::copy(authority.join("observer-eve.pem"), &lost).unwrap();
    std::fs::copy(authority.join("observer-eve.key"), lost.with_extension("key")).unwrap();
    let ca = files.ca.to_str().unwrap();
    let with = |cert: &str| run(folder.path(), &[&["--cacert", ca, "--cert", cert][..], &status].concat());
    assert_eq!(with("lost.pem").document()["quorum"], true);
    run(authority, &["--json", "cert", "revoke", "observer-eve.pem"]).document();
    let quick = [&["--cacert", ca, "--cert", "lost.pem", "--deadline", "1s"][..], &status].concat();
    eventually("the member refuses the certificate", || match run(folder.path(), &quick).code {
        0 => Err("it still answers".to_owned()),
        _ => Ok(()),
    });
    assert_eq!(with(&cert).document()["quorum"], true);
    assert_eq!(dev.stop(), Some(0));
}
