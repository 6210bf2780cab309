//! Errors of handshakes and connections, in words that say what to do.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// The root cause of an error, such as a refused certificate. The libraries that wrap the cause only say that a connection has
/// failed.
pub fn first_cause(error: &dyn std::error::Error) -> Option<String> {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.last().map(|cause| cause.to_string())
}

/// An error of a handshake without the library's own words.
pub(crate) fn readable(error: io::Error) -> io::Error {
    let text = match of_library(&error) {
        None => return error,
        Some(Error::General(why)) => why.clone(),
        Some(Error::InvalidMessage(_)) => "the other end speaks no TLS".to_owned(),
        Some(Error::NoCertificatesPresented) => "it has no certificate".to_owned(),
        Some(Error::AlertReceived(AlertDescription::CertificateRevoked)) => {
            "the other end refused this program's certificate: it is revoked".to_owned()
        }
        Some(Error::AlertReceived(alert)) => {
            format!("the other end refused this program's certificate: {alert:?}")
        }
        Some(Error::InvalidCertificate(why)) => match why {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                "the certificate has ended; renew it".to_owned()
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                "the certificate is not valid yet; check the clocks".to_owned()
            }
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "another authority has signed the certificate".to_owned()
            }
            CertificateError::Revoked => "the certificate is revoked".to_owned(),
            other => other.to_string(),
        },
        Some(other) => other.to_string(),
    };
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// Whether the other end answered a handshake like a server without TLS: with other bytes, or by hanging up.
pub(crate) fn is_without_tls(error: &io::Error) -> bool {
    match of_library(error) {
        Some(error) => matches!(error, Error::InvalidMessage(_)),
        None => matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset),
    }
}

fn of_library(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref::<Error>()
}
