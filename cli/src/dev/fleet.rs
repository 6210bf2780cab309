//! Child processes of this program: starts, watches and stops them.
//!
//! Each child's standard input is a pipe from this process. The child shuts down when the pipe closes, which the kernel
//! guarantees however this process ends. So no child outlives it.

use std::ffi::OsString;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::process::{Child, Command};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::kill_switch::{Downtime, KillSwitch};
use crate::failure::{Failure, Outcome};
use crate::task::task;

/// How long a child may take to shut down before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Lines of a dead child's log that are shown.
const LOG_LINES_SHOWN: usize = 5;

/// One process to start.
#[derive(Clone, Debug)]
pub struct ChildCommand {
    /// Its name in messages, for example `node 1`.
    pub name: String,
    /// The command of this program, with its options.
    pub arguments: Vec<OsString>,
    /// The file for its output.
    pub log: PathBuf,
    /// Set for a node, which gets a [`KillSwitch`].
    pub client_address: Option<String>,
}

/// A child that ended by itself.
#[derive(Debug)]
pub struct ChildExit {
    /// The child.
    pub start: ChildCommand,
    /// Its exit status.
    pub status: std::io::Result<ExitStatus>,
}

impl ChildExit {
    /// A message with the exit status and the end of the log.
    pub fn describe(&self) -> String {
        let how = match &self.status {
            Ok(status) => format!("ended: {status}"),
            Err(e) => format!("ended, with an unknown status: {e}"),
        };
        let name = &self.start.name;
        let log = self.start.log.display();
        let tail = log_tail(&self.start.log);
        if tail.is_empty() {
            format!("{name} {how}; its log is empty ({log})")
        } else {
            format!("{name} {how}; the end of its log ({log}):\n{tail}")
        }
    }
}

/// The running processes.
pub struct Fleet {
    pids: Vec<u32>,
    stop: watch::Sender<bool>,
    deaths: mpsc::Receiver<ChildExit>,
    watchers: JoinSet<()>,
}

impl Fleet {
    /// Starts all processes.
    pub fn start(starts: &[ChildCommand]) -> Outcome<Fleet> {
        let (stop, _) = watch::channel(false);
        let (report, deaths) = mpsc::channel(starts.len().max(1));
        let mut fleet = Fleet { pids: Vec::new(), stop, deaths, watchers: JoinSet::new() };
        for start in starts {
            let child = spawn(start)?;
            fleet.pids.push(child.id().unwrap_or_default());
            // The cluster is useful without a switch too, for example on a machine without a temporary directory.
            let switch = start.client_address.as_deref().and_then(|address| KillSwitch::bind(address).ok());
            let watch = watch_child(child, start.clone(), switch, fleet.stop.subscribe(), report.clone());
            fleet.watchers.spawn(task(watch));
        }
        Ok(fleet)
    }

    /// Process ids of the first start, in the order of the commands.
    pub fn pids(&self) -> &[u32] {
        &self.pids
    }

    /// Waits for the next child that ends by itself. Never returns after all have ended.
    pub async fn wait_for_exit(&mut self) -> ChildExit {
        match self.deaths.recv().await {
            Some(death) => death,
            None => std::future::pending().await,
        }
    }

    /// Whether any child still runs.
    pub fn is_alive(&mut self) -> bool {
        while self.watchers.try_join_next().is_some() {}
        !self.watchers.is_empty()
    }

    /// Asks every child to shut down and waits until all have ended.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        while self.watchers.join_next().await.is_some() {}
    }
}

fn spawn(start: &ChildCommand) -> Outcome<Child> {
    let name = &start.name;
    let program = std::env::current_exe().map_err(|e| {
        Failure::failed(format!("cannot start {name}: the path of this program is unknown: {e}"))
    })?;
    let unwritable =
        |e| Failure::failed(format!("cannot write the log file of {name}, {}: {e}", start.log.display()));
    let log = File::options().create(true).append(true).open(&start.log).map_err(unwritable)?;
    let errors = log.try_clone().map_err(unwritable)?;
    let mut command = Command::new(&program);
    command.args(&start.arguments).arg("--stop-with-stdin");
    // Settings for this program's own commands do not apply to the children.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("HOLDFAST_")) {
        command.env_remove(name);
    }
    command
        .stdin(Stdio::piped())
        .stdout(log)
        .stderr(errors)
        // A separate process group, so that Ctrl-C in the terminal does not reach the children. This process shuts them down.
        .process_group(0)
        .kill_on_drop(true);
    command.spawn().map_err(|e| Failure::failed(format!("cannot start {name} ({}): {e}", program.display())))
}

async fn watch_child(
    mut child: Child,
    mut start: ChildCommand,
    switch: Option<KillSwitch>,
    mut stop: watch::Receiver<bool>,
    report: mpsc::Sender<ChildExit>,
) {
    let status = loop {
        // `wait` closes the child's standard input first, which would stop the child. So take the pipe out.
        let pipe = child.stdin.take();
        let downtime = tokio::select! {
            status = child.wait() => break status,
            downtime = wait_for_kill(switch.as_ref()) => downtime,
            () = wait_for_stop(&mut stop) => {
                drop(pipe);
                if tokio::time::timeout(STOP_TIMEOUT, child.wait()).await.is_err() {
                    drop(child.kill().await);
                }
                return;
            }
        };
        drop(child.kill().await);
        tokio::select! {
            () = downtime.confirm_and_wait() => {}
            () = wait_for_stop(&mut stop) => return,
        }
        // The cluster is founded by now.
        start.arguments.retain(|argument| argument != "--bootstrap");
        match spawn(&start) {
            Ok(restarted) => child = restarted,
            Err(failure) => break Err(std::io::Error::other(failure.problem)),
        }
    };
    drop(report.send(ChildExit { start, status }).await);
}

/// Never returns without a working switch.
async fn wait_for_kill(switch: Option<&KillSwitch>) -> Downtime {
    if let Some(switch) = switch
        && let Ok(downtime) = switch.accept().await
    {
        return downtime;
    }
    std::future::pending().await
}

/// Returns when `stop` becomes true or its sender is dropped.
async fn wait_for_stop(stop: &mut watch::Receiver<bool>) {
    drop(stop.wait_for(|stop| *stop).await);
}

fn log_tail(path: &Path) -> String {
    let text =
        std::fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default();
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    let from = lines.len().saturating_sub(LOG_LINES_SHOWN);
    lines[from..].iter().map(|line| format!("  {line}")).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_the_end_of_a_log_is_shown() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        std::fs::write(&path, (1..=9).map(|i| format!("line {i}\n\n")).collect::<String>()).unwrap();
        let tail = log_tail(&path);
        assert_eq!(tail.lines().count(), LOG_LINES_SHOWN);
        assert!(tail.starts_with("  line 5") && tail.ends_with("  line 9"), "{tail}");
        assert_eq!(log_tail(&folder.path().join("absent")), "");
    }
}
