//! Metadata of every call, by which programs tell members who they are and which rules version they support.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// The newest rules version that the calling program supports. Programs of the first release do not send it.
pub const RULES_METADATA: &str = "holdfast-rules";

/// The name of the gateway that calls. Other programs do not send it.
pub const GATEWAY_METADATA: &str = "holdfast-gateway";

/// The [`GatewayPort`] of the gateway that calls. Gateways of earlier releases do not send it.
pub const GATEWAY_PORT_METADATA: &str = "holdfast-gateway-port";

/// What a gateway says about its HTTP port. As text: `https:8080`, or `http:8080:exposed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GatewayPort {
    /// The port's number.
    pub number: u16,
    /// Whether the port has TLS.
    pub has_tls: bool,
    /// Whether the gateway's access is open, and it listens on another address than loopback.
    pub is_exposed: bool,
}

impl GatewayPort {
    /// Reads the text. Skips words at its end that a later release may add.
    pub fn read(text: &str) -> Option<GatewayPort> {
        let mut words = text.split(':');
        let has_tls = words.next()? == "https";
        let number = words.next()?.parse().ok()?;
        Some(GatewayPort { number, has_tls, is_exposed: words.any(|word| word == "exposed") })
    }

    /// The URL of this port on a machine. A gateway cannot name the machine, so it cannot send operators to another one.
    pub fn url(self, machine: IpAddr) -> String {
        format!("{}://{}", self.scheme(), SocketAddr::new(machine.to_canonical(), self.number))
    }

    fn scheme(self) -> &'static str {
        if self.has_tls { "https" } else { "http" }
    }
}

impl fmt::Display for GatewayPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}{}", self.scheme(), self.number, if self.is_exposed { ":exposed" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_port_is_read_as_it_was_written() {
        for number in 0..=u16::MAX {
            let port = GatewayPort { number, has_tls: number & 1 == 0, is_exposed: number & 2 == 0 };
            assert_eq!(GatewayPort::read(&port.to_string()), Some(port));
        }
        for wrong in ["", "http", "http:", "http:65536", "http://a.internal:80"] {
            assert_eq!(GatewayPort::read(wrong), None, "{wrong}");
        }
    }
}
