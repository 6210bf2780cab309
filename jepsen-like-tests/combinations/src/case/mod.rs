//! A case: everything that one run does, as data.

pub mod acts;
pub mod documents;
pub mod features;
mod generate;
pub mod names;
pub mod requests;
pub mod setup;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use self::acts::{Act, Fault, Trigger};
use self::features::Feature;
use self::requests::Request;
use self::setup::Setup;

/// A case has this many waves. A wave begins when all requests, acts and faults of the one before have ended.
pub const WAVES: usize = 3;

/// What a seed and its features make.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Case {
    pub seed: u64,
    pub features: BTreeSet<Feature>,
    /// The plan and the configuration at the start.
    pub setup: Setup,
    /// The index of a request is its number.
    pub requests: Vec<Request>,
    pub acts: Vec<Scheduled<Act>>,
    /// At most one in each wave.
    pub faults: Vec<Scheduled<Fault>>,
}

/// An act or a fault, and when it begins.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Scheduled<T> {
    pub wave: usize,
    pub trigger: Trigger,
    pub what: T,
}

impl Case {
    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }
}
