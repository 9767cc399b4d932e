//! Reads PEM files, for the SDK and the server. Errors never quote the content, which may be a key.

use std::io::{Error, Read as _, Result};
use std::path::Path;

use tokio_rustls::rustls::pki_types::pem::{self, PemObject as _};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

const FILE_BYTES_MAX: usize = 4 << 20;

/// The file as UTF-8, without what editors, copying and concatenation add.
pub fn read(path: &Path) -> Result<String> {
    let mut bytes = Vec::new();
    std::fs::File::open(path)?.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(Error::other(format!("the file is longer than {FILE_BYTES_MAX} bytes")));
    }
    Ok(normalize(&bytes))
}

fn normalize(bytes: &[u8]) -> String {
    // `decode` follows a byte order mark, also to UTF-16. rustls silently skips a section that starts within a line.
    let text =
        encoding_rs::UTF_8.decode(bytes).0.replace('\u{a0}', " ").replace("-----BEGIN ", "\n-----BEGIN ");
    text.split(['\r', '\n']).flat_map(|line| [line.trim(), "\n"]).collect()
}

/// All certificates in `text`; at least one.
pub fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>> {
    match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<std::result::Result<Vec<_>, _>>() {
        Ok(found) if found.is_empty() => Err(Error::other("no PEM certificate found")),
        parsed => parsed.map_err(malformed),
    }
}

/// The first private key in `text`.
pub fn private_key(text: &str) -> Result<PrivateKeyDer<'static>> {
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| match error {
        _ if text.contains("ENCRYPTED") => Error::other("the key is encrypted"),
        pem::Error::NoItemsFound => Error::other("no PEM private key found"),
        error => malformed(error),
    })
}

fn malformed(error: pem::Error) -> Error {
    Error::other(match error {
        pem::Error::MissingSectionEnd { .. } => "an END line is missing",
        pem::Error::IllegalSectionStart { .. } => "a BEGIN line is malformed",
        _ => "a section is not valid base64",
    })
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    const SECTION: &str = "-----BEGIN CERTIFICATE-----\nAQID\nBAUG\n-----END CERTIFICATE-----\n";

    #[test]
    fn edited_and_concatenated_files_keep_every_certificate() {
        let two = SECTION.repeat(2);
        for bytes in [
            SECTION.trim().repeat(2).into_bytes(),
            format!("\u{feff}{SECTION}").repeat(2).into_bytes(),
            two.replace('\n', "\t\r\n  ").into_bytes(),
            format!("\u{feff}{two}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ] {
            assert_eq!(
                certificates(&normalize(&bytes)).unwrap(),
                vec![CertificateDer::from(vec![1, 2, 3, 4, 5, 6]); 2]
            );
        }
    }

    #[test]
    fn fuzz_errors_never_quote_the_key() {
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..std::env::var("FUZZ_CASES").map_or(2_000, |cases| cases.parse().unwrap()) {
            let mut bytes = SECTION.replace("CERTIFICATE", "PRIVATE KEY").into_bytes();
            for _ in 0..rng.random_range(1..4) {
                let at = rng.random_range(0..bytes.len());
                bytes[at] = rng.random();
            }
            let text = normalize(&bytes);
            let errors = format!("{:?} {:?}", private_key(&text).err(), certificates(&text).err());
            assert!(!errors.contains("AQID") && !errors.contains("65, 81"), "{errors}");
        }
    }
}
