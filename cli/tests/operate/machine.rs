//! A machine on which the commands of the page run. It has a directory that stands for `/`, an address of its own, and systemd as
//! far as the page needs it: services run as their units say, but as the tests' user and without a sandbox.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use crate::common::node::SOON;
use crate::common::program_at;

/// The repository, where the page's commands begin.
const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

pub struct Machine {
    pub root: PathBuf,
    /// Replaces `10.0.0.` in the page's addresses.
    network: String,
    /// The rules version of the program in `target/release`, if that is an earlier release.
    pub built: Option<u32>,
    installed: Option<u32>,
    users: BTreeSet<String>,
    variables: BTreeMap<String, String>,
    variables_of_services: BTreeMap<String, String>,
    services: BTreeMap<String, Service>,
}

impl Machine {
    pub fn new(root: PathBuf, network: String) -> Machine {
        for directory in ["etc/holdfast", "etc/systemd/system", "usr/bin", "var/lib"] {
            std::fs::create_dir_all(root.join(directory)).unwrap();
        }
        Machine {
            root,
            network,
            built: None,
            installed: None,
            users: BTreeSet::new(),
            variables: BTreeMap::new(),
            variables_of_services: BTreeMap::new(),
            services: BTreeMap::new(),
        }
    }

    /// Replaces the paths and addresses of a text of the page by those of this machine.
    pub fn here(&self, text: &str) -> String {
        let mut text = text.replace("10.0.0.", &self.network);
        for path in ["/etc/", "/usr/bin/", "/var/backups/", "/var/lib/"] {
            text = text.replace(path, &format!("{}{path}", self.root.display()));
        }
        text
    }

    /// Runs a command of the page and returns its output. An error is what a failed command has printed.
    pub fn run(&mut self, command: &str) -> Result<String, String> {
        let command = self.here(command);
        let words: Vec<&str> = command.trim_prefix("sudo ").split_whitespace().collect();
        match words.as_slice() {
            ["export", variable] => set(&mut self.variables, variable),
            ["useradd", "--system", .., user] => {
                self.users.insert((*user).to_owned());
            }
            ["install", "target/release/holdfast", program] => self.install(Path::new(program)),
            ["systemctl", "set-environment", variable] => set(&mut self.variables_of_services, variable),
            ["systemctl", "unset-environment", name] => {
                self.variables_of_services.remove(*name);
            }
            ["systemctl", "enable", "--now", service] | ["systemctl", "start", service] => {
                self.start(service)?;
            }
            ["systemctl", "stop", service] if !self.services.contains_key(*service) => {}
            ["systemctl", "stop", service] => self.stop(service),
            ["systemctl", "restart", service] => {
                self.stop(service);
                self.start(service)?;
            }
            ["journalctl", "-u", service, "-n", lines] => {
                let log = std::fs::read_to_string(self.log(service)).unwrap();
                let skipped = log.lines().count().saturating_sub(lines.parse().unwrap());
                return Ok(log.lines().skip(skipped).collect::<Vec<_>>().join("\n"));
            }
            ["holdfast", arguments @ ..] => {
                return self.output(program_at(&self.root.join("usr/bin/holdfast")).args(arguments));
            }
            [program @ ("install" | "df" | "mv"), arguments @ ..] => {
                return self.output(Command::new(program).args(arguments));
            }
            _ => panic!("a test cannot run this command: {command}"),
        }
        Ok(String::new())
    }

    fn output(&self, command: &mut Command) -> Result<String, String> {
        let output = command.envs(&self.variables).current_dir(REPOSITORY).stdin(Stdio::null()).output();
        let output = output.unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    /// Installs the program as a link, since it is large.
    fn install(&mut self, program: &Path) {
        std::fs::remove_file(program).ok();
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_holdfast"), program).unwrap();
        self.installed = self.built;
    }

    fn log(&self, service: &str) -> PathBuf {
        self.root.join(service).with_extension("log")
    }

    /// Starts a service and waits until it is ready.
    fn start(&mut self, name: &str) -> Result<(), String> {
        let unit = self.root.join("etc/systemd/system").join(name).with_extension("service");
        let unit = Unit(std::fs::read_to_string(unit).unwrap());
        assert!(self.users.contains(unit.value("User")), "{name}: the unit's user does not exist");
        let directory = self.root.join("var/lib").join(unit.value("StateDirectory"));
        std::fs::create_dir_all(&directory).unwrap();
        let notify = self.root.join(name).with_extension("notify");
        std::fs::remove_file(&notify).ok();
        let socket = UnixDatagram::bind(&notify).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(20))).unwrap();

        let line = self.here(unit.value("ExecStart"));
        let mut words = line.split_whitespace();
        let mut command = program_at(Path::new(words.next().unwrap()));
        command.args(words).arg("--stop-with-stdin").current_dir(directory);
        if let Some(version) = self.installed
            && name == "holdfast"
        {
            command.args(["--rules-version", &version.to_string()]);
        }
        command.envs(&self.variables_of_services).env("NOTIFY_SOCKET", &notify);
        let watchdog = unit.find("WatchdogSec").map(str::to_owned);
        if let Some(seconds) = &watchdog {
            command.env("WATCHDOG_USEC", format!("{seconds}000000"));
        }
        let log = File::options().create(true).append(true).open(self.log(name)).unwrap();
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
        let mut service = Service { child: command.spawn().unwrap(), unit, socket };
        let expected = ["READY=1"].into_iter().chain(watchdog.map(|_| "WATCHDOG=1"));
        for state in expected {
            service.told(state).map_err(|status| format!("{name} did not start: {status}"))?;
        }
        self.services.insert(name.to_owned(), service);
        Ok(())
    }

    /// Stops a service by SIGTERM, as systemd does.
    fn stop(&mut self, name: &str) {
        let mut service = self.services.remove(name).unwrap();
        service.terminate();
        let status = service.ended();
        assert!(status.success(), "{name}: {status}");
    }

    /// Ends a service with SIGKILL.
    pub fn kill(&mut self, name: &str) {
        drop(self.services.remove(name).unwrap());
    }

    /// Sends one SIGTERM after another until the service has ended, which systemd must take for a success.
    pub fn stop_at_once(&mut self, name: &str) {
        let mut service = self.services.remove(name).unwrap();
        let status = loop {
            service.terminate();
            if let Some(status) = service.child.try_wait().unwrap() {
                break status;
            }
        };
        let code = status.code().map(|code| code.to_string());
        assert_eq!(code.as_deref(), Some(service.unit.value("SuccessExitStatus")), "{status}");
    }

    /// Waits until a service has ended by itself with this exit code, after which systemd must not start it again.
    pub fn gives_up(&mut self, name: &str, code: i32) {
        let mut service = self.services.remove(name).unwrap();
        assert_eq!(service.ended().code(), Some(code));
        let codes = service.unit.value("RestartPreventExitStatus");
        assert!(codes.split(' ').any(|known| known == code.to_string()), "{code} is not among {codes}");
    }
}

/// Sets a variable given as `NAME=VALUE`.
fn set(variables: &mut BTreeMap<String, String>, variable: &str) {
    let (name, value) = variable.split_once('=').unwrap();
    variables.insert(name.to_owned(), value.to_owned());
}

/// The text of a unit.
struct Unit(String);

impl Unit {
    fn find(&self, key: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
    }

    fn value(&self, key: &str) -> &str {
        self.find(key).unwrap_or_else(|| panic!("the unit has no {key}"))
    }
}

/// A running service. It ends when this is dropped or the test process ends.
struct Service {
    child: Child,
    unit: Unit,
    socket: UnixDatagram,
}

impl Service {
    /// Waits until the service has reported a state. An error is the status of a service that has ended before.
    fn told(&mut self, state: &str) -> Result<(), ExitStatus> {
        let deadline = Instant::now() + SOON;
        let mut message = [0; 256];
        loop {
            if let Ok(length) = self.socket.recv(&mut message)
                && message[..length] == *state.as_bytes()
            {
                return Ok(());
            }
            if let Some(status) = self.child.try_wait().unwrap() {
                return Err(status);
            }
            assert!(Instant::now() < deadline, "the service has not reported {state}");
        }
    }

    fn terminate(&self) {
        let pid = self.child.id().to_string();
        assert!(Command::new("kill").args(["-TERM", &pid]).status().unwrap().success());
    }

    fn ended(&mut self) -> ExitStatus {
        let deadline = Instant::now() + SOON;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status;
            }
            assert!(Instant::now() < deadline, "the service has not ended");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}
