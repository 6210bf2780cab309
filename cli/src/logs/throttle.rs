//! Keeps a node's log short when something goes wrong again and again: a member that is down, a slow disk, a wrong configuration.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Lines that one call site may write in a [`WINDOW`]. Enough for a line about each member and tenant of a usual
/// cluster.
const LINES_MAX: u32 = 10;

/// See [`LINES_MAX`].
const WINDOW: Duration = Duration::from_mins(1);

/// The Raft library writes several lines for each attempt to reach a member or to elect a leader. The node logs these events
/// itself, and the library's fatal errors too. So a global log level shows nothing of the library, unless the filter names it.
pub fn with_quiet_raft(filter: &str) -> String {
    let mut directives = filter.split(',').map(str::trim).filter(|directive| !directive.is_empty());
    let has_global_level = directives.any(|one| !one.contains('=') && !one.eq_ignore_ascii_case("off"));
    if has_global_level && !filter.contains("openraft") {
        format!("{filter},openraft=off")
    } else {
        filter.to_owned()
    }
}

/// The lines of one call site.
struct LogSite {
    window_began: Instant,
    lines: u32,
    left_out: u64,
}

impl LogSite {
    fn new(now: Instant) -> Self {
        LogSite { window_began: now, lines: 0, left_out: 0 }
    }

    /// Counts a line. Returns whether it may be written, and how many lines were left out before it.
    fn count(&mut self, now: Instant) -> (bool, u64) {
        if now.saturating_duration_since(self.window_began) >= WINDOW {
            self.window_began = now;
            self.lines = 0;
        }
        if self.lines >= LINES_MAX {
            self.left_out += 1;
            return (false, 0);
        }
        self.lines += 1;
        (true, std::mem::take(&mut self.left_out))
    }
}

/// Leaves out lines of a call site that writes too many. The next line after that says how many are missing.
#[derive(Default)]
pub struct Throttle {
    sites: Mutex<HashMap<Identifier, LogSite>>,
}

impl Throttle {
    fn count(&self, site: Identifier) -> (bool, u64) {
        let now = Instant::now();
        let mut sites = self.sites.lock();
        sites.entry(site).or_insert_with(|| LogSite::new(now)).count(now)
    }
}

/// Whether the lines of this call site are rate-limited. A user who asks for `debug` or `trace` wants all lines.
fn is_counted(metadata: &Metadata<'_>) -> bool {
    let is_of_node =
        ["holdfast_node", "holdfast_tls", "openraft"].iter().any(|name| metadata.target().starts_with(name));
    is_of_node && *metadata.level() <= Level::INFO
}

impl<S: Subscriber> Layer<S> for Throttle {
    fn event_enabled(&self, event: &Event<'_>, _ctx: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if !is_counted(metadata) {
            return true;
        }
        let (is_allowed, left_out) = self.count(metadata.callsite());
        if left_out > 0 {
            // This line comes from this module, so it is not rate-limited.
            tracing::info!("left out {left_out} lines like the next one, to keep this log short");
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::Arc;

    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl Write for Written {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn rafts_library_is_silent_unless_it_is_named() {
        assert_eq!(with_quiet_raft("info"), "info,openraft=off");
        for same in ["info,openraft=info", "off", "holdfast_node=debug"] {
            assert_eq!(with_quiet_raft(same), same);
        }
    }

    #[test]
    fn a_call_site_that_repeats_itself_is_cut_short() {
        let written = Written::default();
        let writer = written.clone();
        let lines = tracing_subscriber::fmt::layer().with_ansi(false).with_writer(move || writer.clone());
        let subscriber = tracing_subscriber::registry().with(Throttle::default()).with(lines);
        tracing::subscriber::with_default(subscriber, || {
            for attempt in 0..1_000 {
                tracing::warn!(target: "holdfast_node::raft", attempt, "no answer");
            }
            tracing::warn!(target: "holdfast_node::raft", "another place");
            for request in 0..20 {
                tracing::warn!(target: "holdfast_gateway", request, "refused");
            }
        });
        let bytes = written.0.lock().clone();
        let text = String::from_utf8_lossy(&bytes);
        let count = |word: &str| text.lines().filter(|line| line.contains(word)).count();
        assert_eq!(count("no answer"), LINES_MAX as usize, "{text}");
        assert_eq!((count("another place"), count("refused")), (1, 20), "{text}");
    }

    #[test]
    fn the_next_window_begins_with_the_number_of_missing_lines() {
        let now = Instant::now();
        let mut site = LogSite::new(now);
        for _ in 0..LINES_MAX {
            assert_eq!(site.count(now), (true, 0));
        }
        for _ in 0..3 {
            assert_eq!(site.count(now + WINDOW / 2), (false, 0));
        }
        assert_eq!(site.count(now + WINDOW), (true, 3));
        assert_eq!(site.count(now + WINDOW), (true, 0));
    }
}
