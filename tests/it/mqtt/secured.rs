//! A server with all four MQTT listeners, and the certificates for its TLS.

use std::ffi::OsStr;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::scripted::dial;
use crate::support::Server;

pub type Certified = CertifiedIssuer<'static, KeyPair>;

fn subject(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

pub fn authority(name: &str) -> Certified {
    let mut params = subject(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

pub fn issue(name: &str, issuer: &Certified) -> Certified {
    CertifiedIssuer::signed_by(subject(name), KeyPair::generate().unwrap(), issuer).unwrap()
}

/// Like [`issue`], with the end of its validity in seconds since 1970.
pub fn issue_until(name: &str, issuer: &Certified, not_after: u64) -> Certified {
    let mut params = subject(name);
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(not_after);
    CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), issuer).unwrap()
}

/// A TLS connection that trusts `ca`, and presents `identity`.
pub fn dial_tls(
    address: &str,
    ca: &Certified,
    identity: Option<&Certified>,
) -> StreamOwned<ClientConnection, TcpStream> {
    let mut roots = RootCertStore::empty();
    roots.add(ca.der().clone()).unwrap();
    #[expect(deprecated, reason = "the server is built with ring")]
    let provider = tokio_rustls::rustls::crypto::ring::default_provider();
    let builder = ClientConfig::builder_with_provider(provider.into()).with_safe_default_protocol_versions();
    let builder = builder.unwrap().with_root_certificates(roots);
    let config = match identity {
        Some(identity) => {
            let key = PrivateKeyDer::try_from(identity.key().serialize_der()).unwrap();
            builder.with_client_auth_cert(vec![identity.der().clone()], key).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    let tls = ClientConnection::new(Arc::new(config), "127.0.0.1".try_into().unwrap()).unwrap();
    StreamOwned::new(tls, dial(address))
}

pub struct Secured {
    pub server: Server,
    /// Has issued the server's certificate.
    pub ca: Certified,
    /// The server's `tls_client_ca`.
    pub devices: Certified,
    ca_path: String,
    _files: TempDir,
}

impl Secured {
    /// `settings` are the lines that follow `[executor.mqtt]` in the configuration file.
    pub fn start(settings: &str, allowed_origin: &str) -> Self {
        let (files, ca, devices) = (TempDir::new().unwrap(), authority("servers"), authority("devices"));
        let save = |name: &str, text: String| {
            let path = files.path().join(name);
            std::fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let own = issue("server", &ca);
        let (cert, key) = (save("cert.pem", own.pem()), save("key.pem", own.key().serialize_pem()));
        let (ca_path, client_ca) = (save("ca.pem", ca.pem()), save("devices.pem", devices.pem()));
        let config = format!(
            "tls_cert = '{cert}'\ntls_key = '{key}'\nhttp_allowed_origins = ['{allowed_origin}']\n\
             [executor.mqtt]\ntls_client_ca = '{client_ca}'\n{settings}\n"
        );
        let config = save("tidemark.toml", config);
        let mut args = vec!["--config", &config];
        for flag in ["--mqtt", "--mqtt-tls", "--mqtt-ws", "--mqtt-wss"] {
            args.extend([flag, "127.0.0.1:0"]);
        }
        Self { server: Server::start_with(&args), ca, devices, ca_path, _files: files }
    }

    /// The address of a listener, by its name in the ready line.
    pub fn address(&self, listener: &str) -> &str {
        self.server.listener(listener).unwrap()
    }

    /// Runs statements, which must succeed.
    pub fn sql(&self, statements: &str) {
        let output = self.server.run("sql", &["--tls-ca", &self.ca_path, "-s", statements]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// How the programs in `tests/clients` find the server.
    pub fn variables(&self) -> Vec<(&'static str, &OsStr)> {
        let variables = [
            ("TIDEMARK_TEST_MQTT", self.address("mqtt")),
            ("TIDEMARK_TEST_MQTTS", self.address("mqtts")),
            ("TIDEMARK_TEST_MQTT_WS", self.address("mqtt-ws")),
            ("TIDEMARK_TEST_MQTT_WSS", self.address("mqtt-wss")),
            ("TIDEMARK_TEST_CA", self.ca_path.as_str()),
        ];
        variables.map(|(name, value)| (name, OsStr::new(value))).into()
    }
}
