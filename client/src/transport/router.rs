//! The members that a client knows, and the choice of the one to ask.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use holdfast_proto::v1;

use crate::core::{Advice, Routes};
use crate::transport::dial::{Connecting, Dial};
use crate::transport::peer::Peer;

/// Shared by every call of a client. The lock is held for a few instructions, never across an await.
#[derive(Debug)]
pub(crate) struct Router {
    connecting: Connecting,
    state: Mutex<RouterState>,
    /// This router, for the peers that report lists of members.
    own: Weak<Router>,
}

/// The member to ask in a call.
#[derive(Debug)]
pub(crate) struct Picked {
    pub(crate) peer: Arc<Peer>,
    /// Whether it is the presumed leader.
    pub(crate) leads: bool,
}

#[derive(Debug)]
struct RouterState {
    routes: Routes,
    peers: HashMap<String, Arc<Peer>>,
    /// The peer of the present choice. Saves a lookup in the usual case.
    chosen: Option<Arc<Peer>>,
    is_closed: bool,
}

/// Keeps the list of members up to date while the client lives. All other members may be replaced during one connection, and without
/// this the client would not find the new ones when its own member ends.
pub(crate) async fn follow_members(router: Weak<Router>, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        let Some(router) = router.upgrade() else { return };
        let Some(picked) = router.pick() else { return };
        picked.peer.dial().ask_members_again().await;
    }
}

impl Router {
    pub(crate) fn new(configured: Vec<String>, connecting: Connecting) -> Arc<Self> {
        let routes = Routes::new(configured, rand::random());
        let state = Mutex::new(RouterState { routes, peers: HashMap::new(), chosen: None, is_closed: false });
        Arc::new_cyclic(|own| Router { connecting, state, own: own.clone() })
    }

    fn lock(&self) -> MutexGuard<'_, RouterState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn connecting(&self) -> &Connecting {
        &self.connecting
    }

    /// The member to ask next; `None` if the client is closed.
    pub(crate) fn pick(&self) -> Option<Picked> {
        let mut state = self.lock();
        if state.is_closed {
            return None;
        }
        let leads = state.routes.has_leader();
        if let Some(chosen) = &state.chosen {
            return Some(Picked { peer: Arc::clone(chosen), leads });
        }
        let address = state.routes.pick().to_owned();
        let peer = self.peer_in(&mut state, &address);
        state.chosen = Some(Arc::clone(&peer));
        Some(Picked { peer, leads })
    }

    /// The member at an address.
    pub(crate) fn peer(&self, address: &str) -> Arc<Peer> {
        self.peer_in(&mut self.lock(), address)
    }

    fn peer_in(&self, state: &mut RouterState, address: &str) -> Arc<Peer> {
        if let Some(peer) = state.peers.get(address) {
            return Arc::clone(peer);
        }
        let own = self.own.clone();
        let on_members = Box::new(move |list| {
            if let Some(router) = own.upgrade() {
                router.learn(list);
            }
        });
        let dial = Dial::new(address.to_owned(), self.connecting.clone(), on_members);
        let peer = Peer::new(dial);
        state.peers.insert(address.to_owned(), Arc::clone(&peer));
        peer
    }

    /// Records what a call learned about the member that it asked.
    pub(crate) fn advise(&self, asked: &Peer, advice: Advice) {
        if advice != Advice::Leave {
            self.connecting.refusals.clear();
        }
        let mut state = self.lock();
        match advice {
            Advice::Keep => {
                if state.routes.has_leader() {
                    return;
                }
                state.routes.keep(asked.address());
            }
            Advice::Leader(leader) => state.routes.follow(asked.address(), &leader.address),
            Advice::Leave => state.routes.leave(asked.address()),
        }
        state.chosen = None;
    }

    /// Records a list of members that a member sent.
    pub(crate) fn learn(&self, list: v1::ListMembersResponse) {
        self.connecting.refusals.clear();
        let addresses = list.members.into_iter().map(|member| member.client_address);
        let mut state = self.lock();
        state.routes.learn(addresses.filter(|address| !address.is_empty()));
        if !state.routes.has_leader()
            && let Some(leader) = list.leader
            && !leader.address.is_empty()
        {
            let asked = state.routes.pick().to_owned();
            state.routes.follow(&asked, &leader.address);
        }
        state.chosen = None;
    }

    /// Every member that is known.
    pub(crate) fn members(&self) -> Vec<String> {
        self.lock().routes.members().to_vec()
    }

    /// Whether every known member has refused a connection, and none has answered since.
    pub(crate) fn all_refuse(&self) -> bool {
        self.connecting.refusals.has_all(self.lock().routes.members())
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    /// Refuses new attempts, waits for all queued commands to end, then closes every connection.
    pub(crate) async fn close(&self) {
        let peers: Vec<Arc<Peer>> = {
            let mut state = self.lock();
            state.is_closed = true;
            state.chosen = None;
            state.peers.drain().map(|(_, peer)| peer).collect()
        };
        for peer in peers {
            peer.close().await;
        }
    }
}
