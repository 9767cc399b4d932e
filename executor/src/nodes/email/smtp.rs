//! An SMTP client. Each e-mail has a connection of its own, on a thread that may block.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use lettre::Message;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{
    Certificate, CertificateStore, SmtpConnection, TlsParameters, TlsVersion,
};
use lettre::transport::smtp::extension::ClientId;
use model::{Code, Error, Result};
use tokio::sync::{Semaphore, oneshot};
use tokio_rustls::rustls::pki_types::ServerName;

use crate::sink::address_guard::AddressGuard;
use crate::{Settings, SmtpSecurity, SmtpSettings};

/// The connections, and so the threads, of one node.
const CONNECTIONS_MAX: usize = 4;

type SmtpResult<T> = Result<T, lettre::transport::smtp::Error>;

/// A mail server. It has no `Debug`, because it holds the password.
#[derive(Clone)]
pub(super) struct Server {
    pub host: ServerName<'static>,
    pub port: u16,
    pub security: SmtpSecurity,
    pub tls_version_min: TlsVersion,
    /// PEM. `None` trusts the system's CAs.
    pub ca: Option<String>,
    pub login: Option<Credentials>,
    /// For connecting, and for each reply.
    pub timeout: Duration,
}

pub(super) struct Mailer {
    server: Server,
    tls: Option<TlsParameters>,
    guard: AddressGuard,
    connections: Arc<Semaphore>,
}

impl Server {
    /// Blocks to read the files that the settings name.
    pub(super) fn of_settings(settings: &SmtpSettings) -> Result<Self> {
        let host = crate::sink::host_name(&settings.host).ok_or_else(|| {
            Error::with(Code::InvalidConfig, "executor.smtp.host is not set")
                .hint("set it, or set the node's useSystemSmtpSettings to false")
        })?;
        let password = read("password_file", &settings.password_file)?;
        let login = |password: String| {
            Credentials::new(settings.username.clone(), password.trim_end_matches(['\r', '\n']).to_owned())
        };
        Ok(Self {
            host,
            port: settings.port,
            security: settings.security,
            tls_version_min: TlsVersion::Tlsv12,
            ca: read("ca_file", &settings.ca_file)?,
            login: password.map(login),
            timeout: Duration::from_millis(settings.timeout_ms.into()),
        })
    }

    fn tls(&self) -> Result<TlsParameters> {
        let mut tls =
            TlsParameters::builder(self.host.to_str().into_owned()).set_min_tls_version(self.tls_version_min);
        if let Some(pem) = &self.ca {
            let roots = certificate(pem).ok_or_else(|| self.failed("the CA certificate is not valid PEM"))?;
            tls = tls.certificate_store(CertificateStore::None).add_root_certificate(roots);
        }
        tls.build_rustls().map_err(|error| self.failed(error))
    }

    fn failed(&self, cause: impl Display) -> Error {
        let cause = cause.to_string().replace(char::is_control, " ");
        let address = crate::sink::address(&self.host, self.port);
        Error::with(Code::DeliveryFailed, format_args!("address={address} cause={cause}"))
            .hint("check the mail server, its address and the credentials")
    }
}

impl Mailer {
    /// Uses no network. May block to read the system's CA certificates.
    pub(super) fn open(server: Server, settings: &Settings) -> Result<Self> {
        Ok(Self {
            tls: (server.security != SmtpSecurity::None).then(|| server.tls()).transpose()?,
            server,
            guard: AddressGuard { allows_local: settings.integrations.allow_local_network_hosts },
            connections: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
        })
    }

    /// Returns when the server has accepted `email`. Dropping the future cancels it, unless its transfer has begun.
    pub(super) async fn send(self: Arc<Self>, email: Message) -> Result<()> {
        let permit = Arc::clone(&self.connections).acquire_owned().await.map_err(Error::internal)?;
        let host = self.server.host.to_str().into_owned();
        let mut addresses = self.guard.resolve(&host).await.map_err(|error| self.server.failed(error))?;
        addresses.iter_mut().for_each(|address| address.set_port(self.server.port));
        let (sender, result) = oneshot::channel();
        // The thread keeps the permit, so a cancelled call counts for as long as it has a connection.
        tokio::task::spawn_blocking(move || {
            let _permit = permit;
            match self.connect(&addresses) {
                Ok(mut connection) => {
                    if !sender.is_closed() {
                        let sent = connection.send(email.envelope(), &email.formatted());
                        drop(sender.send(sent.map(drop).map_err(|error| self.server.failed(error))));
                    }
                    // This sends QUIT.
                    connection.abort();
                }
                Err(error) => drop(sender.send(Err(error))),
            }
        });
        result.await.map_err(Error::internal)?
    }

    fn connect(&self, addresses: &[SocketAddr]) -> Result<SmtpConnection> {
        let mut connection = self.greet(addresses).map_err(|error| self.server.failed(error))?;
        if let Some(login) = &self.server.login {
            // The text of the reply is left out, because a server can echo the credentials.
            connection.auth(&[Mechanism::Plain, Mechanism::Login], login).map_err(|error| {
                match error.status() {
                    Some(status) => {
                        self.server.failed(format_args!("the login was refused with status {status}"))
                    }
                    None if error.is_client() => {
                        self.server.failed("the server offers neither AUTH PLAIN nor AUTH LOGIN")
                    }
                    None => self.server.failed("no valid reply to AUTH"),
                }
            })?;
        }
        Ok(connection)
    }

    fn greet(&self, addresses: &[SocketAddr]) -> SmtpResult<SmtpConnection> {
        let Server { security, timeout, .. } = self.server;
        let (name, implicit) =
            (ClientId::default(), self.tls.as_ref().filter(|_| security == SmtpSecurity::Tls));
        let mut connection = SmtpConnection::connect(addresses, Some(timeout), &name, implicit, None)?;
        if let Some(tls) = self.tls.as_ref().filter(|_| security == SmtpSecurity::StartTls) {
            connection.starttls(tls, &name)?;
        }
        Ok(connection)
    }
}

/// `None` unless `pem` has at least one certificate.
pub(super) fn certificate(pem: &str) -> Option<Certificate> {
    client::pem::certificates(pem).ok().and_then(|_| Certificate::from_pem(pem.as_bytes()).ok())
}

fn read(key: &str, path: &str) -> Result<Option<String>> {
    (!path.is_empty()).then(|| std::fs::read_to_string(path)).transpose().map_err(|cause| {
        Error::with(
            Code::InvalidConfig,
            format_args!("cannot read executor.smtp.{key}: path={path} cause={cause}"),
        )
    })
}
