//! What a batch holds.

use serde::{Deserialize, Serialize};

use crate::llm::{APIS, BatchApi, Form, Medium};

/// What the gateway needs of a batch to settle it. The journal has these fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::proxy) struct BatchHold {
    /// The path at which it was made.
    pub(super) path: String,
    /// How its answers are read.
    pub(super) form: Form,
    pub(super) medium: Option<Medium>,
    /// What is held for all its lines.
    pub(super) requests: u64,
    pub(super) tokens: u64,
    pub(super) micros: u64,
}

impl BatchHold {
    /// `None` only for the record of a later release.
    pub(in crate::proxy) fn batches(&self) -> Option<&'static BatchApi> {
        APIS.iter().map(|api| api.batches).find(|batches| batches.path == self.path)
    }
}
