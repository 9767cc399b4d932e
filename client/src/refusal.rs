//! Why a server's certificate was refused.

use std::error::Error as StdError;
use std::{fmt, io};

use model::{Precision, Zone, format_timestamp};
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::{CertificateError, Error as TlsError};

pub(crate) const CA_HINT: &str =
    "name a PEM file with the issuer's certificate: --tls-ca FILE, or tls_ca_file or with_tls_ca in the SDK";

/// What is wrong with a server's certificate. Not part of the SDK's stable interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// It, or an intermediate, was valid until this time.
    Expired(UnixTime),
    /// It, or an intermediate, is valid from this time on.
    NotYetValid(UnixTime),
    /// It is its own issuer, and is not trusted.
    SelfSigned,
    /// No trusted CA has issued it.
    UnknownIssuer,
    /// It is for other names, which the text lists.
    WrongName(String),
    /// Any other fault, in the words of rustls.
    Other(String),
}

impl Refusal {
    /// `None` unless a refused certificate is among the causes of `error`.
    #[must_use]
    pub fn of(error: &(dyn StdError + 'static)) -> Option<Self> {
        let causes = std::iter::successors(Some(error), |&cause| cause.source());
        // The source of an I/O error skips the error that it wraps.
        let mut wrapped = causes.filter_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref());
        let tls = wrapped.find_map(|cause| cause.downcast_ref::<TlsError>())?;
        let TlsError::InvalidCertificate(fault) = tls else { return None };
        Some(match fault {
            _ if is_ca_certificate(tls) => Self::SelfSigned,
            CertificateError::ExpiredContext { not_after, .. } => Self::Expired(*not_after),
            CertificateError::NotValidYetContext { not_before, .. } => Self::NotYetValid(*not_before),
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Self::UnknownIssuer,
            CertificateError::NotValidForNameContext { .. } => Self::WrongName(fault.to_string()),
            _ => Self::Other(tls.to_string()),
        })
    }

    pub(crate) const fn hint(&self) -> &'static str {
        match self {
            Self::SelfSigned | Self::UnknownIssuer => CA_HINT,
            Self::WrongName(_) => "connect by a name in the certificate's subjectAltName, or add this one",
            Self::Expired(_) | Self::NotYetValid(_) | Self::Other(_) => {
                "check this machine's clock, or replace the server's certificate"
            }
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let date = |time: &UnixTime| {
            format_timestamp(time.as_secs().cast_signed().saturating_mul(1_000), Precision::Ms, Zone::UTC)
        };
        match self {
            Self::Expired(time) => write!(f, "the server's certificate expired at {}", date(time)),
            Self::NotYetValid(time) => {
                write!(f, "the server's certificate is not valid before {}", date(time))
            }
            Self::SelfSigned => f.write_str("the server's certificate is self-signed"),
            Self::UnknownIssuer => f.write_str("the server's certificate is from an unknown CA"),
            Self::WrongName(text) | Self::Other(text) => f.write_str(text),
        }
    }
}

/// Whether the server's own certificate is marked as a CA. webpki has checked its validity period by then.
pub(crate) fn is_ca_certificate(error: &TlsError) -> bool {
    let TlsError::InvalidCertificate(CertificateError::Other(other)) = error else { return false };
    matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn described(error: TlsError) -> Option<String> {
        let failed = tonic::ConnectError(Box::new(io::Error::new(io::ErrorKind::InvalidData, error)));
        Refusal::of(&failed).map(|refusal| refusal.to_string())
    }

    #[test]
    fn a_refusal_is_found_among_the_causes_and_has_its_date() {
        let [time, limit] = [0, 946_684_800].map(|s| UnixTime::since_unix_epoch(Duration::from_secs(s)));
        for (fault, end) in [
            (
                CertificateError::ExpiredContext { time, not_after: limit },
                "expired at 2000-01-01T00:00:00.000Z",
            ),
            (
                CertificateError::NotValidYetContext { time, not_before: limit },
                "is not valid before 2000-01-01T00:00:00.000Z",
            ),
            (CertificateError::BadSignature, "is from an unknown CA"),
        ] {
            assert_eq!(described(fault.into()), Some(format!("the server's certificate {end}")));
        }
        assert_eq!(described(TlsError::DecryptError), None);
    }
}
