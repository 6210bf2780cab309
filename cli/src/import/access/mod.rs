//! Who may use which model, and under which name.

pub mod lists;
#[cfg(test)]
mod tests;
pub mod unread;
pub mod upstreams;
