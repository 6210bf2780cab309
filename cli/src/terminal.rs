//! A text that is refreshed in place on a terminal.

use std::io::IsTerminal;

use crate::failure::Outcome;
use crate::output::print;

/// Opens the terminal's alternate screen, and turns off the cursor and the wrapping of long lines.
const ENTER: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";

/// The terminal's alternate screen. Dropping this value returns to the main screen and prints the last text there.
pub struct Screen {
    last: String,
}

impl Screen {
    /// Returns `None` if standard output is not a terminal, or if the terminal cannot move its cursor.
    pub fn open() -> Outcome<Option<Screen>> {
        let is_dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
        if is_dumb || !std::io::stdout().is_terminal() {
            return Ok(None);
        }
        print(ENTER)?;
        Ok(Some(Screen { last: String::new() }))
    }

    /// Replaces the text.
    pub fn draw(&mut self, text: String) -> Outcome {
        let text = crate::show::escape_controls(&text);
        print(&frame(&text))?;
        self.last = text;
        Ok(())
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // The command ends anyway, and has its own failure.
        drop(print(&format!("{LEAVE}{}", self.last)));
    }
}

/// Draws over the last text. Each line is written at its position and clears only the rest of its row, so nothing flickers. Lines
/// that do not fit all go to the last row, so the screen does not scroll.
fn frame(text: &str) -> String {
    let line = |(row, line): (usize, &str)| format!("\x1b[{};1H{line}\x1b[K", row + 1);
    let lines: String = text.lines().enumerate().map(line).collect();
    lines + "\x1b[J"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_has_its_position_and_clears_its_rest() {
        assert_eq!(frame("a\n\nb\n"), "\x1b[1;1Ha\x1b[K\x1b[2;1H\x1b[K\x1b[3;1Hb\x1b[K\x1b[J");
    }
}
