//! The hold of a batch, and the data that the gateway needs to read the batch's results later.

use serde::{Deserialize, Serialize};

use crate::llm::{APIS, BatchApi, Form, Medium};

/// What the gateway needs of a batch to settle it. The journal has these fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BatchHold {
    /// The path at which it was made.
    pub(crate) path: String,
    /// How its answers are read.
    pub(crate) form: Form,
    pub(crate) medium: Option<Medium>,
    /// What is held for all its lines.
    pub(crate) requests: u64,
    pub(crate) tokens: u64,
    pub(crate) micros: u64,
}

impl BatchHold {
    /// `None` only for the record of a later release.
    pub(crate) fn batches(&self) -> Option<&'static BatchApi> {
        APIS.iter().map(|api| api.batches).find(|batches| batches.path == self.path)
    }
}
