//! Identifies a caller who cannot wait as long as a call to the ledger may take.

use std::sync::Arc;

use axum::http::HeaderMap;
use holdfast_client::admission::engine::link::outage::OutageCause;
use holdfast_tls::Peer;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, timeout_at};

use super::{CachedCaller, Caller, Credentials};
use crate::answer::ErrorAnswer;

impl Credentials {
    /// As [`Credentials::caller`], but gives up at `until`. If the ledger has not answered at `use_cache_at`, its last answer
    /// about a key counts. The lookup goes on in the background, so that later requests find its result in the cache.
    pub(crate) async fn caller_until(
        self: &Arc<Self>,
        headers: &HeaderMap,
        peer: Option<&Peer>,
        use_cache_at: Instant,
        until: Instant,
    ) -> Result<Arc<Caller>, ErrorAnswer> {
        let no_answer = || Err(ErrorAnswer::ledger_unavailable(&OutageCause::NoAnswer.into()));
        let Some(key) = self.secret(headers).filter(|secret| self.verifier_of(secret).is_none()) else {
            return timeout_at(until, self.caller(headers, peer)).await.unwrap_or_else(|_| no_answer());
        };
        let mut lookup = Box::pin({
            let credentials = Arc::clone(self);
            let key = key.to_owned();
            async move { credentials.identify_by_secret(&key).await }
        });
        if let Ok(result) = timeout_at(use_cache_at, &mut lookup).await {
            return result;
        }
        // The ceiling `credential_lookups` limits the number of these tasks.
        let lookup = tokio::spawn(lookup);

        let hash: [u8; 32] = Sha256::digest(key).into();
        match self.callers.get(&hash).filter(CachedCaller::stays_valid) {
            Some(last) => self.check_lookup(last.lookup),
            None => timeout_at(until, lookup).await.ok().and_then(Result::ok).unwrap_or_else(no_answer),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    use axum::http::header::AUTHORIZATION;
    use holdfast_client::Client;
    use holdfast_client::admission::engine::BreakerSettings;
    use holdfast_client::admission::engine::link::ledger_breaker::LedgerBreaker;
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    use super::*;
    use crate::identity::CredentialLookup;

    #[tokio::test]
    async fn an_old_answer_counts_if_the_ledger_is_silent() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = Client::builder([silent.local_addr().unwrap().to_string()]).connect_lazy().unwrap();
        let bounds = BreakerSettings { deadline_ms: 600_000, ..BreakerSettings::default() };
        let breaker = LedgerBreaker::new(&bounds, Arc::default());
        let credentials = Arc::new(Credentials::new(&client, breaker, false, None));
        let identify_after = async |lookup, until| {
            let old = CachedCaller { until: std::time::Instant::now(), doubted: 0, lookup };
            credentials.callers.insert(Sha256::digest("hf_edge").into(), old);
            let headers = HeaderMap::from_iter([(AUTHORIZATION, "Bearer hf_edge".parse().unwrap())]);
            let caller = credentials.caller_until(&headers, None, Instant::now(), until);
            timeout(Duration::from_secs(30), caller).await.unwrap()
        };

        let edge = Arc::new(Caller::Gateway("edge".parse().unwrap()));
        let late = Instant::now() + Duration::from_mins(10);
        assert_eq!(
            identify_after(CredentialLookup::Caller(Arc::clone(&edge), None), late).await.unwrap(),
            edge
        );
        assert!(identify_after(CredentialLookup::Expired, late).await.unwrap_err().is_credential_expired());

        // Without such an answer, the ledger gets all of the time.
        let soon = Instant::now() + Duration::from_millis(100);
        assert_eq!(
            identify_after(CredentialLookup::Nobody, soon).await.unwrap_err().code(),
            "limiter_unavailable"
        );
        assert!(Instant::now() >= soon);
    }
}
