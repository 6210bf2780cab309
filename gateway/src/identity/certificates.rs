//! Loads the TLS certificates that the gateway presents to its callers and to the ledger.

use holdfast_tls::{Certificates, ServerSettings};

use crate::config::{ConfigProblem, GatewayConfig};

/// The certificates that the gateway presents in TLS handshakes.
#[derive(Clone)]
pub(crate) struct OwnCertificates {
    /// For callers and Envoy. `None`: their ports have no TLS.
    pub(crate) callers: Option<Certificates>,
    /// For calls to the ledger. `None`: they have no TLS.
    pub(crate) ledger: Option<Certificates>,
}

impl OwnCertificates {
    pub(crate) fn open(config: &GatewayConfig) -> Result<Self, ConfigProblem> {
        let read = |key: &str, settings: &ServerSettings| {
            if settings.is_empty() {
                Ok(None)
            } else {
                Certificates::open(settings, None)
                    .map(Some)
                    .map_err(|error| ConfigProblem::new(key, error.to_string()))
            }
        };
        Ok(OwnCertificates {
            callers: read("tls", &config.tls)?,
            ledger: read("ledger", &config.ledger.tls())?,
        })
    }

    /// The cluster that these certificates name, if any of them does.
    pub(crate) fn cluster(&self) -> Option<String> {
        let all = [&self.callers, &self.ledger].into_iter().flatten();
        all.filter_map(Certificates::holder).map(|holder| holder.cluster).next()
    }
}

impl GatewayConfig {
    /// Why a gateway could not start with its certificates, or why nodes with the same authorities would refuse it.
    pub fn find_certificate_problem(&self) -> Option<ConfigProblem> {
        match OwnCertificates::open(self) {
            Ok(own) => own.ledger?.has_unknown_issuer().then(|| {
                let problem = "no authority in ledger.ca has signed it; make it with the nodes' authority, or, if the nodes \
                               trust a second one, add that to ledger.ca";
                ConfigProblem::new("ledger.cert", problem.to_owned())
            }),
            Err(problem) => Some(problem),
        }
    }
}
