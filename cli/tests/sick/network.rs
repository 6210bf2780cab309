//! A member that its peers do not reach, but its clients do.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use super::*;
use crate::restarts::service::Service;

/// The open connections of a relay. `None` when it is cut.
type Connections = Arc<Mutex<Option<Vec<TcpStream>>>>;

/// Starts a relay, and returns its address.
fn relay(to: String, open: Connections) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for caller in listener.incoming().flatten() {
            let mut open = open.lock().unwrap();
            let (Some(open), Ok(server)) = (open.as_mut(), TcpStream::connect(&to)) else { continue };
            for (from, to) in [(&caller, &server), (&server, &caller)] {
                let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                to.set_nodelay(true).unwrap();
                std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            }
            open.extend([caller, server]);
        }
    });
    address
}

#[test]
#[ignore = "slow"]
fn clients_of_a_member_without_peers_go_on_elsewhere() {
    let open = Arc::new(Mutex::new(Some(Vec::new())));
    let all = Member::behind(1, "", |address| relay(address, Arc::clone(&open))).with_two("");
    let mut gateway = Service::gateway(all[0].folder.path(), all[0].node.address(), "", &[]).ready();
    let secret = all[0].succeeds(&["key", "create", "leaked", "--tenant", "acme"])["secret"].clone();
    let bearer = format!("Bearer {}", secret.as_str().unwrap());
    let status = |gateway: &Service| {
        send_once(&gateway.address, "GET", "/api/quota/acme", &[("authorization", &bearer)], "").status
    };
    until("the key works", || status(&gateway) == 200);
    all[0].node.with_client(async |client| {
        let knows_one = holdfast_client::Client::builder([all[0].node.address()]).connect_lazy().unwrap();
        let mut events = knows_one.with_deadline(SOON).new_events(None).await.unwrap();
        let mut pinned = client.at(all[0].node.address()).new_events(Some("nobody")).await.unwrap();
        let (first, mut seen) = (events.position(), Vec::new());
        // The runtime must go on, or the client would lose its connection and move for that reason.
        let ask = async |words: &'static [&'static str]| {
            let mut command = program();
            command.args(["--endpoints", all[1].node.address(), "--deadline", "30s"]).args(words);
            let asking = move || until(words[0], || command.output().unwrap().status.success());
            tokio::task::spawn_blocking(asking).await.unwrap();
        };
        ask(&["member", "move-leader", "2"]).await;
        for socket in open.lock().unwrap().take().unwrap().iter() {
            drop(socket.shutdown(Shutdown::Both));
        }
        ask(&["key", "remove", "leaked"]).await;
        while seen.last().is_none_or(|event: &holdfast_client::v1::Event| event.kind != "CREDENTIAL_REMOVED")
        {
            seen.extend(tokio::time::timeout(SOON, events.next()).await.unwrap().unwrap().unwrap());
        }
        assert!(seen.iter().map(|event| event.sequence).eq(first..events.position()), "{seen:?}");
        let error = tokio::time::timeout(SOON, pinned.next()).await.unwrap().unwrap_err();
        assert!(error.to_string().contains("cannot send news"), "{error}");
    });
    let follows = |member: &Member| {
        member.node.with_client(async |client| {
            !client.at(member.node.address()).own_upgrade_status().await.unwrap().gateways.is_empty()
        })
    };
    until("the gateway follows another member", || all[1..].iter().any(follows));
    until("the key is refused", || status(&gateway) == 401);
    all[1].node.publish(all[1].folder.path(), &PLAN.replace("100000000", "9"));
    gateway.logs("the gateway has read the active plan", 2);
}
