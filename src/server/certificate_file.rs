//! A PEM file with certificates, and the dates between which all of them are valid.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use client::pem;
use model::{Code, Error, Precision, Result, Zone, format_timestamp};
use tokio_rustls::rustls::pki_types::CertificateDer;

const DAY_SECONDS: u64 = 86_400;
const WARNING_DAYS: u64 = 30;

/// A file, and the setting that names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CertificateFile {
    pub setting: &'static str,
    pub path: PathBuf,
    /// What it must contain.
    content: &'static str,
}

/// When all certificates of a file are valid, in seconds since 1970.
#[derive(Debug)]
pub(super) struct Validity {
    file: CertificateFile,
    not_before: u64,
    not_after: u64,
}

#[derive(Debug, PartialEq, Eq)]
enum Problem {
    NotYetValid,
    Expired,
    Expires { days_left: u64 },
}

impl CertificateFile {
    pub fn own(path: &Path) -> Self {
        Self {
            setting: "tls_cert",
            path: path.to_owned(),
            content: "that starts with the server's certificate",
        }
    }

    pub fn peer_ca(path: &Path) -> Self {
        Self {
            setting: "tls_peer_ca",
            path: path.to_owned(),
            content: "with the issuers of the nodes' certificates",
        }
    }

    pub fn device_ca(path: &Path) -> Self {
        let content = "with the issuers of the devices' certificates";
        Self { setting: "executor.mqtt.tls_client_ca", path: path.to_owned(), content }
    }

    /// Returns the certificates, and adds their dates to `validities` unless those have this file already.
    pub fn read(&self, validities: &mut Vec<Validity>) -> Result<Vec<CertificateDer<'static>>> {
        let parsed = pem::read(&self.path).and_then(|text| pem::certificates(&text));
        let certificates = parsed.map_err(|cause| self.invalid(&cause))?;
        // Whether a certificate without readable dates is usable is for rustls to say.
        let periods = certificates.iter().filter_map(|der| executor::certificate_validity(der));
        let common = periods.map(RangeInclusive::into_inner).reduce(|a, b| (a.0.max(b.0), a.1.min(b.1)));
        if let Some((not_before, not_after)) = common
            && validities.iter().all(|known| known.file != *self)
        {
            validities.push(Validity { file: self.clone(), not_before, not_after });
        }
        Ok(certificates)
    }

    pub fn invalid(&self, cause: &dyn Display) -> Error {
        Error::with(Code::InvalidConfig, format!("{}={} cause={cause}", self.setting, self.path.display()))
            .hint(format!("name a PEM file {}", self.content))
    }
}

impl Validity {
    pub fn export(&self) {
        let (setting, path) = (self.file.setting, self.file.path.display().to_string());
        metrics::gauge!("tidemark_certificate_expiry_timestamp_seconds", "setting" => setting, "path" => path)
            .set(self.not_after as f64);
    }

    /// Logs nothing while more than [`WARNING_DAYS`] are left.
    pub fn log(&self, now: u64) {
        let (setting, path) = (self.file.setting, self.file.path.display());
        let (not_before, not_after) = (date(self.not_before), date(self.not_after));
        let hint = "renew the certificate, or remove it if it is no longer needed, and send SIGHUP";
        match self.problem(now) {
            Some(Problem::Expired) => {
                tracing::error!(setting, %path, %not_after, hint, "a certificate has expired");
            }
            Some(Problem::NotYetValid) => {
                let hint = "check this machine's clock, or replace the certificate and send SIGHUP";
                tracing::error!(setting, %path, %not_before, hint, "a certificate is not valid yet");
            }
            Some(Problem::Expires { days_left }) => {
                tracing::warn!(setting, %path, %not_after, days_left, hint, "a certificate expires soon");
            }
            None => {}
        }
    }

    /// Why callers refuse this certificate, if it is the server's own and is not valid at `now`.
    pub fn refusal(&self, now: u64) -> Option<Error> {
        let cause = match self.problem(now).filter(|_| self.file == CertificateFile::own(&self.file.path))? {
            Problem::Expired => format!("expired at {}", date(self.not_after)),
            Problem::NotYetValid => format!("is not valid before {}", date(self.not_before)),
            Problem::Expires { .. } => return None,
        };
        let text = format!("its certificate {cause}, so new connections to it fail");
        Some(
            Error::text(Code::Unreachable, text).hint("check the clock, or replace tls_cert and send SIGHUP"),
        )
    }

    fn problem(&self, now: u64) -> Option<Problem> {
        match self.not_after.checked_sub(now) {
            None => Some(Problem::Expired),
            Some(_) if now < self.not_before => Some(Problem::NotYetValid),
            Some(left) if left <= WARNING_DAYS * DAY_SECONDS => {
                Some(Problem::Expires { days_left: left / DAY_SECONDS })
            }
            Some(_) => None,
        }
    }
}

fn date(seconds: u64) -> String {
    format_timestamp(seconds.cast_signed().saturating_mul(1_000), Precision::Ms, Zone::UTC)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    use super::*;

    const YEAR_2000: u64 = 946_684_800;
    const YEAR_2060: u64 = 2_840_140_800;

    #[test]
    fn a_chain_is_valid_while_all_its_certificates_are_and_warns_30_days_ahead() {
        let certificate = |(first_year, last_year)| {
            let mut params = CertificateParams::default();
            params.not_before = date_time_ymd(first_year, 1, 1);
            params.not_after = date_time_ymd(last_year, 1, 1);
            params.self_signed(&KeyPair::generate().unwrap()).unwrap().pem()
        };
        let saved = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&saved, [(2000, 2070), (1990, 2060), (1980, 2080)].map(certificate).concat()).unwrap();
        let mut validities = Vec::new();
        for _ in 0..2 {
            assert_eq!(CertificateFile::own(saved.path()).read(&mut validities).unwrap().len(), 3);
        }
        let [validity] = &validities[..] else { panic!("{validities:?}") };
        for (now, expected) in [
            (YEAR_2000 - 1, Some(Problem::NotYetValid)),
            (YEAR_2000, None),
            (YEAR_2060 - 30 * DAY_SECONDS - 1, None),
            (YEAR_2060 - 30 * DAY_SECONDS, Some(Problem::Expires { days_left: 30 })),
            (YEAR_2060, Some(Problem::Expires { days_left: 0 })),
            (YEAR_2060 + 1, Some(Problem::Expired)),
        ] {
            assert_eq!(validity.problem(now), expected, "{now}");
            assert_eq!(validity.refusal(now).is_none(), (YEAR_2000..=YEAR_2060).contains(&now), "{now}");
            let issuer = Validity { file: CertificateFile::peer_ca(saved.path()), ..*validity };
            assert!(issuer.refusal(now).is_none(), "{now}");
        }
    }
}
