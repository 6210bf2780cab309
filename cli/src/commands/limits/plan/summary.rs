//! The changes of a publish in a few lines.

use holdfast_proto::v1;

use crate::output::format_count;
use crate::show::{Money, changes_text};

const LINES_MAX: usize = 10;

/// One change can hold all prices of a plan.
const LINE_CHARS_MAX: usize = 240;

/// The first changes, as `plan diff` shows them, and the number of the others.
pub fn summarize_changes(changes: &[v1::PlanChange], before: &Money, after: &Money) -> String {
    let (shown, others) = changes.split_at(changes.len().min(LINES_MAX));
    let mut text = String::new();
    for line in changes_text(shown, before, after).lines() {
        text.extend(line.chars().take(LINE_CHARS_MAX));
        text += if line.chars().count() > LINE_CHARS_MAX { " ...\n" } else { "\n" };
    }
    if !others.is_empty() {
        text += &format!("  and {}\n", format_count(others.len(), "more change"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_long_changes_take_a_few_short_lines() {
        let change =
            v1::PlanChange { path: "tenants.acme".into(), before: None, after: Some("ä".repeat(999)) };
        let text = summarize_changes(&vec![change; 25], &Money::default(), &Money::default());
        assert_eq!(text.lines().count(), LINES_MAX + 1);
        assert!(text.ends_with("ä ...\n  and 15 more changes\n"), "{text}");
    }
}
