//! Compatibility with earlier releases: their data, programs written for them, and their commands, flags and routes still work.
//! `scripts/record-data` records the data of a release.

mod surface;

use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_proto::v1;
use holdfast_proto::v1::quotas_client::QuotasClient;
use serde_json::Value;
use tonic::Streaming;

use crate::common;
use crate::common::Dev;
use crate::common::node::eventually;

/// The releases whose data is kept.
const RELEASES: [&str; 1] = ["6a13c85"];

fn recorded(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(release)
}

/// Output that the release gave for its data.
fn expected(folder: &Path, name: &str) -> Value {
    let text = std::fs::read_to_string(folder.join("expected").join(name).with_extension("json")).unwrap();
    serde_json::from_str(&text).unwrap()
}

/// Whether a document has all that an earlier one had. It may have further fields.
fn still_says(now: &Value, earlier: &Value) -> bool {
    match (now, earlier) {
        (Value::Object(now), Value::Object(earlier)) => {
            earlier.iter().all(|(key, earlier)| now.get(key).is_some_and(|now| still_says(now, earlier)))
        }
        (Value::Array(now), Value::Array(earlier)) => {
            now.len() == earlier.len()
                && now.iter().zip(earlier).all(|(now, earlier)| still_says(now, earlier))
        }
        _ => now == earlier,
    }
}

/// The limit whose period never ends.
fn for_life(quota: &Value) -> &Value {
    quota["limits"].as_array().unwrap().iter().find(|limit| limit["id"] == "life-tokens").unwrap()
}

/// The call by which gateways follow new plans, without the fields that later releases add.
async fn follow_as_the_first_release_does(address: &str) -> Streaming<v1::WatchEventsResponse> {
    let mut quotas = QuotasClient::connect(format!("http://{address}")).await.unwrap();
    let request = v1::WatchEventsRequest { from: 0, follow: true, tenant: None, new_only: true };
    quotas.watch_events(request).await.unwrap().into_inner()
}

/// Packages replace each other by version, and members name it to each other.
#[test]
fn the_version_is_above_that_of_every_release() {
    let parts =
        |version: &str| -> Vec<u32> { version.trim().split('.').map(|part| part.parse().unwrap()).collect() };
    for release in RELEASES {
        let released = std::fs::read_to_string(recorded(release).join("version")).unwrap();
        let now = env!("CARGO_PKG_VERSION");
        assert!(parts(now) > parts(&released), "raise `version` in Cargo.toml above {released}");
    }
}

#[test]
fn the_data_of_every_release_opens_whole() {
    for release in RELEASES {
        let folder = tempfile::tempdir().unwrap();
        let archive = recorded(release).join("data.tar.gz");
        let unpacked =
            Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(folder.path()).status().unwrap();
        assert!(unpacked.success());
        let plan = recorded("plan.yaml");
        let dev = Dev::start_with(&folder.path().join("data"), &["--plan", plan.to_str().unwrap()]);
        let said = |name: &str| expected(folder.path(), name);

        assert_eq!(dev.ask(&["tenant", "list"]).document()["tenants"], said("tenants")["tenants"]);
        assert_eq!(dev.ask(&["key", "list"]).document()["keys"], said("keys")["keys"]);
        for tenant in ["acme", "beta"] {
            let quota = dev.ask(&["quota", tenant]).document();
            let earlier = said(&format!("quota-{tenant}"));
            assert!(still_says(for_life(&quota), for_life(&earlier)), "{quota}\n{earlier}");
        }

        // Only the history index still has this reservation.
        let history = said("history");
        let forgotten = history["entries"][0]["reservation"]["id"].as_str().unwrap();
        assert_eq!(dev.ask(&["get", forgotten]).code, 1);
        let found = dev.ask(&["history", forgotten]).document();
        assert!(still_says(&found["entries"], &history["entries"]), "{found}\n{history}");

        let started = said("started")["id"].as_str().unwrap().to_owned();
        let settle = ["settle", &started, "--operation", "op-2", "--actual", "tokens=100"];
        assert_eq!(dev.ask(&settle).document()["state"], "SETTLED");

        // This request ran when the gateway was killed. The gateway's journal has it, and its reserved amount is booked as used.
        let held = for_life(&said("quota-delta"))["held"].as_u64().unwrap();
        assert!(held > 0);
        eventually("the journal's operation is ended", || {
            let quota = dev.ask(&["quota", "delta"]).document();
            let limit = for_life(&quota);
            let booked = limit["held"] == 0 && limit["used"] == held;
            if booked { Ok(()) } else { Err(limit.to_string()) }
        });

        // The rules version stays until an operator raises it.
        let upgrade = dev.ask(&["upgrade", "status"]).document();
        assert_eq!(
            (&upgrade["rules_version"], &upgrade["can_finish"]),
            (&1.into(), &true.into()),
            "{upgrade}"
        );
        // Case 208: these rules would publish the plan, and then refuse each of its requests.
        let many = folder.path().join("many.yaml");
        let limits = (0..31)
            .map(|at| format!("  more-{at}: {{ scope: tenant, unit: requests, bucket: {{ amount: 9 }} }}\n"));
        std::fs::write(&many, std::fs::read_to_string(&plan).unwrap() + &limits.collect::<String>()).unwrap();
        let refused = dev.ask(&["plan", "apply", many.to_str().unwrap()]);
        assert_eq!(refused.code, 3, "{}", refused.stderr);
        assert!(refused.stderr.contains("line 5: routes[0]: 33 limits"), "{}", refused.stderr);
        let audit = dev.ask(&["audit"]);
        assert_eq!(audit.document()["ok"], true, "{}", audit.stderr);
        // A gateway of that release does not send its name. The cluster recognizes it by the events that it follows.
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
        let old_gateway = runtime.block_on(follow_as_the_first_release_does(&dev.node(0, "client")));
        let refused = dev.ask(&["upgrade", "finish"]);
        assert_eq!(refused.code, 3, "{}", refused.stderr);
        assert!(refused.stderr.contains("at 127.0.0.1 follows events"), "{}", refused.stderr);
        assert_eq!(dev.ask(&["upgrade", "finish", "--force"]).document()["raised"], true);
        drop(old_gateway);
        assert_eq!(dev.ask(&["upgrade", "finish"]).document()["raised"], false);
        assert_eq!(dev.ask(&["plan", "apply", many.to_str().unwrap()]).document()["changed"], true);
        let raised = dev.ask(&["events"]).stdout;
        assert!(raised.contains("RULES_RAISED"), "{raised}");
        assert_eq!(dev.stop(), Some(0));
    }
}

/// The program is an example of this package, so `cargo test` builds it.
#[test]
fn the_programs_that_were_written_against_every_release_work() {
    let folder = tempfile::tempdir().unwrap();
    let dev = Dev::start(&folder.path().join("data"));
    for release in RELEASES {
        let examples = Path::new(env!("CARGO_BIN_EXE_holdfast")).with_file_name("examples");
        let program = examples.join(format!("released-{release}"));
        assert!(program.exists(), "{} is built by `cargo test` without --test", program.display());
        let output = Command::new(program).arg(dev.node(0, "client")).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{release}: {said}");
    }
}

#[test]
fn everything_that_could_be_asked_of_a_release_can_still_be_asked() {
    for release in RELEASES {
        let text = std::fs::read_to_string(recorded(release).join("surface.json")).unwrap();
        let gone = surface::gone(&serde_json::from_str(&text).unwrap());
        assert!(gone.is_empty(), "{release} had: {gone:#?}");
    }
    // What has come since the latest release.
    let text = std::fs::read_to_string(recorded("next.json")).unwrap();
    let gone = surface::gone(&serde_json::from_str(&text).unwrap());
    assert!(gone.is_empty(), "next.json has: {gone:#?}");
}

#[test]
fn the_configuration_of_every_release_is_understood() {
    for release in RELEASES {
        for command in ["serve", "gateway"] {
            let file = recorded(release).join(command).with_extension("toml");
            let output = common::program().args([command, "--check", "--config"]).arg(file).output().unwrap();
            let answer = common::Answer::of(output);
            assert_eq!(answer.code, 0, "{release}: {}{}", answer.stdout, answer.stderr);
        }
    }
}
