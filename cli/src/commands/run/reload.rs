//! Reads the configuration of a node or a gateway again, usually at each SIGHUP.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use holdfast_config::{Configuration, Layer, Value, values};
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::{Failure, Outcome};
use crate::logs::LogLevel;
use crate::service;

/// The part of a node or a gateway that takes a new configuration.
pub trait Reload: Send + 'static {
    /// Its configuration.
    type Config: Configuration + Send + 'static;

    /// The key `log_level`.
    fn log_level(config: &Self::Config) -> &str;

    /// Whether `apply` can change this key without a restart.
    fn takes(_key: &str) -> bool {
        false
    }

    /// Applies the keys that need no restart: all of them, or none if it fails.
    fn apply(&mut self, _config: &Self::Config) -> Result<(), String> {
        Ok(())
    }

    /// Sets the metric of the last reload.
    fn report(&self, has_succeeded: bool);
}

/// Listens for SIGHUP, and knows where the configuration comes from.
pub struct Reloads {
    hangup: Signal,
    file: Option<PathBuf>,
    flags: Vec<Layer>,
    runtime: OwnRuntime,
}

/// A runtime that may be dropped inside another one.
struct OwnRuntime(Option<Runtime>);

impl Drop for OwnRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Reloads {
    /// From now on, SIGHUP does not end the process. A signal that arrives before `serve` is called is handled then.
    pub fn listen(file: Option<PathBuf>, flags: Vec<Layer>) -> Outcome<Reloads> {
        let cannot = |error: io::Error| Failure::failed(format!("cannot listen for signals: {error}"));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().map_err(cannot)?;
        let hangup = {
            let _in_runtime = runtime.enter();
            signal(SignalKind::hangup())
        };
        let runtime = OwnRuntime(Some(runtime));
        Ok(Reloads { hangup: hangup.map_err(cannot)?, file, flags, runtime })
    }

    /// Reloads at each SIGHUP. `started`: the configuration of the start.
    pub fn serve<R: Reload>(mut self, started: R::Config, level: LogLevel, target: R) {
        reload_each(started, level, target, move || {
            self.wait()?;
            Some(service::reload_config(self.file.as_deref(), self.flags.clone()))
        });
    }

    fn wait(&mut self) -> Option<()> {
        self.runtime.0.as_ref()?.block_on(self.hangup.recv())
    }
}

/// Gives `target` each configuration that `next` waits for. It has a thread of its own, since files may be slow.
pub fn reload_each<R: Reload>(
    started: R::Config,
    level: LogLevel,
    mut target: R,
    next: impl FnMut() -> Option<Outcome<R::Config>> + Send + 'static,
) {
    let serving = move || {
        let mut filter = R::log_level(&started).to_owned();
        for config in std::iter::from_fn(next) {
            let reloaded = reload(config, &level, &filter, &mut target);
            target.report(reloaded.is_ok());
            match reloaded {
                Ok(config) => {
                    R::log_level(&config).clone_into(&mut filter);
                    log_success::<R>(&started, &config);
                }
                // A list of problems has a line for each.
                Err(why) => tracing::error!(
                    why = why.replace("\n  ", " | "),
                    "the configuration was not reloaded, and nothing has changed"
                ),
            }
        }
    };
    if let Err(error) = std::thread::Builder::new().name("holdfast-reload".into()).spawn(serving) {
        tracing::error!(%error, "the thread for reloads cannot start, so changes need a restart");
    }
}

/// Applies the new log level and then the other keys. If those fail, it restores `filter`, the previous log level.
fn reload<R: Reload>(
    config: Outcome<R::Config>,
    level: &LogLevel,
    filter: &str,
    target: &mut R,
) -> Result<R::Config, String> {
    let config = config.map_err(|failure| failure.problem)?;
    let has_other_level = R::log_level(&config) != filter;
    if has_other_level {
        level.set(R::log_level(&config))?;
    }
    if let Err(why) = target.apply(&config) {
        if has_other_level {
            level.set(filter)?;
        }
        return Err(why);
    }
    Ok(config)
}

/// Logs a successful reload, with the changed keys that need a restart. It logs no values, since they may be secret.
fn log_success<R: Reload>(started: &R::Config, reloaded: &R::Config) {
    let [started, reloaded] =
        [started, reloaded].map(|config| BTreeMap::<String, Value>::from_iter(values(config)));
    let removed = started.keys().filter(|key| !reloaded.contains_key(*key));
    let changed = reloaded
        .keys()
        .filter(|key| started.get(*key) != reloaded.get(*key))
        .chain(removed)
        .map(String::as_str);
    let left: Vec<&str> = changed.filter(|key| *key != "log_level" && !R::takes(key)).collect();
    if left.is_empty() {
        tracing::info!("the configuration was reloaded");
    } else {
        tracing::warn!(
            keys = left.join(","),
            "the configuration was reloaded, but some changed keys need a restart"
        );
    }
}
