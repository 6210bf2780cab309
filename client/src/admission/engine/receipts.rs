//! Lets a program supply the usage of an operation that the gateway could not measure, for example after a crash.

use futures_util::future::BoxFuture;

use crate::Amounts;

/// Reports what an operation used if the gateway does not know it. Examples are an executor with its own accounts, or a provider
/// with an API for usage. The ledger counts the reported usage as exact, and it ends the state USAGE_UNKNOWN.
pub trait OperationReceipts: Send + Sync + 'static {
    /// The usage of an operation, by the id that it was started with. `None` if it is not known, or not known yet.
    fn receipt<'a>(&'a self, operation: &'a str) -> BoxFuture<'a, Option<Amounts>>;

    /// Whether a receipt can arrive after an operation was settled by an estimate. The gateway then keeps asking for it and
    /// corrects the estimate, until the ledger has forgotten the reservation.
    fn comes_late(&self) -> bool {
        true
    }
}

/// No other source. If the gateway does not know the usage of an operation, it settles the held amounts as an estimate.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoReceipts;

impl OperationReceipts for NoReceipts {
    fn receipt<'a>(&'a self, _operation: &'a str) -> BoxFuture<'a, Option<Amounts>> {
        Box::pin(std::future::ready(None))
    }

    fn comes_late(&self) -> bool {
        false
    }
}
