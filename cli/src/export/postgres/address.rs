//! Parses the URL of a PostgreSQL database, with the same TLS settings as libpq. Error messages never contain the URL
//! or its password.

use std::fmt;
use std::path::{Path, PathBuf};

use holdfast_tls::foreign::{Check, Handshaker};
use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode};

use crate::failure::{Failure, Outcome};

/// URL parameters that are parsed here because the driver does not fully support them, each with its environment
/// variable.
const TLS_PARAMETERS: [(&str, &str); 4] = [
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
];

/// Where distributions keep the CAs that they trust.
const SYSTEM_ROOTS: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// How to reach a database.
pub struct Address {
    pub(super) config: Config,
    check: Check,
    /// The files of this program's certificate and key.
    identity: Option<(PathBuf, PathBuf)>,
}

impl Address {
    /// Parses a URL. `variable` looks up environment variables, which supply the settings that the URL omits.
    pub fn read(url: &str, variable: impl Fn(&str) -> Option<String>) -> Outcome<Address> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let (mut config, mut tls_values) = parse_url(url).map_err(|problem| {
            Failure::usage(format!("the URL of the database {problem}"))
                .advise("Write postgres://USER@HOST:PORT/DATABASE?sslmode=verify-full, and put the password into PGPASSWORD.")
        })?;
        for (value, (_, name)) in tls_values.iter_mut().zip(TLS_PARAMETERS) {
            *value = value.take().filter(|value| !value.is_empty()).or_else(|| variable(name));
        }
        let [mode, roots, certificate, key] = tls_values;
        if let (None, Some(password)) = (config.get_password(), variable("PGPASSWORD")) {
            config.password(password);
        }
        if config.get_application_name().is_none() {
            config.application_name("holdfast usage export");
        }
        let (mode, check) = choose_tls_mode(mode.as_deref(), roots, &variable).map_err(Failure::usage)?;
        let is_local = config.get_hostaddrs().is_empty()
            && config.get_hosts().iter().all(|host| matches!(host, Host::Unix(_)));
        config.ssl_mode(if is_local { SslMode::Disable } else { mode });
        let identity = match (certificate, key) {
            (Some(certificate), Some(key)) => Some((certificate.into(), key.into())),
            (None, None) => None,
            _ => return Err(Failure::usage("sslcert and sslkey must be given together")),
        };
        Ok(Address { config, check, identity })
    }

    /// Reads the files of certificates, which may have been renewed since the last connection.
    pub(super) fn handshaker(&self) -> Outcome<Handshaker> {
        let identity =
            self.identity.as_ref().map(|(certificate, key)| (certificate.as_path(), key.as_path()));
        Handshaker::new(&self.check, identity, "postgresql")
            .map_err(|error| Failure::usage(error.to_string()))
    }
}

/// The first host, its port and the database.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.config.get_hosts().first() {
            Some(Host::Tcp(host)) => f.write_str(host)?,
            Some(Host::Unix(folder)) => folder.display().fmt(f)?,
            None => {}
        }
        write!(f, ":{}", self.config.get_ports().first().unwrap_or(&5432))?;
        self.config.get_dbname().map_or(Ok(()), |name| write!(f, "/{name}"))
    }
}

/// What the driver reads of a URL, and the values of [`TLS_PARAMETERS`].
fn parse_url(url: &str) -> Result<(Config, [Option<String>; 4]), String> {
    let rest = ["postgres://", "postgresql://"].into_iter().find_map(|scheme| url.strip_prefix(scheme));
    let rest = rest.ok_or("does not begin with postgres://")?;
    // The driver would take a part of the password for a host or a user, which messages show.
    if rest.rsplit_once('@').is_some_and(|(before, _)| before.contains(['@', '/', '?'])) {
        return Err("has @, / or ? in a name or a password: write them as %40, %2F and %3F".to_owned());
    }
    let (base_url, query) = url.split_once('?').unwrap_or((url, ""));
    let mut tls_values = [const { None }; 4];
    let mut driver_parameters = Vec::new();
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        // libpq takes this spelling of JDBC too.
        let parameter = if parameter == "ssl=true" { "sslmode=require" } else { parameter };
        let (key, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        match TLS_PARAMETERS.iter().position(|(name, _)| *name == key) {
            Some(at) => tls_values[at] = Some(percent_decode_str(value).decode_utf8_lossy().into_owned()),
            None => driver_parameters.push(parameter),
        }
    }
    let config: Config = format!("{base_url}?{}", driver_parameters.join("&")).parse().map_err(|error| {
        // After a password with `&`, an unknown parameter is a part of it.
        let cause = if query.contains("password=") { None } else { std::error::Error::source(&error) };
        cause.map_or_else(|| "cannot be read".to_owned(), |cause| format!("cannot be read: {cause}"))
    })?;
    if config.get_hosts().is_empty() {
        return Err("names no host".to_owned());
    }
    Ok((config, tls_values))
}

/// Whether TLS is needed, and what is checked. As in libpq, a CA file is used in every mode if there is one.
fn choose_tls_mode(
    mode: Option<&str>,
    roots: Option<String>,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<(SslMode, Check), String> {
    let is_system = roots.as_deref() == Some("system");
    let mode = mode.unwrap_or(if is_system { "verify-full" } else { "prefer" });
    let roots = match roots {
        // Public CAs sign for everybody, so only the host name identifies the server.
        Some(_) if is_system && mode != "verify-full" => {
            return Err("sslrootcert=system needs sslmode=verify-full".to_owned());
        }
        Some(_) if is_system => (variable("SSL_CERT_FILE").map(PathBuf::from))
            .or_else(|| SYSTEM_ROOTS.into_iter().map(PathBuf::from).find(|file| file.exists())),
        Some(file) => Some(file.into()),
        None => variable("HOME")
            .map(|home| Path::new(&home).join(".postgresql/root.crt"))
            .filter(|file| file.exists()),
    };
    match (mode, roots) {
        ("disable", _) => Ok((SslMode::Disable, Check::Nothing)),
        ("allow" | "prefer", roots) => Ok((SslMode::Prefer, roots.map_or(Check::Nothing, Check::Authority))),
        ("require", None) => Ok((SslMode::Require, Check::Nothing)),
        ("require" | "verify-ca", Some(roots)) => Ok((SslMode::Require, Check::Authority(roots))),
        ("verify-full", Some(roots)) => Ok((SslMode::Require, Check::AuthorityAndHost(roots))),
        ("verify-ca" | "verify-full", None) => Err(format!(
            "sslmode={mode} needs the server's authority: add sslrootcert=FILE or sslrootcert=system"
        )),
        _ => Err("sslmode must be disable, allow, prefer, require, verify-ca or verify-full".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn read(url: &str, variables: &[(&str, &str)]) -> Outcome<Address> {
        Address::read(url, |name| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).into())
        })
    }

    #[test]
    fn modes_of_tls_are_those_of_libpq() {
        let tls_mode = |query: &str, variables: &[(&str, &str)]| {
            let address = read(&format!("postgres://db.internal/usage?{query}"), variables);
            address
                .map(|address| (address.config.get_ssl_mode(), address.check))
                .map_err(|failure| failure.problem)
        };
        let (signed, named) = (Check::Authority("a b.pem".into()), Check::AuthorityAndHost("a b.pem".into()));
        assert_eq!(tls_mode("", &[]), Ok((SslMode::Prefer, Check::Nothing)));
        assert_eq!(tls_mode("sslmode=require", &[]), Ok((SslMode::Require, Check::Nothing)));
        assert_eq!(
            tls_mode("sslmode=require&sslrootcert=a%20b.pem", &[]),
            Ok((SslMode::Require, signed.clone()))
        );
        assert_eq!(
            tls_mode("sslmode=verify-ca", &[("PGSSLROOTCERT", "a b.pem")]),
            Ok((SslMode::Require, signed))
        );
        assert_eq!(
            tls_mode("sslrootcert=a%20b.pem", &[("PGSSLMODE", "verify-full")]),
            Ok((SslMode::Require, named.clone()))
        );
        assert_eq!(
            tls_mode("sslrootcert=system", &[("SSL_CERT_FILE", "a b.pem")]),
            Ok((SslMode::Require, named))
        );
        assert_eq!(
            tls_mode("sslmode=disable", &[("PGSSLMODE", "require")]),
            Ok((SslMode::Disable, Check::Nothing))
        );
        for (query, part) in [
            ("sslmode=verify-full", "add sslrootcert"),
            ("sslmode=require&sslrootcert=system", "needs sslmode=verify-full"),
            ("sslmode=verify", "must be disable"),
            ("sslcert=own.pem", "together"),
            ("sslmod=require", "unknown option `sslmod`"),
        ] {
            assert!(tls_mode(query, &[]).unwrap_err().contains(part), "{query}");
        }
    }

    #[test]
    fn the_password_of_the_url_counts_first() {
        let password =
            |url| read(url, &[("PGPASSWORD", "other")]).unwrap().config.get_password().unwrap().to_vec();
        assert_eq!(password("postgres://ada:a%40b@db.internal"), b"a@b");
        assert_eq!(password("postgres://ada@db.internal"), b"other");
    }

    #[test]
    fn no_part_of_a_password_is_shown() {
        let mut random = rand::rngs::StdRng::seed_from_u64(5432);
        let parts = ["SECRET", "SECRET", "@", "/", "?", "&", "=", ":", "%", "#", ",", "[", "é"];
        for _ in 0..20_000 {
            let password: String =
                (0..random.random_range(1..6)).map(|_| parts[random.random_range(0..parts.len())]).collect();
            for url in [
                format!("postgres://ada:{password}@db.internal/usage"),
                format!("postgres://db.internal/usage?password={password}"),
                format!("postgress://ada:{password}@db.internal"),
            ] {
                let shown = match read(&url, &[]) {
                    Ok(address) => format!("{address} {:?}", address.config.get_user()),
                    Err(failure) => failure.to_string(),
                };
                assert!(!shown.contains("SECRET"), "{url}: {shown}");
            }
        }
    }
}
