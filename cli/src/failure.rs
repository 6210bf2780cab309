//! Failures of commands, and their exit codes.

use std::fmt;
use std::process::ExitCode;

use holdfast_client::ErrorReason;
use holdfast_config::{Suspects, cut_secrets};
use serde_json::{Value, json};

/// The kinds of failure. Each has its own exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The command failed.
    Failed,
    /// The command line or an argument is wrong.
    Usage,
    /// The cluster refused the command.
    Refused,
    /// No member could decide. The command certainly had no effect.
    Unavailable,
    /// The command may have had an effect. Repeat it with the same id to learn the outcome.
    Unknown,
    /// A node or a gateway did not start, because its configuration is wrong.
    Configuration,
    /// A node did not start or has stopped, because its disk is full.
    DiskFull,
}

impl Kind {
    /// The exit code. systemd shows 6 as NOTCONFIGURED, and has another meaning for 7.
    pub fn code(self) -> u8 {
        match self {
            Kind::Failed => 1,
            Kind::Usage => 2,
            Kind::Refused => 3,
            Kind::Unavailable => 4,
            Kind::Unknown => 5,
            Kind::Configuration => 6,
            Kind::DiskFull => 8,
        }
    }

    /// The word in JSON.
    fn as_str(self) -> &'static str {
        match self {
            Kind::Failed => "failed",
            Kind::Usage => "usage",
            Kind::Refused => "refused",
            Kind::Unavailable => "unavailable",
            Kind::Unknown => "unknown",
            Kind::Configuration => "configuration",
            Kind::DiskFull => "disk_full",
        }
    }
}

/// What a roll call of the members can add to a failure, or has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Diagnosis {
    None,
    /// The advice only guesses that members are down.
    MembersSuspected,
    /// A node has answered, but belongs to no cluster.
    NoCluster,
}

/// A failure: what happened, to what, and what to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The kind, which determines the exit code.
    pub kind: Kind,
    /// What happened and to what.
    pub problem: String,
    /// What to do next, if known.
    pub advice: Option<String>,
    /// The reason that the cluster gave.
    pub reason: Option<ErrorReason>,
    /// How long to wait before the same command can succeed, if known.
    pub retry_after_ms: Option<u64>,
    /// The command and what it is about, if `problem` begins with them.
    pub subject: Option<String>,
    pub diagnosis: Diagnosis,
}

impl Failure {
    /// The command failed.
    pub fn failed(problem: impl Into<String>) -> Self {
        Self::new(Kind::Failed, problem)
    }

    /// The command line or an argument is wrong.
    pub fn usage(problem: impl Into<String>) -> Self {
        Self::new(Kind::Usage, problem)
    }

    /// A failure of the given kind.
    pub fn new(kind: Kind, problem: impl Into<String>) -> Self {
        // The problem may quote a file, and becomes the last line of a log.
        let problem = cut_secrets(&problem.into(), Suspects::Keys).into_owned();
        Failure {
            kind,
            problem,
            advice: None,
            reason: None,
            retry_after_ms: None,
            subject: None,
            diagnosis: Diagnosis::None,
        }
    }

    /// Says what to do next. This replaces an earlier advice, and its diagnosis.
    #[must_use]
    pub fn advise(mut self, advice: impl Into<String>) -> Self {
        self.advice = Some(advice.into());
        self.diagnosis = Diagnosis::None;
        self
    }

    /// Writes the failure to standard error. With `as_json`, writes it as one JSON document. In a log in JSON, it is the last line.
    pub fn write(&self, as_json: bool) {
        if crate::logs::is_json() {
            crate::logs::write_last_line(
                &self.problem,
                self.document().as_object().cloned().unwrap_or_default(),
            );
        } else if as_json {
            crate::logs::write_error(&self.document().to_string());
        } else {
            crate::logs::write_error(&crate::show::escape_controls(&self.to_string()));
        }
    }

    fn document(&self) -> Value {
        json!({
            "kind": self.kind.as_str(),
            "code": self.kind.code(),
            "problem": self.problem,
            "advice": self.advice,
            "reason": self.reason.map(ErrorReason::as_str),
            "retry_after_ms": self.retry_after_ms,
        })
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "holdfast: {}", self.problem)?;
        match &self.advice {
            Some(advice) => write!(f, "\n{advice}"),
            None => Ok(()),
        }
    }
}

impl From<&Failure> for ExitCode {
    fn from(failure: &Failure) -> Self {
        ExitCode::from(failure.kind.code())
    }
}

/// The result of a command.
pub type Outcome<T = ()> = Result<T, Failure>;
