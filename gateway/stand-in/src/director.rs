//! Lets a test in the same process decide each answer, and follow each request.

use std::fmt::Debug;

use serde_json::Value;

use super::seen::SeenRequest;

/// Gives orders for each request as it arrives. So two attempts with the same body can get different answers.
pub trait Director: Debug + Send + Sync {
    /// The orders for this request, written as in its `metadata`. They replace other orders of the same name.
    fn choose_orders(&self, request: &SeenRequest) -> Value;

    /// A request has ended. After a whole answer, this is called before the client can see the end.
    fn note_end(&self, request: &SeenRequest);
}
