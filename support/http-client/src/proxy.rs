//! The proxy for a server, as the environment names it.

use std::net::IpAddr;

use hyper::Uri;
use hyper::header::HeaderValue;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

/// A proxy. Its `Debug` and `Display` have neither user nor password.
#[derive(Clone, Debug)]
pub struct Proxy(Intercept);

impl Proxy {
    /// The proxy for a server by `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`. Names in lower case come first. A server on loopback
    /// has none.
    ///
    /// # Errors
    /// The variable for this server has no usable URL. The message does not contain its value.
    pub fn of(server: &Uri) -> Result<Option<Proxy>, String> {
        Proxy::from_environment(server, |name| std::env::var(name).ok())
    }

    fn from_environment(
        server: &Uri,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Proxy>, String> {
        let read = |name: &str| {
            let value = |name: String| Some((environment(&name)?.trim().to_owned(), name));
            [name.to_lowercase(), name.to_owned()]
                .into_iter()
                .filter_map(value)
                .find(|(value, _)| !value.is_empty())
        };
        let Some((url, name)) = read(if is_https(server) { "HTTPS_PROXY" } else { "HTTP_PROXY" }) else {
            return Ok(None);
        };
        if is_loopback(server) || is_exempt(server, &read("NO_PROXY").unwrap_or_default().0) {
            return Ok(None);
        }
        // The URL must have exactly one `@` if it has credentials, and none otherwise. If not, a part of a password
        // could be taken for the host, and be shown.
        let is_unambiguous =
            |proxy: &Intercept| url.matches('@').count() == usize::from(proxy.basic_auth().is_some());
        let is_http = |proxy: &Intercept| matches!(proxy.uri().scheme_str(), Some("http" | "https"));
        match Matcher::builder().all(&url).build_lossy().intercept(server) {
            Some(proxy) if is_unambiguous(&proxy) && is_http(&proxy) => Ok(Some(Proxy(proxy))),
            _ => Err(format!(
                "the environment variable {name} must be a URL such as http://USER:PASSWORD@proxy.my.internal:3128, with user and \
                 password percent-encoded; correct it, or add the server to NO_PROXY"
            )),
        }
    }

    pub(crate) fn uri(&self) -> &Uri {
        self.0.uri()
    }

    /// The value of `Proxy-Authorization`.
    pub(crate) fn authorization(&self) -> Option<&HeaderValue> {
        self.0.basic_auth()
    }
}

impl std::fmt::Display for Proxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.uri().authority().map_or("", |authority| authority.as_str()))
    }
}

pub(crate) fn is_https(server: &Uri) -> bool {
    server.scheme_str() == Some("https")
}

fn is_loopback(server: &Uri) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']).to_ascii_lowercase();
    match host.parse::<IpAddr>() {
        Ok(address) => address.to_canonical().is_loopback() || address.is_unspecified(),
        Err(_) => host == "localhost" || host.ends_with(".localhost"),
    }
}

/// Whether the list of `NO_PROXY` has the server. hyper-util knows neither `*.my.internal` nor ports, and takes `*` only for names.
fn is_exempt(server: &Uri, list: &str) -> bool {
    let port = format!(":{}", server.port_u16().unwrap_or(if is_https(server) { 443 } else { 80 }));
    let mut hosts = Vec::new();
    for entry in list.split([',', ' ']) {
        if entry == "*" {
            return true;
        }
        let host = if entry.parse::<IpAddr>().is_ok() { entry } else { entry.trim_suffix(&port) };
        hosts.push(host.trim_start_matches('*').trim_matches(['[', ']']));
    }
    // Ask a matcher with a placeholder proxy. If it does not use that proxy, the list has the server.
    Matcher::builder().all("http://proxy").no(hosts.join(",")).build_lossy().intercept(server).is_none()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn proxy(server: &str, variables: &[(&str, &str)]) -> Result<Option<String>, String> {
        let read =
            |name: &str| variables.iter().find(|(it, _)| *it == name).map(|(_, value)| (*value).to_owned());
        Ok(Proxy::from_environment(&server.parse().unwrap(), read)?.map(|proxy| proxy.to_string()))
    }

    #[test]
    fn the_scheme_chooses_the_variable() {
        let all = [
            ("HTTPS_PROXY", "upper:1"),
            ("https_proxy", "http://u:p@lower:2"),
            ("http_proxy", ""),
            ("HTTP_PROXY", "plain:3"),
        ];
        assert_eq!(proxy("https://a.internal", &all), Ok(Some("lower:2".into())));
        assert_eq!(proxy("http://a.internal", &all), Ok(Some("plain:3".into())));
        assert_eq!(proxy("http://a.internal", &all[..2]), Ok(None));
        for own in ["localhost:1", "a.LOCALHOST", "127.0.0.2", "[::1]:2", "[::ffff:127.0.0.1]", "0.0.0.0"] {
            assert_eq!(proxy(&format!("https://{own}"), &all), Ok(None), "{own}");
        }
    }

    #[test]
    fn no_proxy_has_names_domains_networks_and_ports() {
        let is_direct = |host: &str, list| {
            proxy(&format!("https://{host}"), &[("HTTPS_PROXY", "p:1"), ("no_proxy", list)]) == Ok(None)
        };
        for list in
            ["*", "x, a.my.internal", ".my.internal", "*.my.internal", "MY.internal", "a.my.internal:443"]
        {
            assert!(is_direct("a.my.internal", list), "{list}");
        }
        for list in ["", ",", "y.internal", "a.my.internal:8443", "10.0.0.0/8"] {
            assert!(!is_direct("a.my.internal", list), "{list}");
        }
        assert!(
            is_direct("10.1.2.3", "10.0.0.0/8")
                && is_direct("10.1.2.3", "*")
                && !is_direct("11.1.2.3", "10.0.0.0/8")
        );
        assert!(is_direct("[fd00::443]", "fd00::443") && is_direct("[fd00::1]:8", "[fd00::1]:8"));
    }

    #[test]
    fn no_part_of_a_password_is_shown() {
        for scheme in ["", "http://", "socks5://", "ftp://"] {
            for odd in (' '..='~').chain(['é']) {
                let url = format!("{scheme}user:secret{odd}secret@proxy:1");
                let found = Proxy::from_environment(&"https://a.internal".parse().unwrap(), |name| {
                    (name == "HTTPS_PROXY").then(|| url.clone())
                });
                let shown = format!("{found:?}");
                assert!(!shown.contains("secret") && !shown.contains("user:"), "{url}: {shown}");
            }
        }
        assert!(
            proxy("https://a.internal", &[("HTTPS_PROXY", "socks5://p:1")])
                .unwrap_err()
                .contains("HTTPS_PROXY")
        );
    }
}
