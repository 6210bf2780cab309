//! Lets the `tower` layer admit requests through either a plain `Client` or a `Limiter`.

use std::sync::Arc;

use holdfast_proto::figures::correct_advice;

use crate::metering::{RunningRequest, admit_with_client};
use crate::{CallError, Client, Request};

#[derive(Clone, Debug)]
pub(super) enum Source {
    Client(Arc<Client>),
    #[cfg(feature = "admission")]
    Limiter(crate::Limiter),
}

impl Source {
    pub(super) async fn admit(&self, request: Request) -> Result<RunningRequest, CallError> {
        match self {
            Source::Client(client) => {
                let least = request.minimum_amounts();
                let mut admitted = admit_with_client(client, request).await;
                if let Err(CallError::Rejected(failure)) = &mut admitted {
                    correct_advice(failure, least);
                }
                admitted
            }
            #[cfg(feature = "admission")]
            Source::Limiter(limiter) => {
                limiter.admit(request).await.map(crate::Admitted::with_usage_deadline)
            }
        }
    }

    pub(super) fn ledger_ms(&self) -> u64 {
        match self {
            Source::Client(client) => client.ledger_ms(),
            #[cfg(feature = "admission")]
            Source::Limiter(limiter) => limiter.client().ledger_ms(),
        }
    }
}
