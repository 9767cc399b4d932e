//! The TLS settings of a sink: trusted CAs and the client certificate.

mod certificate;
#[cfg(test)]
mod tests;
mod verifier;

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::pem;
use model::fields::Fields;
use model::{Code, Error, Result};
use pkcs8::EncryptedPrivateKeyInfoRef;
use pkcs8::pkcs5::pbes2::{Kdf, Pbkdf2Prf};
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

pub use self::certificate::certificate_validity;
pub(crate) use self::verifier::{Refusal, Verifier};

// A key file states how much work its decryption takes, so that work needs limits.
const PBKDF2_ITERATIONS_MAX: u32 = 1_000_000;
/// The limit of N * r * p, which allows 64 MiB of memory.
const SCRYPT_WORK_MAX: u64 = 1 << 19;

const ENCRYPTED_BEGIN: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----";
const CONVERT_HINT: &str = "convert the key with openssl pkcs8 -topk8 -v2 aes-256-cbc -v2prf hmacWithSHA256";

/// The validated PEM texts of a `credentials` object.
#[derive(Clone)]
pub(crate) struct TlsOptions {
    /// `None` trusts the system's CAs.
    verifier: Option<Arc<Verifier>>,
    identity: Option<Arc<CertifiedKey>>,
}

impl TlsOptions {
    /// Reads `caCert`. With `password_key`, it also reads `cert`, `privateKey` and the key's password from that member.
    pub(super) fn parse(fields: &mut Fields, password_key: Option<&str>) -> Result<Self> {
        let verifier = verifier(fields)?.map(Arc::new);
        let identity = password_key.map(|key| identity(fields, key)).transpose()?.flatten().map(Arc::new);
        Ok(Self { verifier, identity })
    }

    /// Whether any certificate is configured.
    pub(super) fn is_set(&self) -> bool {
        self.verifier.is_some() || self.identity.is_some()
    }

    /// `None` unless `caCert` is set.
    pub(super) fn verifier(&self) -> Option<Arc<Verifier>> {
        self.verifier.clone()
    }

    pub(super) const fn has_client_certificate(&self) -> bool {
        self.identity.is_some()
    }

    /// Reads the system's CAs from disk unless `caCert` is set.
    pub(super) fn client_config(&self) -> Result<ClientConfig> {
        let verifier = self.verifier.clone().map_or_else(system_verifier, Ok)?;
        let builder = ClientConfig::builder_with_provider(provider().into())
            .with_safe_default_protocol_versions()
            .map_err(Error::internal)?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        Ok(match &self.identity {
            Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(key)))),
            None => builder.with_no_client_auth(),
        })
    }
}

#[allow(deprecated, reason = "ring lacks post-quantum key exchange; the server and the SDK use it as well")]
pub(super) fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

fn system_verifier() -> Result<Arc<Verifier>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        return Err(Error::with(Code::IntegrationConfig, "the executor's host has no CA certificates")
            .hint("set credentials.caCert, or install the system's CA certificates"));
    }
    Ok(Arc::new(Verifier::of_roots(roots)))
}

fn verifier(fields: &mut Fields) -> Result<Option<Verifier>> {
    let Some(text) = pem_text(fields, "caCert")? else { return Ok(None) };
    let certificates = pem::certificates(&text).map_err(|error| not_pem(fields, "caCert", &error))?;
    let invalid = || fields.invalid("caCert", "contains an invalid certificate");
    Verifier::of_certificates(certificates).map(Some).ok_or_else(invalid)
}

fn identity(fields: &mut Fields, password_key: &str) -> Result<Option<CertifiedKey>> {
    let password = fields.text(password_key)?;
    let (chain, key) = match (pem_text(fields, "cert")?, pem_text(fields, "privateKey")?) {
        (Some(chain), Some(key)) => (chain, key),
        (None, None) => return Ok(None),
        (None, Some(_)) => return Err(fields.invalid("cert", "is required with privateKey")),
        (Some(_), None) => return Err(fields.invalid("privateKey", "is required with cert")),
    };
    let chain = pem::certificates(&chain).map_err(|error| not_pem(fields, "cert", &error))?;
    let key = match key.split_once(ENCRYPTED_BEGIN) {
        Some((_, section)) => decrypt(fields, section, password_key, password.as_deref())?,
        None if key.contains("ENCRYPTED") => return Err(unsupported_encryption(fields)),
        None => pem::private_key(&key).map_err(|error| not_pem(fields, "privateKey", &error))?,
    };
    CertifiedKey::from_der(chain, key, &provider()).map(Some).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => fields.invalid("privateKey", "does not belong to cert"),
        rustls::Error::InvalidCertificate(_) => fields.invalid("cert", "is not a valid X.509 v3 certificate"),
        _ => fields.invalid("privateKey", "must be an RSA (2048 bits or more), P-256, P-384 or Ed25519 key"),
    })
}

/// Decrypts a PKCS #8 key. `section` is the text after its BEGIN line.
fn decrypt(
    fields: &Fields,
    section: &str,
    password_key: &str,
    password: Option<&str>,
) -> Result<PrivateKeyDer<'static>> {
    let password =
        password.ok_or_else(|| fields.invalid(password_key, "is required for an encrypted key"))?;
    let der = section
        .split_once("-----END")
        .and_then(|(body, _)| STANDARD.decode(body.split_whitespace().collect::<String>()).ok())
        .ok_or_else(|| fields.invalid("privateKey", "is not valid PEM"))?;
    let info =
        EncryptedPrivateKeyInfoRef::try_from(der.as_slice()).map_err(|_| unsupported_encryption(fields))?;
    if !info.encryption_algorithm.pbes2().is_some_and(|parameters| is_supported(&parameters.kdf)) {
        return Err(unsupported_encryption(fields));
    }
    let key = info.decrypt(password).map_err(|_| fields.invalid(password_key, "does not decrypt the key"))?;
    Ok(PrivatePkcs8KeyDer::from(key.as_bytes().to_vec()).into())
}

pub(super) fn is_supported(kdf: &Kdf) -> bool {
    match kdf {
        Kdf::Pbkdf2(pbkdf2) => {
            pbkdf2.prf != Pbkdf2Prf::HmacWithSha1
                && (1..=PBKDF2_ITERATIONS_MAX).contains(&pbkdf2.iteration_count)
        }
        Kdf::Scrypt(scrypt) => {
            // pkcs5 panics on a cost of 0.
            let factor = u64::from(scrypt.block_size) * u64::from(scrypt.parallelization);
            scrypt.cost_parameter > 1
                && (1..=SCRYPT_WORK_MAX).contains(&factor.saturating_mul(scrypt.cost_parameter))
        }
        _ => false,
    }
}

/// Reads a PEM text without the indentation that pasting adds.
fn pem_text(fields: &mut Fields, key: &str) -> Result<Option<String>> {
    Ok(fields.text(key)?.map(|text| text.lines().flat_map(|line| [line.trim(), "\n"]).collect()))
}

fn not_pem(fields: &Fields, key: &str, cause: &std::io::Error) -> Error {
    fields
        .invalid(key, format_args!("is not valid PEM: {cause}"))
        .hint("give the content of the file, not its path")
}

fn unsupported_encryption(fields: &Fields) -> Error {
    fields.invalid("privateKey", "uses an unsupported or too expensive encryption").hint(CONVERT_HINT)
}
