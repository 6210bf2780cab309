//! Imports access to models: the lists of allowed models for the plan, and the upstreams and fallbacks for the gateway.

#[cfg(test)]
mod address_tests;
pub mod lists;
pub mod routing;
#[cfg(test)]
mod tests;
pub mod upstreams;
