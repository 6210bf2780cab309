//! Decides what a client does when the cluster member that it uses stops answering or cannot be reached. For this, it
//! records which leader each member names.
//!
//! A *question* is a call of `Members.List`. Its answer, a *list*, has the Raft term and the leader as that member
//! knows them. This file does no I/O: its driver makes the calls.
//!
//! A silent member may be slow, or it may be replaced already. Only the other members can tell. A member that the
//! client cannot reach may still lead the others. The client then reaches it through a tunnel.

use std::collections::BTreeMap;

use holdfast_proto::{LeaderHint, v1};

use crate::limits::{
    LOOK_INTERVAL_MS, QUESTION_INTERVAL_MS, QUESTION_INTERVAL_SLOW_MS, SILENCE_MS, TUNNEL_AFTER_MS,
};

/// What is known about a silent member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Finding {
    /// Nothing new.
    Silent,
    /// It has said that it leads.
    Leads {
        /// How long ago, ms.
        ago_ms: u64,
    },
    /// The member at this address leads in a later term.
    ReplacedBy(String),
}

/// The knowledge of one client. Members are known by their addresses, and all times are ms on one clock.
#[derive(Clone, Debug, Default)]
pub struct Lookout {
    members: BTreeMap<String, MemberState>,
    /// The member that the client reaches through a tunnel.
    tunnel_to: Option<String>,
    /// A counter that rotates the followers, so that each new tunnel tries another one first.
    turn: usize,
}

#[derive(Clone, Debug, Default)]
struct MemberState {
    list: Option<ListAnswer>,
    /// The leader that it has named last, and since when it names that one.
    names: Option<(LeaderHint, u64)>,
    asked_ms: Option<u64>,
    has_open_question: bool,
    /// The direct connections that have failed since its last answer.
    failures: Option<FailureSpan>,
}

/// The times of the first and the last of several failures.
#[derive(Clone, Copy, Debug)]
struct FailureSpan {
    first_ms: u64,
    last_ms: u64,
}

/// A member's last answer to `Members.List`.
#[derive(Clone, Debug)]
struct ListAnswer {
    cluster: String,
    term: u64,
    leader: Option<String>,
    at_ms: u64,
}

impl Lookout {
    /// When a call that has waited since `since_ms` should next check who leads.
    pub fn next_look_ms(since_ms: u64, now_ms: u64) -> u64 {
        (since_ms + SILENCE_MS).max(now_ms + LOOK_INTERVAL_MS)
    }

    fn member_state_mut(&mut self, member: &str) -> &mut MemberState {
        self.members.entry(member.to_owned()).or_default()
    }

    fn last_list(&self, member: &str) -> Option<&ListAnswer> {
        self.members.get(member)?.list.as_ref()
    }

    /// The members to ask for their list now, because `silent` has decided nothing since `since_ms`. The driver reports the end of each
    /// question with [`Lookout::end_question`].
    pub fn begin_questions(
        &mut self,
        members: &[String],
        silent: &str,
        since_ms: u64,
        now_ms: u64,
    ) -> Vec<String> {
        let suspected_ms = since_ms + SILENCE_MS;
        if now_ms < suspected_ms {
            return Vec::new();
        }
        // If the silent member has answered a question recently, it is probably only slow, so ask less often.
        let recent_ms = suspected_ms.max(now_ms.saturating_sub(2 * QUESTION_INTERVAL_SLOW_MS));
        let answers_questions = self.last_list(silent).is_some_and(|list| list.at_ms >= recent_ms);
        let interval_ms = if answers_questions { QUESTION_INTERVAL_SLOW_MS } else { QUESTION_INTERVAL_MS };
        self.members.retain(|member, _| members.contains(member) || member == silent);
        let mut due = Vec::new();
        for member in members {
            let state = self.member_state_mut(member);
            if !state.has_open_question && state.asked_ms.is_none_or(|at_ms| now_ms >= at_ms + interval_ms) {
                state.has_open_question = true;
                state.asked_ms = Some(now_ms);
                due.push(member.clone());
            }
        }
        due
    }

    /// A question has ended, with or without an answer.
    pub fn end_question(&mut self, member: &str) {
        self.member_state_mut(member).has_open_question = false;
    }

    /// Records a member's list. `is_direct`: it has not come through a tunnel.
    pub fn note_list(&mut self, member: &str, list: &v1::ListMembersResponse, is_direct: bool, now_ms: u64) {
        let named = list.leader.as_ref().filter(|leader| !leader.address.is_empty());
        let leader =
            named.map(|leader| LeaderHint { node_id: leader.node_id, address: leader.address.clone() });
        let address = leader.as_ref().map(|leader| leader.address.clone());
        self.note_leader(member, leader, now_ms);
        let known = self.member_state_mut(member);
        known.list = Some(ListAnswer {
            cluster: list.cluster_id.clone(),
            term: list.term,
            leader: address,
            at_ms: now_ms,
        });
        if is_direct {
            known.failures = None;
            self.tunnel_to.take_if(|to| to == member);
        }
    }

    /// Records which leader a member names.
    pub fn note_leader(&mut self, member: &str, leader: Option<LeaderHint>, now_ms: u64) {
        let known = self.member_state_mut(member);
        if known.names.as_ref().map(|(named, _)| named) != leader.as_ref() {
            known.names = leader.map(|leader| (leader, now_ms));
        }
    }

    /// Records that a direct connection, which the client has tried since `began_ms`, does not work.
    pub fn note_failure(&mut self, member: &str, began_ms: u64, now_ms: u64) {
        let known = self.member_state_mut(member);
        known.names = None;
        let first_ms = known.failures.map_or(began_ms, |span| span.first_ms.min(began_ms));
        known.failures = Some(FailureSpan { first_ms, last_ms: now_ms });
    }

    /// What the lists since `since_ms` say about a silent member.
    pub fn judge(&self, silent: &str, since_ms: u64, now_ms: u64) -> Finding {
        let silent_list = self.last_list(silent);
        let has_later_term = |list: &&ListAnswer| {
            silent_list
                .is_none_or(|silent_list| list.cluster == silent_list.cluster && list.term > silent_list.term)
        };
        let lists = self.members.values().filter_map(|state| state.list.as_ref());
        let later_lists =
            lists.filter(|list| list.at_ms >= since_ms && list.leader.is_some()).filter(has_later_term);
        let newest_leader = later_lists.max_by_key(|list| list.term).and_then(|list| list.leader.as_deref());
        match (newest_leader, silent_list) {
            (Some(leader), _) if leader != silent => Finding::ReplacedBy(leader.to_owned()),
            (_, Some(silent_list))
                if silent_list.at_ms >= since_ms && silent_list.leader.as_deref() == Some(silent) =>
            {
                Finding::Leads { ago_ms: now_ms.saturating_sub(silent_list.at_ms) }
            }
            _ => Finding::Silent,
        }
    }

    /// Whether new calls to a member go through a tunnel. A tunnel begins if direct connections have failed for
    /// `TUNNEL_AFTER_MS`, and the last one failed after another member had named this one as its leader. It ends with a
    /// direct answer.
    pub fn choose_tunnel(&mut self, member: &str) -> bool {
        let failures = self.members.get(member).and_then(|known| known.failures);
        let is_out_of_reach = failures.is_some_and(|FailureSpan { first_ms, last_ms }| {
            last_ms >= first_ms + TUNNEL_AFTER_MS
                && self.list_followers(member).any(|(_, _, since_ms)| since_ms <= last_ms)
        });
        if is_out_of_reach {
            self.tunnel_to = Some(member.to_owned());
        }
        self.tunnel_to() == Some(member)
    }

    /// The member that the client reaches through a tunnel.
    pub fn tunnel_to(&self) -> Option<&str> {
        self.tunnel_to.as_deref()
    }

    /// The members to ask for a tunnel, in this order. Each has the node id by which it knows the leader.
    pub fn list_carriers(&mut self, leader: &str) -> Vec<(String, u64)> {
        let followers = self.list_followers(leader).map(|(member, node_id, _)| (member.to_owned(), node_id));
        let mut carriers: Vec<(String, u64)> = followers.collect();
        self.turn = self.turn.wrapping_add(1);
        let first = self.turn.checked_rem(carriers.len()).unwrap_or(0);
        carriers.rotate_left(first);
        carriers
    }

    /// Ends the tunnel, because it does not work or is not needed any more. Direct connections must fail for the full
    /// time again before a new tunnel begins.
    pub fn end_tunnel(&mut self) {
        if let Some(member) = self.tunnel_to.take() {
            self.member_state_mut(&member).failures = None;
        }
    }

    /// The other members that name this leader, each with the leader's node id, and since when it names it.
    fn list_followers<'a>(&'a self, leader: &'a str) -> impl Iterator<Item = (&'a str, u64, u64)> {
        self.members.iter().filter_map(move |(member, known)| {
            let (named, since_ms) = known.names.as_ref()?;
            (member != leader && named.address == leader).then_some((
                member.as_str(),
                named.node_id,
                *since_ms,
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(term: u64, leader: &str) -> v1::ListMembersResponse {
        let leader = Some(v1::Leader { node_id: 7, address: leader.to_owned() });
        v1::ListMembersResponse { cluster_id: "ours".into(), term, leader, ..Default::default() }
    }

    #[test]
    fn each_member_has_one_question_at_most_and_a_slow_leader_causes_fewer() {
        let members = ["a", "b"].map(String::from);
        let mut lookout = Lookout::default();
        assert!(lookout.begin_questions(&members, "a", 0, 249).is_empty());
        assert_eq!(lookout.begin_questions(&members, "a", 0, 250), members);
        lookout.end_question("b");
        assert!(lookout.begin_questions(&members, "a", 0, 349).is_empty());
        assert_eq!(lookout.begin_questions(&members, "a", 0, 350), ["b"]);
        for member in members.iter() {
            lookout.end_question(member);
        }
        lookout.note_list("a", &list(1, "a"), true, 360);
        assert!(lookout.begin_questions(&members, "a", 0, 749).is_empty());
        assert_eq!(lookout.begin_questions(&members, "a", 0, 850), members);
    }

    #[test]
    fn only_a_later_term_of_the_same_cluster_replaces_a_silent_leader() {
        let mut lookout = Lookout::default();
        lookout.note_list("a", &list(5, "a"), true, 0);
        lookout.note_list("b", &list(4, "c"), true, 400);
        lookout.note_list(
            "c",
            &v1::ListMembersResponse { cluster_id: "theirs".into(), ..list(9, "c") },
            true,
            400,
        );
        assert_eq!(lookout.judge("a", 100, 500), Finding::Silent);
        lookout.note_list("a", &list(5, "a"), true, 450);
        assert_eq!(lookout.judge("a", 100, 500), Finding::Leads { ago_ms: 50 });
        lookout.note_list("b", &list(6, "b"), true, 460);
        assert_eq!(lookout.judge("a", 100, 500), Finding::ReplacedBy("b".into()));
        assert_eq!(lookout.judge("a", 470, 900), Finding::Silent, "that list is older than this silence");
        lookout.note_list("c", &list(7, "a"), true, 480);
        assert_eq!(lookout.judge("a", 100, 500), Finding::Leads { ago_ms: 50 });
    }

    #[test]
    fn a_tunnel_needs_lasting_failures_and_a_follower_and_ends_with_a_direct_answer() {
        let mut lookout = Lookout::default();
        lookout.note_failure("a", 0, 5_000);
        lookout.note_list("b", &list(2, "a"), true, 6_000);
        assert!(!lookout.choose_tunnel("a"), "it may have come back since");
        lookout.note_failure("a", 6_000, 6_001);
        assert!(lookout.choose_tunnel("a") && !lookout.choose_tunnel("b"));
        lookout.note_list("a", &list(2, "a"), false, 6_010);
        lookout.note_list("c", &list(2, "a"), true, 6_010);
        assert!(lookout.choose_tunnel("a"));
        assert_eq!(lookout.list_carriers("a"), [("c".into(), 7), ("b".into(), 7)]);
        assert_eq!(lookout.list_carriers("a"), [("b".into(), 7), ("c".into(), 7)]);
        lookout.end_tunnel();
        lookout.note_failure("a", 7_000, 7_999);
        assert!(!lookout.choose_tunnel("a"));
        lookout.note_failure("a", 8_000, 8_000);
        assert!(lookout.choose_tunnel("a"));
        lookout.note_list("a", &list(2, "a"), true, 9_000);
        assert!(!lookout.choose_tunnel("a"));
    }
}
