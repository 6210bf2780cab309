//! Simulated faults of a disk.

use std::io;

/// How much unsynced data a reboot loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// All of it is lost.
    All,
    /// Each file keeps a prefix of its unsynced writes. The last kept write is cut at a sector. Each directory keeps a prefix of
    /// its changes.
    Suffix,
    /// Each unsynced sector is kept with a random probability. Each directory keeps a prefix of its changes.
    Random,
    /// Nothing is lost: only the process ended, not the machine.
    Nothing,
}

/// A recorded call that changes the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// `create_dir`.
    CreateDir(String),
    /// `create`.
    Create(String),
    /// `rename`.
    Rename(String, String),
    /// `remove`.
    Remove(String),
    /// `sync_dir`.
    SyncDir(String),
    /// `write_at`: offset and length.
    Write(u64, usize),
    /// `truncate`: size.
    Truncate(u64),
    /// `sync`.
    Sync,
}

#[derive(Default)]
pub(super) struct Faults {
    /// Whether the power is off.
    pub(super) down: bool,
    /// Counts the calls that change the disk.
    pub(super) calls: u64,
    pub(super) capacity_bytes: Option<u64>,
    pub(super) fail_next_sync: bool,
    pub(super) fail_next_read: bool,
    pub(super) change_next_read: bool,
    pub(super) recorded: Option<Vec<Call>>,
    /// The number of the call that will fail, and its error.
    fail_at: Option<(u64, io::ErrorKind)>,
    crash_at: Option<PowerLoss>,
}

/// A call at which the power will fail.
#[derive(Clone, Copy)]
struct PowerLoss {
    call_number: u64,
    /// Whether that call still takes effect.
    takes_effect: bool,
}

/// The outcome of one call.
pub(super) enum Verdict {
    Run,
    Fail(io::Error),
    RunThenFail(io::Error),
}

impl Verdict {
    pub(super) fn run<T>(self, call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match self {
            Self::Run => call(),
            Self::Fail(error) => Err(error),
            Self::RunThenFail(error) => call().and(Err(error)),
        }
    }
}

impl Faults {
    pub(super) fn after_reboot(&self) -> Self {
        Self { calls: self.calls, ..Self::default() }
    }

    pub(super) fn fail_nth(&mut self, nth: u64, kind: io::ErrorKind) {
        self.fail_at = Some((self.calls + nth, kind));
    }

    pub(super) fn crash_at(&mut self, nth: u64, effect: bool) {
        self.crash_at = Some(PowerLoss { call_number: self.calls + nth, takes_effect: effect });
    }

    pub(super) fn check_up(&self) -> io::Result<()> {
        if self.down { Err(power_off_error()) } else { Ok(()) }
    }

    /// Returns whether the read gives other bytes than the file has.
    pub(super) fn judge_read(&mut self) -> io::Result<bool> {
        self.check_up()?;
        if std::mem::take(&mut self.fail_next_read) {
            return Err(io::Error::other("simulated read error"));
        }
        Ok(std::mem::take(&mut self.change_next_read))
    }

    /// Counts a call that changes the disk, and decides whether it fails. `bytes_after` is the size of all files if the
    /// call succeeds.
    pub(super) fn judge(&mut self, call: impl FnOnce() -> Call, bytes_after: u64) -> Verdict {
        if self.down {
            return Verdict::Fail(power_off_error());
        }
        self.calls += 1;
        let call = call();
        let needs_space = matches!(call, Call::Write(..) | Call::Create(_));
        if let Some(recorded) = &mut self.recorded {
            recorded.push(call);
        }
        if let Some(PowerLoss { call_number, takes_effect }) = self.crash_at
            && call_number == self.calls
        {
            self.down = true;
            return if takes_effect {
                Verdict::RunThenFail(power_off_error())
            } else {
                Verdict::Fail(power_off_error())
            };
        }
        if let Some((call_number, kind)) = self.fail_at
            && call_number == self.calls
        {
            return Verdict::Fail(io::Error::new(kind, "simulated error"));
        }
        if needs_space && self.capacity_bytes.is_some_and(|max| bytes_after > max) {
            return Verdict::Fail(io::Error::new(io::ErrorKind::StorageFull, "simulated disk is full"));
        }
        Verdict::Run
    }
}

fn power_off_error() -> io::Error {
    io::Error::other("simulated power loss")
}
