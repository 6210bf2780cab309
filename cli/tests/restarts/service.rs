//! A node or a gateway that gets signals, and connections to it.

use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use holdfast_ports::HeldPort;
use serde_json::Value;

use crate::common::http::{Reply, send};
use crate::common::node::{SOON, eventually};
use crate::common::{Answer, program};

/// As [`eventually`], without a result.
pub fn until(what: &str, ask: impl FnMut() -> Result<(), String>) {
    eventually(what, ask);
}

/// A running program. It is killed when this is dropped.
pub struct Service {
    child: Child,
    log: PathBuf,
    pub config: PathBuf,
    /// The address of its HTTP port.
    pub address: String,
    _port: HeldPort,
}

impl Service {
    /// Starts `holdfast WORDS --config CONFIG`. `listen`: the key of its HTTP port.
    pub fn spawn(words: &[&str], config: &Path, listen: &str) -> Service {
        let (log, port) = (config.with_extension("log"), HeldPort::any().unwrap());
        let mut command = program();
        command.args(words).args(["--stop-with-stdin", "--set", &format!("{listen}={}", port.address())]);
        command.arg("--config").arg(config).current_dir(config.parent().unwrap());
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(File::create(&log).unwrap());
        let child = command.spawn().unwrap();
        Service { child, log, config: config.to_owned(), address: port.address(), _port: port }
    }

    /// Starts a gateway, and waits until it listens. `more`: the rest of its configuration.
    pub fn gateway(folder: &Path, endpoint: &str, more: &str, flags: &[&str]) -> Service {
        let config = folder.join("gateway.toml");
        std::fs::write(&config, more).unwrap();
        let own =
            ["gateway", "--endpoints", endpoint, "--set=dev_identity=true", "--set=ledger.deadline_ms=30000"];
        let mut gateway = Service::spawn(&[&own, flags].concat(), &config, "listen");
        gateway.logs("the gateway is serving", 1);
        gateway
    }

    pub fn ready(self) -> Service {
        until("it is ready", || {
            let reply = self.get("/readyz");
            if reply.status == 200 { Ok(()) } else { Err(format!("{}{}", reply.body, self.log())) }
        });
        self
    }

    pub fn get(&self, path: &str) -> Reply {
        send(&self.address, "GET", path, &[], "")
    }

    pub fn post(&self, path: &str, tenant: &str, body: &Value) -> Reply {
        send(&self.address, "POST", path, &[("x-tenant", tenant)], &body.to_string())
    }

    /// Sends a request on a connection that asks to stay open, and reads until the answer has `awaited`.
    pub fn begin(&self, path: &str, tenant: &str, body: &Value, awaited: &str) -> Begun {
        let (mut stream, body) = (TcpStream::connect(&self.address).unwrap(), body.to_string());
        stream.set_read_timeout(Some(SOON)).unwrap();
        let head = format!("host: {}\r\nx-tenant: {tenant}\r\ncontent-length: {}", self.address, body.len());
        write!(stream, "POST {path} HTTP/1.1\r\n{head}\r\n\r\n{body}").unwrap();
        let (mut text, mut part) = (String::new(), [0; 1_024]);
        while !text.contains(awaited) {
            let count = stream.read(&mut part).unwrap();
            assert!(count > 0, "{text}");
            text.push_str(&String::from_utf8_lossy(&part[..count]));
        }
        assert!(text.starts_with("HTTP/1.1 20"), "{text}");
        Begun { stream, text }
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    /// Waits until so many lines of the log have these words. Returns the last one.
    pub fn logs(&mut self, words: &str, times: usize) -> String {
        until(words, || {
            let (ended, log) = (self.child.try_wait().unwrap(), self.log());
            let is_there = log.matches(words).count() >= times && log.ends_with('\n');
            assert!(is_there || ended.is_none(), "it has ended, {ended:?}:\n{log}");
            if is_there { Ok(()) } else { Err(log) }
        });
        self.log().lines().rfind(|line| line.contains(words)).unwrap().to_owned()
    }

    pub fn signal(&self, name: &str) {
        let pid = self.child.id().to_string();
        assert!(Command::new("kill").args([&format!("-{name}"), &pid]).status().unwrap().success());
    }

    /// Writes the configuration and sends SIGHUP. Returns the line of the log with the result.
    pub fn reload(&mut self, config: &str) -> String {
        let before = self.log().matches("reloaded").count();
        std::fs::write(&self.config, config).unwrap();
        self.signal("HUP");
        self.logs("reloaded", before + 1)
    }

    /// Does what `systemctl reload` does with a unit: runs its lines until one fails. Returns the last answer.
    pub fn reload_as(&self, unit: &str) -> Answer {
        let mut last = None;
        for line in unit.lines().filter_map(|line| line.strip_prefix("ExecReload=")) {
            let mut command = match line.strip_prefix("/usr/bin/holdfast ") {
                Some(words) => {
                    let mut command = program();
                    command
                        .args(words.split(' ').filter(|word| !word.starts_with("/etc/")))
                        .arg(&self.config);
                    command
                }
                None => {
                    let mut command = Command::new("sh");
                    command.args(["-c", line]).env("MAINPID", self.child.id().to_string());
                    command
                }
            };
            let output = command.current_dir(self.config.parent().unwrap()).output().unwrap();
            if last.insert(Answer::of(output)).code != 0 {
                break;
            }
        }
        last.expect("the unit has ExecReload")
    }

    /// The value of the metric of the last reload.
    pub fn last_reload(&self) -> String {
        let page = self.get("/metrics").body;
        let mut samples = page.lines().filter(|line| line.starts_with("holdfast_"));
        samples.find_map(|line| line.split_once("_config_last_reload_successful ")).unwrap().1.to_owned()
    }

    pub fn ended(&mut self) -> ExitStatus {
        until("it ends", || self.child.try_wait().unwrap().map(drop).ok_or_else(|| self.log()));
        self.child.wait().unwrap()
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// An answer that has begun.
pub struct Begun {
    stream: TcpStream,
    pub text: String,
}

impl Begun {
    /// All of it, with head and chunks, when the connection has ended.
    pub fn whole(mut self) -> String {
        self.stream.read_to_string(&mut self.text).unwrap();
        self.text
    }
}
