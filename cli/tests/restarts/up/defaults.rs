//! With no setting, `holdfast up` loses nothing and leaks nothing.

use super::*;

impl Home {
    fn list_backups(&self) -> Vec<PathBuf> {
        let all = self.path("backups").read_dir().into_iter().flatten().map(|entry| entry.unwrap().path());
        all.filter(|path| path.extension().is_some_and(|end| end == "backup")).collect()
    }

    /// Another machine, which gets only the folder of backups.
    fn restore_elsewhere(&self) -> Home {
        let new = Home::new();
        drop(new.start(new.up("sk")));
        for folder in ["node", "backups"] {
            std::fs::remove_dir_all(new.path(folder)).unwrap();
        }
        assert!(
            Command::new("cp")
                .arg("-r")
                .arg(self.path("backups"))
                .arg(new.path(""))
                .status()
                .unwrap()
                .success()
        );
        let data = format!("--set=data_dir={}", new.path("node").display());
        new.ask(&[
            "snapshot",
            "restore",
            new.path("backups").to_str().unwrap(),
            &data,
            "--set=cluster_id=second",
        ])
        .document();
        new
    }

    fn chat_as(&self, key: &str, user: &str) -> u16 {
        let mut body = chat("gpt-5", false, json!({}));
        body["user"] = user.into();
        self.post(CHAT, key, &body).status
    }
}

fn stop(mut up: Up) {
    drop(up.0.stdin.take());
    assert!(up.0.wait().unwrap().success());
}

#[test]
fn the_backups_of_a_clean_stop_have_everything() {
    let home = Home::new();
    let up = home.start(home.up("sk-first-0123456789abcdef"));
    assert!(std::net::TcpStream::connect(home.ports[2].address()).is_err(), "there is no peer port");
    let key = home.key();
    let leaked = home.ask(&["key", "create", "leaked", "--tenant", "web"]).document();
    let made = home.post("/v1/responses", &key, &json!({"model": "gpt-5-mini", "input": "Hello"})).document();
    home.ask(&["key", "remove", "leaked"]).document();
    stop(up);

    let new = home.restore_elsewhere();
    let mut command = new.up("sk-second-0123456789abcdef");
    command.env("OPENAI_BASE_URL", &home.provider.url);
    let _up = new.start(command);
    assert_eq!(new.rows().matches("\"reported\"").count(), 1);
    let next = json!({"model": "gpt-5-mini", "input": "More", "previous_response_id": made["id"]});
    assert_eq!(new.post("/v1/responses", &key, &next).status, 200);
    assert_eq!(new.chat_as(leaked["secret"].as_str().unwrap(), "ada"), 401);
}

#[test]
#[ignore = "slow"]
fn a_removal_reaches_a_backup_soon_and_pushes_out_no_older_one() {
    let home = Home::new();
    let up = home.start(home.up("sk"));
    let wait_for_new = |known: &[PathBuf]| {
        eventually("a further backup is there", || {
            let all = home.list_backups();
            if all.len() <= 2 && all.iter().any(|file| !known.contains(file)) {
                Ok(all)
            } else {
                Err(home.log())
            }
        })
    };
    let first = wait_for_new(&[]);
    let key = home.key();
    let second = wait_for_new(&first);
    home.ask(&["key", "remove", "laptop"]).document();
    assert!(wait_for_new(&second).contains(&first[0]));
    drop(up);

    let new = home.restore_elsewhere();
    let _up = new.start(new.up("sk"));
    assert_eq!(new.chat_as(&key, "ada"), 401);
}

#[test]
fn a_new_installation_has_one_spelling_of_a_user_and_an_old_one_keeps_its_own() {
    let home = Home::new();
    let up = home.start(home.up("sk"));
    let front = home.ask(&["key", "create", "front", "--tenant", "web", "--names-users"]).document();
    let front = front["secret"].as_str().unwrap();
    home.ask(&[
        "route",
        "freeze",
        "all",
        "--tenant",
        "web",
        "--user",
        "eve@example.com",
        "--reason",
        "abuse",
    ])
    .document();
    assert_eq!(home.chat_as(front, "Eve@example.com"), 429);
    stop(up);

    // The backup decides, whatever directory gets it.
    let old = Home::new();
    let mut without = old.up("sk");
    without.env("HOLDFAST_GATEWAY_ACCESS_LOWER_CASE_USERS", "false");
    let up = old.start(without);
    let old_front = old.ask(&["key", "create", "front", "--tenant", "web", "--names-users"]).document();
    let old_front = old_front["secret"].as_str().unwrap();
    old.ask(&["route", "freeze", "all", "--tenant", "web", "--user", "Eve", "--reason", "abuse"]).document();
    stop(up);

    let new = old.restore_elsewhere();
    let up = new.start(new.up("sk"));
    assert_eq!([new.chat_as(old_front, "Eve"), new.chat_as(old_front, "eve")], [429, 200]);
    stop(up);
    let new = home.restore_elsewhere();
    std::fs::remove_file(new.path("lower-case-users")).unwrap();
    let _up = new.start(new.up("sk"));
    assert_eq!(new.chat_as(front, "Eve@example.com"), 429);
}

#[test]
fn an_update_keeps_own_prices_and_asks_once_about_unmarked_ones() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    let document = || home.ask(&["plan", "get"]).document()["document"].as_str().unwrap().to_owned();
    let update = |micros: f64, flags: &[&str]| {
        let price = json!({"litellm_provider": "openai", "mode": "chat", "input_cost_per_token": micros / 1e6, "output_cost_per_token": 9e-6});
        let list = home.folder.path().join("list.json");
        std::fs::write(&list, json!({"gpt-5": price, "gpt-5-mini": price}).to_string()).unwrap();
        home.ask(&[&["prices", "update", "--from", list.to_str().unwrap()], flags].concat())
    };
    let assert_inputs = |own: &str, listed: &str| {
        let plan = document();
        assert!(
            plan.contains(&format!(" gpt-5: {{ input: {own} USD"))
                && plan.contains(&format!(" gpt-5-mini: {{ input: {listed} USD"))
        );
    };
    home.ask(&["prices", "set", "gpt-5", "--input", "0.30 USD", "--output", "1 USD"]).document();
    assert_eq!(update(0.5, &[]).document()["kept"], json!(["gpt-5"]));
    assert_inputs("0.30", "0.50");

    // The plan of an earlier release has no marks.
    let without_marks =
        document().lines().map(|line| format!("{}\n", line.split(" # ").next().unwrap())).collect::<String>();
    let file = home.folder.path().join("plan.yaml");
    std::fs::write(&file, without_marks.replace("2000 USD", "2001 USD")).unwrap();
    home.ask(&["plan", "apply", file.to_str().unwrap()]).document();
    let asked = update(2.0, &[]);
    assert!(asked.code != 0 && asked.stderr.contains("gpt-5, gpt-5-mini"), "{}", asked.stderr);
    assert_inputs("0.30", "0.50");
    update(2.0, &["--keep", "gpt-5", "--replace", "*"]).document();
    update(4.0, &[]).document();
    assert_inputs("0.30", "4");
    update(4.0, &["--replace", "gpt-5"]).document();
    assert_inputs("4", "4");
}

#[test]
fn a_set_price_also_moves_the_prices_of_options_and_long_prompts() {
    let home = Home::new();
    let _up = home.start(home.up("sk"));
    let entry = "own: { input: 1 USD, output: 2 USD, above: { 100: { input: 3 USD, output: 2 USD } }, when: { service_tier=priority: { input: 1 USD, output: 4 USD } } }";
    let document = || home.ask(&["plan", "get"]).document()["document"].as_str().unwrap().to_owned();
    let file = home.folder.path().join("plan.yaml");
    std::fs::write(&file, format!("{}    {entry}\n", document())).unwrap();
    home.ask(&["plan", "apply", file.to_str().unwrap()]).document();
    home.ask(&["prices", "set", "own", "--input", "10 USD", "--output", "1 USD"]).document();
    let line = document().lines().last().unwrap().to_owned();
    assert!(
        line.contains("100: { input: 30.00 USD, output: 1.00 USD }")
            && line.contains("priority: { input: 10.00 USD, output: 2.00 USD }"),
        "{line}"
    );

    let bare = home.ask(&["limit", "set", "team-month", "400", "--tenant", "web"]);
    assert!(bare.code == 2 && bare.stderr.contains("400 USD"), "{}", bare.stderr);
}

#[test]
fn an_upgrade_finishes_by_itself_after_a_backup_of_the_old_state() {
    let home = Home::new();
    home.unpack("0.6.0");
    let wrong = home.folder.path().join("wrong.toml");
    std::fs::write(&wrong, "tls = { cert = 'none.pem', key = 'none.key' }").unwrap();
    assert!(!home.up("sk").arg("--config").arg(wrong).output().unwrap().status.success());
    assert!(!home.log().contains("the upgrade is finished"), "{}", home.log());
    let start_and_list_backups = || {
        let _up = home.start(home.up("sk"));
        let status = home.ask(&["upgrade", "status"]).document();
        assert_eq!(status["rules_version"], status["newest"]);
        let files = std::fs::read_dir(home.path("")).unwrap();
        let files = files.map(|entry| entry.unwrap().path().display().to_string());
        std::collections::BTreeSet::from_iter(files.filter(|file| file.contains("before-upgrade")))
    };
    let saved = start_and_list_backups();
    assert_eq!(start_and_list_backups(), saved);
    let contents = home.ask(&["snapshot", "status", saved.first().unwrap()]).document();
    assert_eq!(contents["rules_version"], 13, "{contents}");
    assert!(contents["usage_rows"].as_u64() > Some(0), "{contents}");
}
