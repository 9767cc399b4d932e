//! Checks the settings and builds the client.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::client::{HttpConnector, ReqwestConnector};
use object_store::{Certificate, ClientOptions};
use url::Url;

use crate::client::Client;
use crate::transport::{Connector, RESUMPTIONS};

/// How to reach a bucket.
#[derive(Clone, Default)]
pub struct S3Options {
    /// The environment. Only the `AWS_*` variables are used.
    pub variables: BTreeMap<String, String>,
    /// Overrides the endpoint in `variables`.
    pub endpoint: Option<String>,
    /// Whether to ask AWS for the credentials of the instance, container or pod if `variables` has no key.
    pub instance_credentials: bool,
}

impl fmt::Debug for S3Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The values include the secret key.
        f.debug_struct("S3Options").field("variables", &self.variables.keys()).finish_non_exhaustive()
    }
}

/// Why there is no client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SettingsError {
    /// The environment has no key, and [`S3Options::instance_credentials`] is off.
    NoCredentials,
    /// A setting is malformed.
    Invalid {
        /// What is wrong.
        problem: String,
        /// The remedy.
        hint: &'static str,
    },
}

type Result<T> = std::result::Result<T, SettingsError>;

const CHECK_VARIABLES: &str = "check the AWS_* environment variables";

/// Checks the options and returns a client for `bucket`. Makes no request. A request fails once it has made no progress
/// for `timeout`.
///
/// # Errors
/// If credentials are missing or a setting is malformed.
pub fn client(bucket: &str, options: &S3Options, timeout: Duration) -> Result<Client> {
    client_over(Arc::new(ReqwestConnector::default()), bucket, options, timeout)
}

pub(crate) fn client_over(
    connector: Arc<dyn HttpConnector>,
    bucket: &str,
    options: &S3Options,
    timeout: Duration,
) -> Result<Client> {
    let mut client_options = ClientOptions::new().with_timeout_disabled();
    for certificate in ca_bundle(&options.variables)? {
        client_options = client_options.with_root_certificate(certificate);
    }
    let mut builder = AmazonS3Builder::new().with_retry(RESUMPTIONS);
    for (key, value) in settings(&options.variables)? {
        match key {
            Key::Client(key) => client_options = client_options.with_config(key, value),
            _ => builder = builder.with_config(key, value),
        }
    }
    let configured = |key| builder.get_config_value(&key);
    let has_key = configured(Key::AccessKeyId).is_some() && configured(Key::SecretAccessKey).is_some();
    if !has_key && !options.instance_credentials {
        // The library would ask the instance metadata service, which takes long to fail outside AWS.
        return Err(SettingsError::NoCredentials);
    }
    if configured(Key::Region).is_some_and(|region| !region.chars().all(is_name_character)) {
        return Err(invalid("malformed S3 region", "set AWS_REGION to a name such as eu-central-1"));
    }
    let endpoint = options.endpoint.clone().or_else(|| configured(Key::S3Endpoint));
    if let Some(endpoint) = endpoint.or_else(|| configured(Key::Endpoint)) {
        let url = parse_endpoint(&endpoint)?;
        client_options = client_options.with_allow_http(url.scheme() == "http");
        builder = builder.with_config(Key::S3Endpoint, url.as_str().trim_end_matches('/'));
    }
    let builder = builder.with_bucket_name(bucket).with_client_options(client_options.clone());
    Client::new(builder, Connector { inner: connector, timeout }, client_options)
        .map_err(|cause| invalid(&cause.to_string(), CHECK_VARIABLES))
}

/// The variables that the library knows. An empty one counts as unset.
fn settings(variables: &BTreeMap<String, String>) -> Result<Vec<(Key, &str)>> {
    let mut settings = Vec::new();
    for (name, value) in
        variables.iter().filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty())
    {
        let Ok(key) = name.to_ascii_lowercase().parse::<Key>() else { continue };
        // The library panics on a value that cannot be part of a header.
        let is_in_header = matches!(key, Key::AccessKeyId | Key::Token);
        if is_in_header && !value.trim().chars().all(|c| c.is_ascii_graphic()) {
            return Err(invalid(
                &format!("{name} contains a space, control or non-ASCII character"),
                CHECK_VARIABLES,
            ));
        }
        settings.push((key, value.trim()));
    }
    Ok(settings)
}

/// The certificates that `AWS_CA_BUNDLE` adds to those of the system. The library does not know that variable.
fn ca_bundle(variables: &BTreeMap<String, String>) -> Result<Vec<Certificate>> {
    let Some(path) = variables.get("AWS_CA_BUNDLE").filter(|path| !path.is_empty()) else {
        return Ok(Vec::new());
    };
    let unusable = |problem: &str| {
        let hint = "set AWS_CA_BUNDLE to a readable file of PEM certificates";
        invalid(&format!("cannot use AWS_CA_BUNDLE: {problem}: file={path}"), hint)
    };
    let pem = std::fs::read(path).map_err(|cause| unusable(&cause.to_string()))?;
    let certificates = Certificate::from_pem_bundle(&pem).ok().filter(|found| !found.is_empty());
    certificates.ok_or_else(|| unusable("it has no valid certificate"))
}

/// Checks a value for [`S3Options::endpoint`].
///
/// # Errors
/// Unless it is a plain HTTP or HTTPS URL. The error does not repeat it.
pub fn check_endpoint(text: &str) -> Result<()> {
    parse_endpoint(text).map(drop)
}

fn parse_endpoint(text: &str) -> Result<Url> {
    let is_plain = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
            && url.fragment().is_none()
            && url.as_str().chars().all(|c| is_name_character(c) || ":/[]~%".contains(c))
    };
    // The text is not repeated, because it may hold a password.
    Url::parse(text).ok().filter(is_plain).ok_or_else(|| {
        invalid("malformed S3 endpoint", "write it as https://HOST[:PORT] or http://HOST[:PORT]")
    })
}

/// Whether `c` may be part of the name of a bucket, region or host.
pub(crate) const fn is_name_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_')
}

fn invalid(problem: &str, hint: &'static str) -> SettingsError {
    SettingsError::Invalid { problem: problem.to_owned(), hint }
}
