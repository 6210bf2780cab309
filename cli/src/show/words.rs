//! Formats single values: enums, instants, bytes.

pub use holdfast_proto::json::instant;
pub use holdfast_proto::json::words::{
    argument, epoch, level, reason, role, shard_state, state, tier, undecided, unit,
};
use holdfast_proto::ledger::ids::Quoted;
use jiff::Timestamp;

/// A name of a tenant, user, route, model or region among other words. It has quotes if its end would not be clear, or if a
/// spreadsheet could take it for a formula.
pub fn name(text: &str) -> String {
    if text.is_empty() { String::new() } else { Quoted(text).to_string() }
}

/// A path as an argument of a command that a user may copy into a shell.
pub fn path_argument(path: impl AsRef<std::path::Path>) -> String {
    let text = path.as_ref().display().to_string();
    if text.chars().all(|c| c.is_ascii_alphanumeric() || "._/-".contains(c)) { text } else { argument(&text) }
}

/// A person's text, such as a reason, in one line of a table: control characters become escapes.
pub fn one_line(text: &str) -> String {
    escape_with(text, |c| Some(c.escape_default().to_string()))
}

/// As [`one_line`], for a text that keeps its lines and tabs.
pub fn escape_controls(text: &str) -> String {
    escape_with(text, |c| (!matches!(c, '\n' | '\t')).then(|| c.escape_default().to_string()))
}

/// The same document, with escapes also for the control characters that JSON allows in a string.
pub fn escape_json_controls(json: &str) -> String {
    escape_with(json, |c| (c >= '\u{7f}').then(|| format!("\\u{:04x}", u32::from(c))))
}

/// Replaces the characters that a terminal obeys: controls, and those that turn the direction of writing.
fn escape_with(text: &str, escape: impl Fn(char) -> Option<String>) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        let is_obeyed = c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        match is_obeyed.then(|| escape(c)).flatten() {
            Some(escape) => shown.push_str(&escape),
            None => shown.push(c),
        }
    }
    shown
}

/// The wall clock, in milliseconds since the Unix epoch.
pub fn wall_clock_ms() -> u64 {
    u64::try_from(Timestamp::now().as_millisecond()).unwrap_or_default()
}

/// A duration for people, for example `1.5 s`, `12 min`, `5 h 30 min` or `3 d 4 h`. Rounded up, so that nobody comes back too early.
pub fn format_duration(ms: u64) -> String {
    let two = |large: u64, unit: &str, small: u64, part: &str| match small {
        0 => format!("{large} {unit}"),
        _ => format!("{large} {unit} {small} {part}"),
    };
    let tenths = ms.div_ceil(100);
    let minutes = ms.div_ceil(60_000);
    let hours = ms.div_ceil(3_600_000);
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..120_000 => format!("{}.{} s", tenths / 10, tenths % 10),
        120_000..7_200_000 => format!("{minutes} min"),
        7_200_000..172_800_000 => two(minutes / 60, "h", minutes % 60, "min"),
        _ => two(hours / 24, "d", hours % 24, "h"),
    }
}

/// The same for a length that is only known approximately, such as a difference between clocks: rounded to the nearest minute if it
/// is long.
pub fn format_rough_duration(ms: u64) -> String {
    match ms {
        0..120_000 => format_duration(ms),
        _ => format_duration(ms.saturating_add(30_000) / 60_000 * 60_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_quotes_unless_they_are_ids() {
        assert_eq!(name(""), "");
        assert_eq!(name("ada@my.internal"), "ada@my.internal");
        assert_eq!(name("=1+1"), "\"=1+1\"");
        assert_eq!(name("a \"b\" | c"), "\"a \\\"b\\\" | c\"");
        assert_eq!(argument("acme"), "acme");
        assert_eq!(argument("a $b c's"), r"'a $b c'\''s'");
    }

    #[test]
    fn durations_are_shown_as_durations() {
        for (ms, text) in [
            (25, "25 ms"),
            (1_500, "1.5 s"),
            (1_501, "1.6 s"),
            (5_400_000, "90 min"),
            (9_000_000, "2 h 30 min"),
            (86_400_000, "24 h"),
            (172_800_001, "2 d 1 h"),
            (259_200_000, "3 d"),
        ] {
            assert_eq!(format_duration(ms), text);
        }
        assert_eq!(
            (
                format_rough_duration(28_800_001).as_str(),
                format_rough_duration(28_799_999).as_str(),
                format_rough_duration(3).as_str()
            ),
            ("8 h", "8 h", "3 ms")
        );
        assert_eq!(one_line("tea\nor \u{1b}[31mcoffee é"), "tea\\nor \\u{1b}[31mcoffee é");
    }

    #[test]
    fn instants_sort_as_text() {
        assert_eq!(instant(0), "1970-01-01T00:00:00Z");
        assert_eq!(instant(1_796_083_200_000), "2026-12-01T00:00:00Z");
        assert_eq!(instant(1_796_083_200_001), "2026-12-01T00:00:00.001Z");
        assert_eq!(instant(u64::MAX), u64::MAX.to_string());
        assert_eq!(epoch(Some(1_796_083_200_999)), "2026-12-01T00:00:00Z");
        assert_eq!(epoch(None), "continuous");
    }
}
