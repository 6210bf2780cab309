//! Computes the cost of a request. `extras` reads the paid options and tools in the request, `charges` reads what the
//! response reports, and `pricing` makes the bill.

mod charges;
mod extras;
mod pricing;
mod refusals;
#[cfg(test)]
mod stream_tests;
#[cfg(test)]
mod tests;

pub(crate) use charges::Charges;
pub(super) use charges::Iterations;
pub(super) use extras::default_picture_model;
pub(crate) use extras::{RequestExtras, list_container_ids, parse_gigabytes};
use holdfast_proto::ledger::plan::UPSTREAM;
pub use pricing::bill_of_answer;
pub(crate) use pricing::{ModelResolver, Pricing, is_priced_option};

const WEB_SEARCHES: &str = "web_search_requests";
const FILE_SEARCHES: &str = "file_search_requests";
const CODE_RUNS: &str = "code_execution_requests";
const IMAGES: &str = "images";

/// The option that says how long a background response may take.
const COMPLETION_WINDOW: &str = "completion_window";

/// The option that is `preview` for OpenAI's earlier search tool, which has a higher fee with some models.
const SEARCH_TOOL: &str = "search_tool";

/// All options that a request can have.
pub(crate) const KNOWN_OPTIONS: [&str; 13] = [
    UPSTREAM,
    "service_tier",
    "speed",
    "inference_geo",
    "quality",
    "size",
    "search_context_size",
    "reasoning_mode",
    SEARCH_TOOL,
    COMPLETION_WINDOW,
    CONTAINER_MEMORY,
    CONTAINER,
    IMAGE_MODEL,
];

/// Not a price's option: the memory that the request names for a container, such as `4g`.
const CONTAINER_MEMORY: &str = "memory_limit";

/// Not a price's option: set if the request's container is [`REUSED`] or [`FREE`].
const CONTAINER: &str = "container";

/// The request names its container by id, and the provider has not told its memory.
const REUSED: &str = "reused";

/// Anthropic bills no container of a request that has one of its newer web tools.
const FREE: &str = "free";

/// Not a price's option: the model that the request names for its picture tool.
const IMAGE_MODEL: &str = "image_model";

/// The model of OpenAI's picture tool if the request names none.
const IMAGE_MODEL_DEFAULT: &str = "gpt-image-1";
