//! What `holdfast up` charges for batches and abandoned streams.

use super::*;

/// A batch that has a finished line, and runs until it is cancelled.
fn running_batch(home: &Home, key: &str) -> String {
    let line = |id, orders| json!({"custom_id": id, "params": chat("claude-haiku-4-5", false, orders)});
    let lines = [
        line("a", json!({"stand_in_prompt_tokens": 1_000, "stand_in_tokens": 100})),
        line("b", json!({"stand_in_stall_after": 0})),
    ];
    let made = home.post(BATCHES, key, &json!({"requests": lines}));
    assert_eq!(made.status, 200, "{}", made.body);
    format!("{BATCHES}/{}", made.document()["id"].as_str().unwrap())
}

#[test]
fn running_batches_leave_a_team_its_chats() {
    let home = Home::new();
    let (_up, key) = (home.start(home.up_with_batches()), home.key());
    home.ask(&["limit", "set", "team-parallel", "2", "--tenant", "web"]).document();
    for _ in 0..3 {
        running_batch(&home, &key);
    }
    let slow = chat("gpt-5", false, json!({"stand_in_stall_after": 0})).to_string();
    let before = home.provider.seen.count();
    let _running = [(); 2].map(|()| home.begin(CHAT, &key, &slow));
    eventually("two chats run", || {
        (home.provider.seen.count() >= before + 2).then_some(()).ok_or_else(String::new)
    });
    let bearer = format!("Bearer {key}");
    let no_wait = [("authorization", bearer.as_str()), ("x-holdfast-wait-ms", "0")];
    let body = chat("gpt-5", false, json!({})).to_string();
    assert!(send(&home.ports[0].address(), "POST", CHAT, &no_wait, &body).body.contains("team-parallel"));
}

#[test]
fn an_abandoned_stream_is_read_to_its_end_unless_the_file_says_no() {
    for (key_in_file, basis) in [("", "\"reported\""), ("finish_abandoned_streams = false", "\"estimate")] {
        let home = Home::new();
        let (mut command, file) = (home.up(""), home.folder.path().join("up.toml"));
        std::fs::write(
            &file,
            format!("[[upstreams]]\nname = \"own\"\nurl = \"{}\"\n{key_in_file}", home.provider.url),
        )
        .unwrap();
        command.env_remove("OPENAI_BASE_URL").arg("--config").arg(file);
        let (_up, key) = (home.start(command), home.key());
        let body = chat(
            "gpt-5",
            true,
            json!({"stand_in_tokens": if key_in_file.is_empty() { 40 } else { 3_000 }, "stand_in_tokens_per_s": 20}),
        );
        BufReader::new(home.begin(CHAT, &key, &body.to_string()))
            .lines()
            .find(|line| line.as_ref().unwrap().starts_with("data:"));
        let rows = eventually("it is booked", || {
            Some(home.rows()).filter(|rows| rows.contains("gpt-5")).ok_or_else(String::new)
        });
        assert!(rows.contains(basis), "{rows}");
    }
}

#[test]
#[ignore = "slow"]
fn a_batch_that_began_after_the_restored_backup_is_booked_once() {
    let home = Home::new();
    let (up, key) = (home.start(home.up_with_batches()), home.key());
    let backup = home.folder.path().join("before.backup");
    home.ask(&["snapshot", "save", backup.to_str().unwrap()]).document();
    let batch = running_batch(&home, &key);
    drop(up);
    std::fs::remove_dir_all(home.path("node")).unwrap();
    let data = format!("data_dir={}", home.path("node").display());
    home.ask(&[
        "snapshot",
        "restore",
        backup.to_str().unwrap(),
        "--set",
        &data,
        "--set",
        "cluster_id=holdfast-2",
    ])
    .document();
    let copy = |from: &str, to: &str| {
        assert!(
            Command::new("cp")
                .arg("-r")
                .args([from, to].map(|name| home.path(name)))
                .status()
                .unwrap()
                .success()
        )
    };
    copy("gateway", "../journal");

    // The second time, the journal has the batch again, as that of another gateway would.
    for is_first in [true, false] {
        let up = home.start(home.up_with_batches());
        assert_eq!(home.post(&format!("{batch}/cancel"), &key, &json!({})).status, 200);
        let lines = eventually("the batch is booked", || {
            let quota = home.ask(&["quota", "web", "--user", "ada"]).document();
            let lines = quota["limits"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|line| line["unit"] == "micros" && line["used"] == 750);
            Some(lines.count()).filter(|count| *count > 0).ok_or_else(|| format!("{quota} {}", home.log()))
        });
        assert_eq!((lines, home.log().contains("is booked as a report")), (2, is_first), "{}", home.log());
        drop(up);
        std::fs::remove_dir_all(home.path("gateway")).unwrap();
        copy("../journal", "gateway");
    }
}
