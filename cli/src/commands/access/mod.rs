//! Commands on who may call: keys and certificates.

mod budget;
pub mod cert;
pub mod key;
mod key_list;
