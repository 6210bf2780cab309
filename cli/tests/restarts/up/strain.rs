//! `holdfast up` with few open files and little memory.

use std::io::Read;

use super::*;
use crate::common::stalls::check_without_stall;

/// Starts it from a shell that has run `ulimit` with these words.
fn limited(home: &Home, limit: &str) -> Command {
    let (up, mut shell) = (home.up_with_batches(), Command::new("/bin/sh"));
    shell
        .args(["-c", &format!("ulimit {limit} && exec \"$@\""), "sh"])
        .arg(up.get_program())
        .args(up.get_args());
    shell.env_clear().envs(up.get_envs().filter_map(|(name, value)| Some((name, value?))));
    shell
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(std::fs::File::create(home.folder.path().join("log")).unwrap());
    shell
}

/// The numbers in a line of a file in `/proc`.
#[cfg(target_os = "linux")]
fn figures(up: &Up, file: &str, line: &str) -> Vec<u64> {
    let text = std::fs::read_to_string(format!("/proc/{}/{file}", up.0.id())).unwrap();
    text.lines()
        .find_map(|found| found.strip_prefix(line))
        .unwrap()
        .split_whitespace()
        .filter_map(|word| word.parse().ok())
        .collect()
}

fn answer_of(mut stream: std::net::TcpStream) -> String {
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok();
    answer
}

#[test]
#[cfg(target_os = "linux")]
fn the_soft_limit_on_open_files_is_raised_and_a_tiny_hard_one_is_refused() {
    let home = Home::new();
    let said = refused(limited(&home, "-n 100")).stderr;
    assert!(said.contains("the limit on open files is 100") && said.contains("LimitNOFILE"), "{said}");
    let limits = figures(&home.start(limited(&home, "-S -n 100")), "limits", "Max open files");
    assert_eq!(limits[0], limits[1]);
}

#[test]
#[ignore = "slow"]
fn a_burst_under_a_low_limit_on_open_files_harms_neither_storage_nor_another_team() {
    let home = Home::new();
    let mut command = limited(&home, "-n 256");
    command.env("HOLDFAST_BACKUP_EVERY_MS", "1000");
    let (mut up, key) = (home.start(command), home.key());
    let other = home.ask(&["key", "create", "other", "--tenant", "sales"]).document()["secret"].take();
    assert!(home.log().contains("so `requests.connections_max` is 70 instead of 8192"), "{}", home.log());

    let slow =
        chat("gpt-5-mini", false, json!({"stand_in_tokens": 5, "stand_in_delay_ms": 3_000})).to_string();
    // At a full port, a connection must name its caller quickly. A stall can use up that time, and so can a key that is not cached.
    check_without_stall(|| {
        for key in [key.as_str(), other.as_str().unwrap()] {
            assert_eq!(home.post(CHAT, key, &chat("gpt-5-mini", false, json!({}))).status, 200);
        }
        let mut burst: Vec<_> = (0..150).map(|_| home.begin(CHAT, &key, &slow)).collect();
        let amid =
            home.begin(CHAT, other.as_str().unwrap(), &chat("gpt-5-mini", false, json!({})).to_string());
        burst.extend((0..150).map(|_| home.begin(CHAT, &key, &slow)));
        let amid = answer_of(amid);
        let answers: Vec<_> = burst.into_iter().map(answer_of).collect();
        assert!(amid.starts_with("HTTP/1.0 200"), "{amid:?}");
        let wrong = answers
            .iter()
            .find(|answer| !answer.starts_with("HTTP/1.0 200") && !answer.contains("share of connections"));
        assert_eq!(wrong, None);
    });

    // All ports together take more connections than there are descriptors.
    let silent: Vec<_> = [0, 1, 3]
        .map(|at| &home.ports[at])
        .into_iter()
        .flat_map(|port| (0..100).map(|_| std::net::TcpStream::connect(port.address()).unwrap()))
        .collect();
    let newest = || {
        home.path("backups").read_dir().into_iter().flatten().map(|entry| entry.unwrap().file_name()).max()
    };
    for _ in 0..2 {
        let before = newest();
        eventually("it writes a backup", || (newest() != before).then_some(()).ok_or_else(|| home.log()));
    }
    drop(silent);
    eventually("doctor names the limit", || {
        let found = home.ask(&["doctor"]).stdout;
        if found.contains("Its limit on open files is 256, so it takes only 70") {
            Ok(())
        } else {
            Err(found)
        }
    });
    assert!(up.0.try_wait().unwrap().is_none() && !home.log().contains("ERROR"), "{}", home.log());
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow"]
fn long_lists_in_a_body_take_about_as_much_memory_as_the_body() {
    let home = Home::new();
    let (up, key) = (home.start(limited(&home, "-d 600000")), home.key());
    assert_eq!(home.post(CHAT, &key, &chat("gpt-5-mini", false, json!({}))).status, 200);
    home.ask(&["limit", "set", "team-month", "0 USD", "--tenant", "web"]).document();
    let before_kb = figures(&up, "status", "VmHWM:")[0];
    let post = |path: &str, body: &str, more_mb_max: u64| {
        let answer = answer_of(home.begin(path, &key, body));
        let more_mb = (figures(&up, "status", "VmHWM:")[0] - before_kb) / 1_000;
        assert!(
            answer.starts_with("HTTP/1.0 4") && more_mb <= more_mb_max,
            "{more_mb} MB for {}: {answer}",
            &body[..90]
        );
        answer
    };
    // Parsed, these take more than 60 MB.
    let (objects, empty) = (vec![r#"{"":0}"#; 100_000].join(","), vec!["{}"; 300_000].join(","));
    for (path, fields) in [
        (CHAT, format!(r#""tools":[{empty}]"#)),
        (CHAT, format!(r#""tools":[{{"size":[{objects}]}}]"#)),
        (CHAT, format!(r#""reasoning":[{objects}],"modalities":[{objects}]"#)),
        (CHAT, format!(r#""stream":true,"stream_options":{{"a":[{objects}]}}"#)),
        (CHAT, format!(r#""messages":[{{"media_type":[{objects}]}}]"#)),
        ("/v1/responses", format!(r#""input":[{empty},{empty}]"#)),
    ] {
        post(path, &format!(r#"{{"model":"gpt-5-mini",{fields}}}"#), 35);
    }
    let batch = format!(r#"{{"requests":[{}0]}}"#, "0,".repeat(10_000_000));
    assert!(post(BATCHES, &batch, 35 + 3 * 20).contains("1 to 100000 requests"));
}
