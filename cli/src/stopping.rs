//! Handles requests to stop a node or a gateway, and limits how long a node's stop may take.

use std::io;
use std::process::exit;
use std::time::Duration;

use holdfast_node::config::NodeConfig;
use holdfast_node::limits::BACKUP_AT_STOP_MAX;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::failure::{Failure, Outcome};

/// Longest stop. A process that ends during its stop loses nothing: what it has acknowledged is on disk.
const STOP_MAX: Duration = Duration::from_secs(10);

/// The longest stop of a node, with its last backup.
pub fn find_stop_max(config: &NodeConfig) -> Duration {
    if config.backup.dir.as_os_str().is_empty() { STOP_MAX } else { STOP_MAX + BACKUP_AT_STOP_MAX }
}

/// Signals in this time after the first are the same request: some programs, such as `timeout`, send it twice.
const SAME_REQUEST: Duration = Duration::from_millis(100);

/// Returns a receiver that resolves when the node must stop: at SIGTERM, SIGINT or when standard input is closed. Another signal
/// ends the process at once, and so does a stop that takes longer than `stop_max`. Drop the receiver when the node has failed and
/// stops by itself: that stop has the same limit. This runs on a thread of its own, so it works whatever the node's threads do, and
/// while the node starts.
pub fn watch(
    stdin_closed: Option<oneshot::Receiver<()>>,
    stop_max: Duration,
) -> Outcome<oneshot::Receiver<()>> {
    let cannot = |error: io::Error| Failure::failed(format!("cannot listen for signals: {error}"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(cannot)?;
    let signals = {
        let _in_runtime = runtime.enter();
        Signals::listen().map_err(cannot)?
    };
    let (stop, stop_requested) = oneshot::channel();
    std::thread::Builder::new()
        .name("holdfast-stop".into())
        .spawn(move || runtime.block_on(end_late_process(signals, stdin_closed, stop, stop_max)))
        .map_err(cannot)?;
    Ok(stop_requested)
}

/// Waits for SIGTERM or SIGINT, which then no longer end the process. Returns the signal's name.
pub async fn wait_for_signal() -> io::Result<&'static str> {
    let (signal, _) = Signals::listen()?.next().await;
    Ok(signal)
}

/// Listens for requests to stop a gateway.
pub struct GatewayStop {
    signals: Signals,
    stdin_closed: Option<oneshot::Receiver<()>>,
}

impl GatewayStop {
    /// Begins to listen. With `stop_with_stdin`, the end of standard input is a request to stop too. Call this in a runtime.
    pub fn listen(stop_with_stdin: bool) -> Outcome<GatewayStop> {
        let cannot = |error: io::Error| Failure::failed(format!("cannot listen for signals: {error}"));
        let stdin_closed = stop_with_stdin.then(crate::stdin::watch).transpose()?;
        Ok(GatewayStop { signals: Signals::listen().map_err(cannot)?, stdin_closed })
    }

    /// Waits for a request. True for SIGTERM: service managers send it, so there may be a load balancer that needs time.
    pub async fn wait(&mut self) -> bool {
        let closed = async {
            match &mut self.stdin_closed {
                Some(wait) => drop(wait.await),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = closed => false,
            (signal, _) = self.signals.next() => signal == "SIGTERM",
        }
    }

    /// Ends the process at another signal. Call this right after a request to stop.
    pub async fn end_at_next_signal(mut self) {
        let first = Instant::now();
        loop {
            let (_, code) = self.signals.next().await;
            if first.elapsed() > SAME_REQUEST {
                exit(code);
            }
        }
    }

    /// Waits for another request. Call this right after a SIGTERM.
    pub async fn wait_again(&mut self) {
        let first = Instant::now();
        while self.wait().await && first.elapsed() <= SAME_REQUEST {}
    }
}

async fn end_late_process(
    signals: Signals,
    stdin_closed: Option<oneshot::Receiver<()>>,
    stop: oneshot::Sender<()>,
    stop_max: Duration,
) {
    exit(wait_for_stop_deadline(signals, stdin_closed, stop, stop_max).await)
}

/// Waits until the node begins to stop, and then until the time for the stop is over. Returns the exit code with which to end the
/// process.
async fn wait_for_stop_deadline(
    mut signals: Signals,
    stdin_closed: Option<oneshot::Receiver<()>>,
    mut stop: oneshot::Sender<()>,
    stop_max: Duration,
) -> i32 {
    let stdin_closed = async {
        match stdin_closed {
            Some(wait) => drop(wait.await),
            None => std::future::pending().await,
        }
    };
    // When somebody first asked the node to stop. `None`: it has failed.
    let mut requested_at = tokio::select! {
        () = stdin_closed => {
            tracing::info!("standard input is closed, so the node stops");
            Some(Instant::now())
        }
        (signal, _) = signals.next() => {
            tracing::info!(signal, "asked to stop");
            Some(Instant::now())
        }
        () = stop.closed() => None,
    };
    // If the stop takes too long, exit with 0 after a request to stop, and with 1 after a failure.
    let late_code = i32::from(requested_at.is_none());
    // An error means that the node has failed and stops already.
    stop.send(()).ok();
    let too_long = sleep(stop_max);
    tokio::pin!(too_long);
    loop {
        tokio::select! {
            () = &mut too_long => {
                tracing::warn!("the node has not stopped in {} ms, so the process ends; nothing is lost", stop_max.as_millis());
                return late_code;
            }
            (signal, code) = signals.next() => {
                if requested_at.get_or_insert_with(Instant::now).elapsed() > SAME_REQUEST {
                    tracing::warn!(signal, "asked again, so the process ends at once; nothing is lost");
                    return code;
                }
            }
        }
    }
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    /// Call this in a runtime.
    fn listen() -> io::Result<Signals> {
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    /// Waits for the next signal. Returns its name and the exit code of a process ended by this signal.
    async fn next(&mut self) -> (&'static str, i32) {
        tokio::select! {
            _ = self.terminate.recv() => ("SIGTERM", 143),
            _ = self.interrupt.recv() => ("SIGINT", 130),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn a_node_that_has_failed_may_not_hang_while_it_stops() {
        // Other signals, so that the test can still be interrupted.
        let signals = Signals {
            terminate: signal(SignalKind::user_defined1()).unwrap(),
            interrupt: signal(SignalKind::user_defined2()).unwrap(),
        };
        let (stop, stop_requested) = oneshot::channel();
        drop(stop_requested);
        assert_eq!(wait_for_stop_deadline(signals, None, stop, Duration::from_millis(1)).await, 1);
    }
}
