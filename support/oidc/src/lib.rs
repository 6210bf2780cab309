//! Tokens of a company's identity provider (OpenID Connect, JWT) as credentials. Nodes and gateways have the same [`Settings`], and
//! each verifies tokens by itself. docs/reference/access.md has the rules.
//!
//! A [`Verifier`] turns a token into a [`Person`]. The crate `jsonwebtoken` checks signature, algorithm, issuer, audience and time.
//!
//! # Architecture invariants
//!
//! - Nothing in a token says where keys come from: only the configuration does.
//! - A token whose key is known never waits for the provider.
//! - No error and no line of the log contains a token or a secret.

mod claims;
mod explanation;
mod keys;
pub mod limits;
mod names;
mod person;
mod provider;
mod record;
mod settings;
#[cfg(feature = "testing")]
pub mod testing;
mod verifier;

pub use explanation::{Explanation, Finding};
pub use names::{ACTOR_PREFIX, KEY_PREFIX, actor_name, key_prefix};
pub use person::{Leads, Person};
pub use provider::{Attempt, SignInError, Tokens};
pub use record::{SignIn, session_secret, user_of_session};
pub use settings::{Rule, Settings, is_prefix};
pub use verifier::{TokenError, Verifier, is_token};
