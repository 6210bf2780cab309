//! Converts removed members, and acts on the cluster, between the ledger and stored messages.

use holdfast_ledger::event::Act;
use holdfast_ledger::member::{RetireMember, RetiredMember};

use crate::table::convert;

convert! {
    RetireMember <=> LogRetireMember { node_id, disk_id }
    RetiredMember <=> StoredRetiredMember { node_id, disk_id, at_ms }
    Act <=> StoredAct { kind, actor, what }
}
