//! Commands on who may call: keys and certificates.

pub mod cert;
pub mod key;
