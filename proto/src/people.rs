//! Constants about people who sign in with SSO, which nodes and gateways share. Also `Debug` for the messages of
//! sign-in and sign-out, which leaves out their secrets.

use std::fmt;

use crate::v1;

/// The prefix of the kinds of all events about a person. In such an event, `Act::what` is the user's name.
pub const PERSON_EVENT: &str = "PERSON_";

/// Why a frozen person's requests are refused.
pub const PERSON_FROZEN: &str = "an operator has frozen this person; only an operator can lift the freeze";

impl fmt::Debug for v1::SignInRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignInRequest").finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::SignInResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignInResponse").field("name", &self.name).finish_non_exhaustive()
    }
}

impl fmt::Debug for v1::SignOutRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignOutRequest").finish_non_exhaustive()
    }
}
