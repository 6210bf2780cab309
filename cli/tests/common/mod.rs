//! A real development cluster, and runs of the program against it.

pub mod http;
pub mod node;
pub mod stalls;

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, ChildStderr, ChildStdin, Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;

/// How long a test waits before it fails. Long enough for elections on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// The deadline of a command that must succeed. The default of 5 s is too short for a machine that stalls.
pub const LONG_DEADLINE: (&str, &str) = ("HOLDFAST_DEADLINE", "30s");

/// The program, without the `HOLDFAST_` variables of the tests' environment.
pub fn program() -> Command {
    program_at(Path::new(env!("CARGO_BIN_EXE_holdfast")))
}

/// The same for another copy of the program.
pub fn program_at(path: &Path) -> Command {
    let mut command = Command::new(path);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("HOLDFAST_")) {
        command.env_remove(name);
    }
    command.env("XDG_CONFIG_HOME", "/nonexistent");
    command
}

/// Exit code and output of a run.
pub struct Answer {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Answer {
    pub fn of(output: Output) -> Answer {
        Answer {
            code: output.status.code().unwrap(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }

    /// The JSON document on standard output. The run must have succeeded.
    pub fn document(&self) -> Value {
        assert_eq!(self.code, 0, "{}", self.stderr);
        serde_json::from_str(&self.stdout).unwrap()
    }
}

/// A running `holdfast dev --json`. It stops, with all its nodes, when this is dropped or the test process ends.
pub struct Dev {
    child: Child,
    stdin: Option<ChildStdin>,
    stderr: BufReader<ChildStderr>,
    /// Afterwards, tests expect commands to fail, and should not wait long for that.
    has_lost_a_node: AtomicBool,
    pub ready: Value,
}

impl Dev {
    /// Starts it and waits for its ready line.
    pub fn start(data: &Path) -> Dev {
        Dev::start_with(data, &[])
    }

    /// As [`Dev::start`], with more options. Retries while another test uses one of its ports, which is likely after a restart
    /// with kept data.
    pub fn start_with(data: &Path, options: &[&str]) -> Dev {
        let give_up = Instant::now() + TIMEOUT;
        loop {
            match Dev::try_start(data, options) {
                Ok(dev) => return dev,
                Err(said) if said.contains("in use") && Instant::now() < give_up => {}
                Err(said) => panic!("{said}"),
            }
        }
    }

    fn try_start(data: &Path, options: &[&str]) -> Result<Dev, String> {
        let mut child = program()
            .args(["dev", "--json", "--no-traffic", "--stop-with-stdin", "--data"])
            .arg(data)
            .args(options)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let stdin = child.stdin.take();
        let mut stderr = BufReader::new(child.stderr.take().unwrap());
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        let Ok(ready) = serde_json::from_str(&line) else {
            let mut said = String::new();
            std::io::Read::read_to_string(&mut stderr, &mut said).unwrap();
            child.wait().unwrap();
            return Err(format!("dev did not become ready: {line:?}\n{said}"));
        };
        Ok(Dev { child, stdin, stderr, has_lost_a_node: AtomicBool::new(false), ready })
    }

    /// A field of a node in the ready line.
    pub fn node(&self, at: usize, field: &str) -> String {
        match &self.ready["nodes"][at][field] {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        }
    }

    /// Runs the program against this cluster, with JSON as its output.
    pub fn ask(&self, args: &[&str]) -> Answer {
        self.ask_at(1, args)
    }

    /// Repeats the command until its document passes `is_so`. Panics with `what` after too long.
    pub fn until(&self, what: &str, args: &[&str], is_so: impl Fn(&Value) -> bool) -> Value {
        let began = Instant::now();
        loop {
            let document = self.ask(args).document();
            if is_so(&document) {
                return document;
            }
            assert!(began.elapsed() < TIMEOUT, "gave up waiting until {what}: {document}");
            node::pause(began);
        }
    }

    /// Runs the program against this cluster and returns its text output. The run must succeed.
    pub fn ask_text(&self, args: &[&str]) -> String {
        let answer = Answer::of(self.command_at(1).args(args).output().unwrap());
        assert_eq!(answer.code, 0, "{}", answer.stderr);
        answer.stdout
    }

    /// As [`Dev::ask`], with one node as the only endpoint.
    pub fn ask_at(&self, at: usize, args: &[&str]) -> Answer {
        Answer::of(self.command_at(at).arg("--json").args(args).output().unwrap())
    }

    fn command_at(&self, at: usize) -> Command {
        let mut command = program();
        command.args(["--endpoints", &self.node(at, "client")]).stdin(Stdio::null());
        if !self.has_lost_a_node.load(Ordering::Relaxed) {
            command.envs([LONG_DEADLINE]);
        }
        command
    }

    /// The next line of `dev` on standard error.
    pub fn next_line(&mut self) -> String {
        let mut line = String::new();
        self.stderr.read_line(&mut line).unwrap();
        line
    }

    /// Kills a node with SIGKILL.
    pub fn kill_node(&self, at: usize) {
        self.has_lost_a_node.store(true, Ordering::Relaxed);
        kill(&self.node(at, "pid"));
    }

    /// Kills the gateway or the upstream with SIGKILL.
    pub fn kill(&self, part: &str) {
        kill(&self.ready[part]["pid"].to_string());
    }

    /// Stops `dev`, waits for its end and returns the exit code.
    pub fn stop(mut self) -> Option<i32> {
        drop(self.stdin.take());
        self.child.wait().unwrap().code()
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        drop(self.stdin.take());
        self.child.wait().ok();
    }
}

fn kill(pid: &str) {
    assert!(Command::new("kill").args(["-KILL", pid]).status().unwrap().success());
}
