//! `holdfast cert`: a small certificate authority for clusters whose operators have none.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use holdfast_ledger::ids::{ActorName, TenantId};
use holdfast_tls::authority::{Authority, Issued, Revoked, Validity};
use holdfast_tls::{Role, TlsError};
use serde_json::json;

use crate::failure::{Failure, Outcome};
use crate::settings::Settings;

/// Ten years: everybody needs a new copy of the authority's certificate when it ends.
const AUTHORITY_DAYS: u32 = 3_650;
/// One year for servers. They get a warning before their certificate expires.
const SERVER_DAYS: u32 = 365;
/// A shorter time for people, because a person may lose a machine.
const PERSON_DAYS: u32 = 90;

/// Commands for certificates.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Make the CA of a cluster, or renew its certificate
    Authority {
        /// The cluster: `cluster_id` of its nodes
        #[arg(long)]
        cluster: String,
        #[command(flatten)]
        files: CertFiles,
    },
    /// Make or renew the certificate of a node
    Node {
        /// The node: its `node_id`
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
        #[command(flatten)]
        addresses: Addresses,
        #[command(flatten)]
        files: CertFiles,
    },
    /// Make or renew the certificate of a gateway
    Gateway {
        /// The gateway: its `name`
        name: String,
        #[command(flatten)]
        addresses: Addresses,
        #[command(flatten)]
        files: CertFiles,
    },
    /// Make or renew the certificate of a person or a program
    Person {
        /// Its name; with the role caller, the name of its tenant
        name: String,
        /// What the holder may do: caller, observer, operator or admin
        #[arg(long, value_parser = parse_role)]
        role: Role,
        #[command(flatten)]
        files: CertFiles,
    },
    /// Revoke certificates before they expire, for example of a lost laptop, with all others of the same keys
    Revoke {
        /// Their files or serial numbers
        #[arg(required = true, value_name = "FILE|SERIAL")]
        certificates: Vec<String>,
        /// The directory of the CA
        #[arg(long, default_value = ".", value_name = "DIR")]
        dir: PathBuf,
    },
}

/// Where a server can be reached.
#[derive(Debug, clap::Args)]
pub struct Addresses {
    /// Names and IP addresses by which others reach it, without ports, separated by commas
    #[arg(long, value_delimiter = ',', required = true, value_name = "HOST", value_parser = parse_host)]
    address: Vec<String>,
}

/// Where the files are, and how long the certificate is valid.
#[derive(Debug, clap::Args)]
pub struct CertFiles {
    /// The directory of the CA and its certificates
    #[arg(long, default_value = ".", value_name = "DIR")]
    dir: PathBuf,
    /// How many days the certificate is valid [default: 3650 for a CA, 365 for a server, 90 for a person]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: Option<u32>,
}

impl CertFiles {
    fn validity(&self, default: u32) -> Validity {
        Validity::days(self.days.unwrap_or(default))
    }
}

fn parse_role(text: &str) -> Result<Role, String> {
    match text.parse::<Role>()? {
        role @ (Role::Node | Role::Gateway) => Err(format!("use `holdfast cert {role}`")),
        role => Ok(role),
    }
}

fn parse_host(text: &str) -> Result<String, String> {
    let is_host = text.parse::<IpAddr>().is_ok() || (!text.is_empty() && !text.contains([':', '/', ' ']));
    if is_host {
        Ok(text.to_owned())
    } else {
        Err("must be a name or an IP address, without a port".to_owned())
    }
}

/// Makes the certificate.
pub fn run(settings: &Settings, command: Command) -> Outcome {
    match command {
        Command::Authority { cluster, files } => {
            let made = Authority::make(&files.dir, &cluster, files.validity(AUTHORITY_DAYS));
            let (_, issued) = made.map_err(convert_tls_error)?;
            let next = "Whoever connects to the cluster needs a copy of the certificate. Keep the key here: with it, anybody can be \
                        anybody. Nodes and gateways also need ca.crl, the list of revoked certificates. Next: `holdfast cert node NODE-ID --address HOST`.";
            show(settings, &format!("the authority of cluster {cluster}"), &files.dir, &issued, next)
        }
        Command::Node { id, addresses, files } => {
            let next = "Copy both files, ca.pem and ca.crl to the node, and name them in its configuration: tls.cert, tls.key and \
                        tls.ca.";
            sign(settings, Role::Node, &id.to_string(), &addresses.address, &files, SERVER_DAYS, next)
        }
        Command::Gateway { name, addresses, files } => {
            let next = "Copy both files, ca.pem and ca.crl to the gateway, and name them in its configuration: ledger.cert, \
                        ledger.key and ledger.ca; for its callers also tls.cert and tls.key.";
            sign(settings, Role::Gateway, &name, &addresses.address, &files, SERVER_DAYS, next)
        }
        Command::Person { name, role, files } => {
            let next = "Set HOLDFAST_CERT to the certificate and HOLDFAST_CACERT to that of the authority.";
            sign(settings, role, &name, &[], &files, PERSON_DAYS, next)
        }
        Command::Revoke { certificates, dir } => revoke(settings, &certificates, &dir),
    }
}

fn revoke(settings: &Settings, certificates: &[String], directory: &Path) -> Outcome {
    let authority = Authority::open(directory).map_err(convert_tls_error)?;
    let revoked = authority.revoke(certificates).map_err(convert_tls_error)?;
    let list = authority.list();
    let holder = |of: &Revoked| of.holder.as_ref().map(ToString::to_string);
    let rows = revoked.iter().map(|revoked| {
        json!({"holder": holder(revoked), "serial": revoked.serial, "was_revoked": revoked.was_revoked})
    });
    let document = json!({"crl": list, "revoked": rows.collect::<Vec<_>>()});
    settings.output.show(&document, || {
        let mut text = String::new();
        for of in &revoked {
            let when = if of.was_revoked { "revoked before" } else { "revoked" };
            let holder = holder(of).unwrap_or_else(|| "an unknown holder".to_owned());
            text += &format!("{when}: the certificate {} of {holder}\n", of.serial);
        }
        text + &format!(
            "\nCopy {} to every node and gateway, over the earlier one. Within seconds, they refuse these \
             certificates and end their connections. For a new certificate with a new key, repeat the command that made the old one.\n",
            list.display()
        )
    })
}

fn sign(
    settings: &Settings,
    role: Role,
    name: &str,
    addresses: &[String],
    files: &CertFiles,
    days: u32,
    next: &str,
) -> Outcome {
    check_name(role, name)?;
    let authority = Authority::open(&files.dir).map_err(convert_tls_error)?;
    let issued = authority.sign(role, name, addresses, files.validity(days)).map_err(convert_tls_error)?;
    let holder = format!("{role} {name} of cluster {}", authority.cluster());
    show(settings, &holder, &files.dir, &issued, next)
}

/// Refuses a name that nodes would refuse. The ledger records who changes something.
fn check_name(role: Role, name: &str) -> Outcome {
    let checked = match role {
        Role::Caller => name.parse::<TenantId>().map(drop),
        _ => name.parse::<ActorName>().map(drop),
    };
    checked.map_err(|error| Failure::usage(format!("the name {name:?} {error}")))
}

fn show(settings: &Settings, holder: &str, directory: &Path, issued: &Issued, next: &str) -> Outcome {
    let Issued { cert, key, is_new_key } = issued;
    let ca = directory.join("ca.pem");
    let document = json!({"holder": holder, "cert": cert, "key": key, "new_key": is_new_key, "ca": ca});
    settings.output.show(&document, || {
        let of_key = if *is_new_key { "its key, a secret" } else { "its key, the same as before" };
        let cert = cert.display();
        let key = key.display();
        format!("{cert}: the certificate of {holder}\n{key}: {of_key}\n\n{next}\n")
    })
}

fn convert_tls_error(error: TlsError) -> Failure {
    Failure::failed(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_no_port_and_people_are_no_servers() {
        for good in ["node-1.my.internal", "10.0.0.1", "::1", "*.my.internal"] {
            assert_eq!(parse_host(good), Ok(good.to_owned()));
        }
        for bad in ["", "10.0.0.1:7401", "https://a", "a b"] {
            assert!(parse_host(bad).is_err(), "{bad}");
        }
        assert_eq!(parse_role("operator"), Ok(Role::Operator));
        assert!(parse_role("node").is_err_and(|why| why.contains("cert node")));
        assert!(parse_role("king").is_err());
    }
}
