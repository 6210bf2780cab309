//! Converts two things between the ledger's types and their stored protobuf messages: nodes that were removed from the
//! cluster (*retired members*), and *acts*, which record who did what to the cluster.

use holdfast_ledger::event::Act;
use holdfast_ledger::member::{RetireMember, RetiredMember};

use crate::table::convert;

convert! {
    RetireMember <=> LogRetireMember { node_id, disk_id }
    RetiredMember <=> StoredRetiredMember { node_id, disk_id, at_ms }
    Act <=> StoredAct { kind, actor, what }
}
