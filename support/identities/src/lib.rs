//! Fetches and renews a gateway's credentials at AWS, Google and Azure, so that it needs no static key.
//!
//! An identity is how the gateway signs in at a cloud. [`IdentitySettings`] and the environment give a [`Recipe`]: the
//! completed and checked settings. An [`Identity`] follows its recipe in a background task, and always has the latest
//! [`Credential`] in memory. No error of this crate has a secret or the body of a response.

mod aws;
mod aws_roles;
mod azure;
mod credential;
mod crypto;
mod google;
mod google_from_aws;
mod recipe;
mod renewal;
mod settings;
mod transport;

pub use aws::AwsSigner;
pub use credential::{Credential, trim_secret};
pub use crypto::hash_body;
pub use recipe::Recipe;
pub use renewal::Identity;
pub use settings::{IdentitySettings, IdentitySource, SettingError};
