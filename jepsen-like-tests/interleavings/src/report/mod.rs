//! HTML pages without external files.

mod bars;
mod page;

pub use page::html;

/// The style of all pages, for light and dark screens.
pub const STYLE: &str = include_str!("style.css");

/// Text for an element or for an attribute in quotes.
pub fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
