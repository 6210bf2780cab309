//! Replaces the standard `eprint!` and `eprintln!` in the whole program. Those panic if the reader has gone, as in
//! `holdfast audit 2>&1 | head`, and the program would abort instead of ending with its exit code.

use std::fmt::Arguments;
use std::io::Write;

macro_rules! eprint {
    ($($text:tt)+) => {{
        $crate::stderr::write(format_args!($($text)+));
    }};
}

macro_rules! eprintln {
    () => {
        eprint!("\n")
    };
    ($($text:tt)+) => {{
        $crate::stderr::write(format_args!("{}\n", format_args!($($text)+)));
    }};
}

/// Writes to standard error. A failure is ignored, because there is no other place to report it.
pub fn write(text: Arguments<'_>) {
    std::io::stderr().write_all(text.to_string().as_bytes()).ok();
}
