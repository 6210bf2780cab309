//! Adds and removes members. Each call may be repeated, and then reports the progress of the change.

use holdfast_proto::v1::{self, methods};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;

impl Client {
    /// Adds a node that runs with `holdfast serve --join` and listens for peers at `peer_address`. It votes when it has caught up,
    /// or never if it is to stay a `learner`.
    ///
    /// # Errors
    /// *Invalid* if no node answers at the address. *Rejected* with WRONG_IDENTITY if another node answers there, or if the id or the
    /// disk was used before.
    pub async fn add_member(
        &self,
        id: u64,
        peer_address: &str,
        learner: bool,
    ) -> Result<v1::MemberChange, CallError> {
        let request = v1::AddMemberRequest { id, peer_address: peer_address.to_owned(), learner };
        self.unary(Kind::Repeatable, request, methods::MEMBERS_ADD).await
    }

    /// Gives a learner a vote.
    ///
    /// # Errors
    /// *Rejected* with WRONG_STATE while the learner lacks log entries.
    pub async fn promote_member(&self, id: u64) -> Result<v1::MemberChange, CallError> {
        let request = v1::PromoteMemberRequest { id };
        self.unary(Kind::Repeatable, request, methods::MEMBERS_PROMOTE).await
    }

    /// Removes a member for good.
    ///
    /// # Errors
    /// *Rejected* with WRONG_STATE if the other members would be without a quorum. The message says what to do.
    ///
    /// If the answer has `waits_for_rows`, no other member has the whole usage record yet. Nothing has changed then, so repeat the call.
    pub async fn remove_member(&self, id: u64) -> Result<v1::MemberChange, CallError> {
        let request = v1::RemoveMemberRequest { id, lose_rows: false };
        self.unary(Kind::Repeatable, request, methods::MEMBERS_REMOVE).await
    }

    /// As [`Client::remove_member`], also if rows of the usage record are lost with the member.
    pub async fn remove_member_losing_rows(&self, id: u64) -> Result<v1::MemberChange, CallError> {
        let request = v1::RemoveMemberRequest { id, lose_rows: true };
        self.unary(Kind::Repeatable, request, methods::MEMBERS_REMOVE).await
    }

    /// Adds the node `new_id` as [`Client::add_member`] does, and removes the member `id` when the new one votes.
    pub async fn replace_member(
        &self,
        id: u64,
        new_id: u64,
        peer_address: &str,
    ) -> Result<v1::MemberChange, CallError> {
        let request = v1::ReplaceMemberRequest { id, new_id, peer_address: peer_address.to_owned() };
        self.unary(Kind::Repeatable, request, methods::MEMBERS_REPLACE).await
    }
}
