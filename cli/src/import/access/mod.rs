//! Who may use which model, and under which name.

pub mod lists;
pub mod routing;
#[cfg(test)]
mod tests;
pub mod unread;
pub mod upstreams;
