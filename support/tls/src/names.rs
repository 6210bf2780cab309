//! Looks up the DNS names of the cluster's members, and remembers their addresses for the time when the name server
//! fails.
//!
//! A new connection still asks the name server, since a member may have moved. "No such name" erases what is remembered, since a
//! stranger may get that address. All clients and nodes of a process share what it remembers.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Instant;

use dns_lookup::LookupErrorKind;
use futures_util::future::BoxFuture;
use hyper_util::client::legacy::connect::dns::Name;
use tokio::sync::watch;
use tower::Service;

use crate::limits::{LOOKUP_INTERVAL, LOOKUP_WAIT, NAME_KEPT};

static NAMES: Names = Names::new(ask_system);

/// What a name server says.
#[derive(Clone, Debug)]
enum Answer {
    Found(Vec<IpAddr>),
    NoSuchName(String),
    Failed(String),
}

/// The latest lookup of a name.
#[derive(Clone, Debug)]
struct Lookup {
    began: Instant,
    state: watch::Receiver<LookupState>,
}

#[derive(Clone, Debug, Default)]
struct LookupState {
    /// The addresses of this lookup or of an earlier one.
    remembered: Vec<IpAddr>,
    is_over: bool,
    /// Why this lookup has found nothing.
    problem: String,
}

struct Names {
    ask: fn(&str) -> Answer,
    lookups: Mutex<BTreeMap<String, Lookup>>,
}

/// Looks up the name in `host:port` in the background, unless that was done recently. Call it regularly for every member.
pub fn remember(address: &str) {
    if let Some((host, _port)) = address.rsplit_once(':')
        && parse_ip(host).is_none()
    {
        NAMES.refresh(host);
    }
}

/// The addresses of a host, which is a name or an IP address.
pub(crate) async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let found = match parse_ip(host) {
        Some(ip) => vec![ip],
        None => NAMES.resolve(host).await?,
    };
    Ok(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
}

/// As [`resolve`], for `host:port`.
pub(crate) async fn resolve_address(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let wrong = || io::Error::new(io::ErrorKind::InvalidInput, format!("{address:?} is not host:port"));
    let (host, port) = parts.ok_or_else(wrong)?;
    resolve(host, port).await
}

fn parse_ip(host: &str) -> Option<IpAddr> {
    host.trim_start_matches('[').trim_end_matches(']').parse().ok()
}

fn ask_system(host: &str) -> Answer {
    match dns_lookup::lookup_host(host) {
        Ok(found) => Answer::Found(found.collect()),
        Err(error) if matches!(error.kind(), LookupErrorKind::NoName | LookupErrorKind::NoData) => {
            Answer::NoSuchName(io::Error::from(error).to_string())
        }
        Err(error) => Answer::Failed(io::Error::from(error).to_string()),
    }
}

impl Names {
    const fn new(ask: fn(&str) -> Answer) -> Names {
        Names { ask, lookups: Mutex::new(BTreeMap::new()) }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Lookup>> {
        self.lookups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn refresh(&self, host: &str) {
        if self.lock().get(host).is_none_or(|lookup| lookup.began.elapsed() >= LOOKUP_INTERVAL) {
            self.look_up(host);
        }
    }

    async fn resolve(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        let Lookup { began, mut state } = self.look_up(host);
        let is_remembered = !state.borrow().remembered.is_empty();
        let ended = async { drop(state.wait_for(|state| state.is_over).await) };
        // With remembered addresses, wait only briefly for a new answer. Without any, wait until the lookup ends.
        if is_remembered {
            tokio::time::timeout(LOOKUP_WAIT.saturating_sub(began.elapsed()), ended).await.ok();
        } else {
            ended.await;
        }
        let LookupState { remembered, problem, .. } = state.borrow().clone();
        if remembered.is_empty() { Err(io::Error::other(problem)) } else { Ok(remembered) }
    }

    /// Begins a lookup, unless one is running. It has its own thread, since it may block for many seconds, and a runtime that stops
    /// waits for its blocking tasks.
    fn look_up(&self, host: &str) -> Lookup {
        let mut lookups = self.lock();
        let previous_lookup = lookups.get(host);
        if let Some(running) = previous_lookup.filter(|lookup| !lookup.state.borrow().is_over) {
            return running.clone();
        }
        let previous_state = previous_lookup.map(|lookup| lookup.state.borrow().clone()).unwrap_or_default();
        let (sender, state) = watch::channel(LookupState { is_over: false, ..previous_state });
        let sender = Arc::new(sender);
        let ask = self.ask;
        let name = host.to_owned();
        let thread_sender = Arc::clone(&sender);
        let thread = std::thread::Builder::new().name("lookup".into());
        if let Err(error) = thread.spawn(move || note_answer(&thread_sender, &name, ask(&name))) {
            note_answer(&sender, host, Answer::Failed(format!("cannot start a thread: {error}")));
        }
        let lookup = Lookup { began: Instant::now(), state };
        lookups.retain(|_, other| other.began.elapsed() < NAME_KEPT);
        lookups.insert(host.to_owned(), lookup.clone());
        lookup
    }
}

fn note_answer(state: &watch::Sender<LookupState>, host: &str, answer: Answer) {
    let before = state.borrow().clone();
    let (remembered, problem) = match answer {
        Answer::Found(addresses) => (addresses, String::new()),
        Answer::NoSuchName(problem) => (Vec::new(), problem),
        Answer::Failed(problem) => {
            if before.problem.is_empty() && !before.remembered.is_empty() {
                tracing::warn!(host, "cannot look up a name, so connections use its last address: {problem}");
            }
            (before.remembered, problem)
        }
    };
    state.send_replace(LookupState { remembered, is_over: true, problem });
}

/// [`resolve`] for the connector of the HTTP library, which adds the port.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Resolver;

impl Service<Name> for Resolver {
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        Box::pin(async move { resolve(name.as_str(), 0).await.map(Vec::into_iter) })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    fn found(last: u8) -> Vec<IpAddr> {
        vec![IpAddr::from([10, 0, 0, last])]
    }

    /// The result of a new lookup, however long its thread takes.
    async fn settled(names: &Names) -> Option<Vec<IpAddr>> {
        names.look_up("node").state.wait_for(|state| state.is_over).await.unwrap();
        let result = names.resolve("node").await.ok();
        let mut last = names.lock()["node"].state.clone();
        last.wait_for(|state| state.is_over).await.unwrap();
        result
    }

    #[tokio::test]
    async fn an_address_outlasts_a_failure_but_not_the_end_of_its_name() {
        static ANSWER: Mutex<Option<Answer>> = Mutex::new(None);
        let names = Names::new(|_| ANSWER.lock().unwrap().clone().unwrap());
        let failed = || Answer::Failed("try again".into());
        for (answer, wanted) in [
            (failed(), None),
            (Answer::Found(found(1)), Some(found(1))),
            (failed(), Some(found(1))),
            (Answer::Found(found(2)), Some(found(2))),
            (Answer::NoSuchName("unknown".into()), None),
            (failed(), None),
        ] {
            *ANSWER.lock().unwrap() = Some(answer.clone());
            assert_eq!(settled(&names).await, wanted, "{answer:?}");
        }
    }

    #[tokio::test]
    async fn a_name_server_that_hangs_gets_one_question_and_delays_nobody() {
        static QUESTIONS: AtomicU32 = AtomicU32::new(0);
        let names = Names::new(|_| {
            while QUESTIONS.fetch_add(1, Ordering::SeqCst) > 0 {
                std::thread::park();
            }
            Answer::Found(found(1))
        });
        assert_eq!(names.resolve("node").await.unwrap(), found(1));
        let hanging = names.look_up("node").began;
        for _ in 0..3 {
            assert_eq!(names.resolve("node").await.unwrap(), found(1));
        }
        assert_eq!(names.lock()["node"].began, hanging);
    }

    #[tokio::test]
    async fn an_ip_address_needs_no_lookup() {
        for address in ["127.0.0.9:1", "[::1]:1"] {
            remember(address);
            assert_eq!(resolve_address(address).await.unwrap(), [address.parse().unwrap()]);
        }
        assert!(NAMES.lock().keys().all(|name| parse_ip(name).is_none()));
        assert!(resolve_address("no-port").await.is_err());
    }
}
