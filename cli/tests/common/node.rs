//! One real `holdfast serve` process, the only member of its cluster.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Output, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use holdfast_client::Client;
use holdfast_node::storage::RealDisk;
use holdfast_node::storage::log::{Log, LogConfig};

use super::{Answer, program};

/// How long a test waits before it fails. Long, since the machine may be busy.
pub const SOON: Duration = Duration::from_mins(1);

/// A node's configuration and its data directory, in a folder of the test.
pub struct Site {
    pub data: PathBuf,
    config: PathBuf,
}

impl Site {
    /// `more` is TOML that follows the common keys, so it may only have whole tables.
    pub fn new(folder: &Path, more: &str) -> Site {
        let (data, config) = (folder.join("data"), folder.join("node.toml"));
        let text = format!(
            "cluster_id = \"test\"\nnode_id = 1\ndata_dir = {data:?}\n\
             client = {{ listen = \"127.0.0.1:0\", advertise = \"\" }}\n\
             peer = {{ listen = \"127.0.0.1:0\", advertise = \"\" }}\n\
             http = {{ listen = \"127.0.0.1:0\", advertise = \"\" }}\n\
             raft = {{ heartbeat_ms = 50, election_ms_min = 200, election_ms_max = 400, clock_bound_ms = 500 }}\n\
             {more}"
        );
        std::fs::write(&config, text).unwrap();
        Site { data, config }
    }

    /// The arguments of `serve`.
    pub fn args(&self, more: &[&str]) -> Vec<String> {
        let config = self.config.display().to_string();
        let own = ["serve", "--config", &config, "--stop-with-stdin"];
        own.iter().chain(more).map(|arg| (*arg).to_owned()).collect()
    }

    /// Starts the node and waits until it serves.
    pub fn start(&self, more: &[&str]) -> Node {
        let mut command = program();
        command.args(self.args(more));
        Node::start(command)
    }

    /// Runs `serve`, which must refuse to start, and returns its output.
    pub fn refused(&self, more: &[&str]) -> Answer {
        let mut command = program();
        command.args(self.args(more));
        refused(command)
    }
}

/// Runs a command that must end by itself.
pub fn refused(command: Command) -> Answer {
    Node::spawn(command).ended()
}

/// Sends SIGTERM to a command that runs `serve` while the node starts. Returns the status and the log of the node.
pub fn terminated_at_its_start(command: Command) -> (ExitStatus, String) {
    let mut node = Node::spawn(command);
    node.wait_line("the start", |line| line.contains(" starting: ").then_some(()));
    let pid = node.child.id().to_string();
    assert!(Command::new("kill").args(["-TERM", &pid]).status().unwrap().success());
    node.wait()
}

/// A running node. It stops when this is dropped or the test process ends.
pub struct Node {
    child: Child,
    stdin: Option<ChildStdin>,
    said: String,
    lines: Receiver<String>,
    reading: Option<JoinHandle<()>>,
    client: String,
    /// The address of its HTTP port.
    pub http: String,
}

impl Node {
    /// Starts a command that runs `serve --stop-with-stdin`, and waits until the node serves.
    pub fn start(command: Command) -> Node {
        let mut node = Node::spawn(command);
        (node.client, node.http) = node.wait_line("serving", |line| {
            let address = |key: &str| {
                Some(line.split_once(" serving ")?.1.split_once(key)?.1.split_once('"')?.0.to_owned())
            };
            Some((address("client=\"")?, address("http=\"").unwrap_or_default()))
        });
        node
    }

    /// Starts any command, to follow its standard error.
    pub fn spawn(mut command: Command) -> Node {
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let (stdin, stderr) = (child.stdin.take(), child.stderr.take().unwrap());
        let (sender, lines) = channel();
        let reading = std::thread::spawn(move || {
            for line in BufReader::new(stderr).lines() {
                let Ok(line) = line else { break };
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        let (said, client) = (String::new(), String::new());
        Node { child, stdin, said, lines, reading: Some(reading), client, http: String::new() }
    }

    /// Waits for the next line with these words on standard error. Returns all lines up to there.
    pub fn logs(&mut self, words: &str) -> &str {
        self.wait_line(words, |line| line.contains(words).then_some(()));
        &self.said
    }

    /// Waits for a line on standard error.
    fn wait_line<T>(&mut self, what: &str, find: impl Fn(&str) -> Option<T>) -> T {
        let deadline = Instant::now() + SOON;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let Ok(line) = self.lines.recv_timeout(left) else {
                panic!("{what} was not logged in time, or the node has ended:\n{}", self.said)
            };
            self.said.push_str(&line);
            self.said.push('\n');
            if let Some(found) = find(&line) {
                return found;
            }
        }
    }

    /// The address of its client port.
    pub fn address(&self) -> &str {
        &self.client
    }

    /// Runs the program against this node, with JSON as its output.
    pub fn ask(&self, args: &[&str]) -> Answer {
        Answer::of(self.run(args))
    }

    /// Runs the program against this node, and returns its table. The run must succeed.
    pub fn ask_text(&self, args: &[&str]) -> String {
        let mut command = program();
        command.args(["--endpoints", &self.client]).args(args).stdin(Stdio::null());
        let answer = Answer::of(command.output().unwrap());
        assert_eq!(answer.code, 0, "{}", answer.stderr);
        answer.stdout
    }

    fn run(&self, args: &[&str]) -> Output {
        let mut command = program();
        command.args(["--endpoints", &self.client, "--json"]).args(args).stdin(Stdio::null());
        command.output().unwrap()
    }

    /// Runs `run` with a client of this node, on a new runtime.
    pub fn with_client<T>(&self, run: impl AsyncFnOnce(Client) -> T) -> T {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let client = Client::connect([self.client.as_str()]).await.unwrap();
            let result = run(client.clone()).await;
            client.close().await;
            result
        })
    }

    /// Publishes a plan from a file in `folder`.
    pub fn publish(&self, folder: &Path, plan: &str) {
        let file = folder.join("plan.yaml");
        std::fs::write(&file, plan).unwrap();
        let applied = self.ask(&["plan", "apply", &file.display().to_string(), "--overwrite", "--force"]);
        assert_eq!(applied.code, 0, "{}", applied.stderr);
    }

    /// The names of the node's threads.
    #[cfg(target_os = "linux")]
    pub fn threads(&self) -> Vec<String> {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
        // A thread may end meanwhile.
        let names = tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok());
        names.map(|name| name.trim_end().to_owned()).collect()
    }

    /// Kills the node with SIGKILL.
    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Stops the node and waits for its end.
    pub fn stop(mut self) -> (ExitStatus, String) {
        drop(self.stdin.take());
        self.wait()
    }

    /// As [`Node::wait`], but returns the program's exit code and output.
    pub fn ended(mut self) -> Answer {
        let stdout = self.child.stdout.take().unwrap();
        let (status, stderr) = self.wait();
        let stdout = std::io::read_to_string(stdout).unwrap();
        Answer { code: status.code().unwrap_or_else(|| panic!("{status}: {stderr}")), stdout, stderr }
    }

    /// Waits until the node ends by itself. Returns its status and its log.
    pub fn wait(mut self) -> (ExitStatus, String) {
        let deadline = Instant::now() + SOON;
        let status = loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                break status;
            }
            // Returns when the node ends, since that closes its standard error.
            let left = deadline.saturating_duration_since(Instant::now());
            match self.lines.recv_timeout(left.min(Duration::from_millis(50))) {
                Ok(line) => self.said.extend([line.as_str(), "\n"]),
                Err(_) => assert!(Instant::now() < deadline, "the node has not ended:\n{}", self.said),
            }
        };
        if let Some(reading) = self.reading.take() {
            reading.join().unwrap();
        }
        self.said.extend(self.lines.try_iter().flat_map(|line| [line, "\n".into()]));
        (status, std::mem::take(&mut self.said))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        drop(self.stdin.take());
        self.child.wait().ok();
    }
}

/// Whether a running node has purged its log. Reads a copy, since opening a log changes it.
fn has_purged(data: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let copy = tempfile::tempdir()?;
    std::fs::create_dir(copy.path().join("log"))?;
    for file in std::fs::read_dir(data.join("log"))?.flatten() {
        std::fs::copy(file.path(), copy.path().join("log").join(file.file_name()))?;
    }
    let (log, _worker) = Log::open(Arc::new(RealDisk::new(copy.path())?), LogConfig::default())?;
    log.bounds()?.purged.map(drop).ok_or("the log is whole".into())
}

/// Waits until a running node has a snapshot, and has purged its log.
pub fn until_purged(data: &Path) {
    eventually("the node has purged its log", || has_purged(data).map_err(|error| error.to_string()));
}

/// Repeats `ask` until it succeeds. Panics with its last error after too long.
///
/// An attempt often starts a process. The pauses grow, so that a long wait leaves the CPU to the cluster that it waits for.
pub fn eventually<T>(what: &str, mut ask: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match ask() {
            Ok(found) => return found,
            Err(last) => assert!(began.elapsed() < SOON, "{what}: {last}"),
        }
        pause(began);
    }
}

/// Sleeps between two attempts of a wait, for a quarter of the time that the wait has taken so far.
pub fn pause(began: Instant) {
    std::thread::sleep((began.elapsed() / 4).clamp(Duration::from_millis(5), Duration::from_millis(250)));
}
