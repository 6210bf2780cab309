//! The certificates of a development cluster with TLS.

use std::path::PathBuf;

use holdfast_tls::authority::{Authority, Validity};
use holdfast_tls::{Role, ServerSettings, Settings, TlsError};

use super::layout::NodeLayout;
use crate::failure::{Failure, Outcome};

/// How long the certificates are valid. Each start renews them.
const DAYS: u32 = 365;
/// The name of the gateway, and of the person who tries the cluster.
const NAME: &str = "dev";

/// The directory with all certificates.
#[derive(Clone, Debug)]
pub struct Identities {
    directory: PathBuf,
}

impl Identities {
    /// Makes or renews the certificates of all parts.
    pub fn make(directory: PathBuf, cluster: &str, nodes: &[NodeLayout]) -> Outcome<Identities> {
        let failed = |error: TlsError| Failure::failed(format!("cannot make the certificates: {error}"));
        let valid = Validity::days(DAYS);
        let (authority, _) = Authority::make(&directory, cluster, valid).map_err(failed)?;
        let addresses = ["127.0.0.1".to_owned(), "localhost".to_owned()];
        for node in nodes {
            authority.sign(Role::Node, &node.id.to_string(), &addresses, valid).map_err(failed)?;
        }
        authority.sign(Role::Gateway, NAME, &addresses, valid).map_err(failed)?;
        authority.sign(Role::Admin, NAME, &[], valid).map_err(failed)?;
        Ok(Identities { directory })
    }

    /// The files of a node.
    pub fn node(&self, id: u64) -> ServerSettings {
        self.server(&format!("node-{id}"))
    }

    /// The files of the gateway.
    pub fn gateway(&self) -> ServerSettings {
        self.server(&format!("gateway-{NAME}"))
    }

    /// The files of the person who tries the cluster.
    pub fn admin(&self) -> Settings {
        self.files(&format!("admin-{NAME}"))
    }

    fn server(&self, name: &str) -> ServerSettings {
        ServerSettings { crl: self.directory.join("ca.crl"), ..self.files(name).into() }
    }

    fn files(&self, name: &str) -> Settings {
        let file = |name: String| self.directory.join(name);
        Settings {
            ca: file("ca.pem".to_owned()),
            cert: file(format!("{name}.pem")),
            key: file(format!("{name}.key")),
            ..Settings::default()
        }
    }
}
