//! Disks whose writes do not return.

use super::*;

const QUICK: &str = "storage = { hang_ms = 1000 }\n";

fn until_it_says_so(member: &Member, file: &str) {
    eventually("it is not ready", || {
        let Reply { status, body, .. } = member.get("/readyz");
        if status == 503 && body.contains("the disk hangs") && body.contains(file) {
            Ok(())
        } else {
            Err(body)
        }
    });
    assert_eq!((member.get("/livez").status, member.metric("disk_hangs")), (200, 1));
}

#[test]
#[ignore = "slow"]
fn a_leader_whose_disk_hangs_gives_way_and_says_why() {
    let more = format!("{QUICK}{SNAPSHOTS}");
    let mut all = Member::start(1, &more).with_two(&more);
    for file in ["", "usage"] {
        all[0].succeeds(&["member", "move-leader", "1"]);
        all[0].order_disk(&format!("hang {file}"));
        all[0].book(40);
        until_it_says_so(&all[0], file);
        until("another member leads", || all[1..].iter().any(|other| other.metric("is_leader") == 1));
        all[0].book(5);
        doctor_finds(&all[1].node, "problem", "the disk hangs");
        all[0].node.logs("the disk hangs");
        all[0].order_disk("");
        until("it is ready again", || all[0].get("/readyz").status == 200);
    }
    assert_eq!(all[0].succeeds(&["quota", "acme"])["limits"][0]["used"], 90);
    all[0].succeeds(&["usage", "verify"]);
}

#[test]
#[ignore = "slow"]
fn without_a_better_disk_the_leader_stays() {
    let more = format!("{QUICK}{SNAPSHOTS}");
    let hang_together = |all: &mut [Member], file: &str| {
        for member in all.iter() {
            member.order_disk(&format!("hang {file}"));
        }
        all[0].book(40);
        for member in all.iter() {
            until_it_says_so(member, file);
        }
        all[0].book(5);
        for member in all.iter_mut() {
            assert!(!member.node.logs("the disk hangs").contains("because its disk hangs"));
        }
        for member in all.iter() {
            member.order_disk("");
        }
        until("all are ready again", || all.iter().all(|member| member.get("/readyz").status == 200));
    };
    hang_together(&mut [Member::start(1, &more)], "usage");
    let more = more.replace("1000", "4000");
    hang_together(&mut Member::start(1, &more).with_two(&more), "usage");
}
