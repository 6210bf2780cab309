//! Gives each line its priority if standard error goes to systemd's journal, which takes it from a prefix such as `<4>`.

use std::fmt;
use std::sync::LazyLock;

use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// A process can inherit the variable and still write elsewhere, so the variable must name this very stream.
static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
    let Ok(stream) = std::env::var("JOURNAL_STREAM") else { return false };
    rustix::fs::fstat(std::io::stderr()).is_ok_and(|own| stream == format!("{}:{}", own.st_dev, own.st_ino))
});

fn find_prefix(level: Level) -> &'static str {
    match level {
        _ if !*IS_JOURNAL => "",
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    }
}

/// Writes why the process ends to standard error.
pub fn write_error(text: &str) {
    write_directly(Level::ERROR, text);
}

/// Writes to standard error, also if the log has not started.
pub(super) fn write_directly(level: Level, text: &str) {
    let prefix = find_prefix(level);
    eprintln!("{prefix}{}", text.replace('\n', &format!("\n{prefix}")));
}

/// A format of lines, with the prefix.
pub(super) struct PriorityFormat<F>(pub(super) F);

impl<S, N, F> FormatEvent<S, N> for PriorityFormat<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        writer.write_str(find_prefix(*event.metadata().level()))?;
        self.0.format_event(context, writer, event)
    }
}
