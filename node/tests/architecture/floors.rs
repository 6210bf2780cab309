//! Holds the floors of the node. `src/lib.rs` explains them.

use super::imports::{Floors, code_and_tests, names_after, sources};

const FLOORS: Floors = Floors {
    modules: &[
        &["limits", "failpoints"],
        &["storage", "calendar", "http", "metrics"],
        &["clock", "signer", "usage"],
        &["config", "replica"],
        &["peers", "audit", "events", "history", "recording"],
        &["guards", "asking"],
        &["raft"],
        &["propose"],
        &["handle"],
        &["membership", "tasks", "on_tokio"],
        &["start"],
        &["backup", "webhooks", "testing"],
        &["api"],
        &["serve"],
        &["lib"],
    ],
    for_tests: &["testing"],
};

#[test]
fn imports_point_down() {
    let wrong: Vec<_> = sources().iter().flat_map(|(path, text)| FLOORS.check_imports(path, text)).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn an_import_that_does_not_point_down_is_found() {
    for (path, text, wanted) in [
        ("guards/rollback.rs", "use crate::raft::types::NodeId;", "raft"),
        ("raft/members.rs", "use crate::{peers::grpc, membership::MembershipError};", "membership"),
        ("api/mod.rs", "type Node = crate::serve::raft_thread::TokioNode;", "serve"),
        ("storage/log/mod.rs", "use crate::testing::SimDisk;", "testing"),
        ("storage/mod.rs", "#[cfg(test)]\nmod tests {\nuse crate::{testing, raft};", "raft"),
    ] {
        assert_eq!(FLOORS.check_imports(path, text), [format!("{path} imports {wanted}")]);
    }
}

/// `raft` also has the earlier paths of items from higher floors. An import by such a path would hide that it points up.
#[test]
fn no_module_imports_by_an_earlier_path() {
    let earlier = [
        "NodeHandle",
        "MemberChange",
        "MembershipError",
        "NewMember",
        "cluster",
        "host",
        "machine",
        "memory",
    ];
    for (path, text) in sources() {
        let (code, _) = code_and_tests(&text);
        let found: Vec<_> =
            names_after(&code, "raft::").into_iter().filter(|name| earlier.contains(name)).collect();
        assert!(found.is_empty(), "{path} takes {found:?} from raft");
    }
}
