//! An SMTP client. Each e-mail has a connection of its own, on a thread that may block.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{CertificateStore, SmtpConnection, TlsParameters, TlsVersion};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{ClientId, Extension, MailBodyParameter, MailParameter};
use model::{Code, Error, Result};
use tokio::sync::{Semaphore, oneshot};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::compose::Email;
use crate::sink::address_guard::AddressGuard;
use crate::sink::tls::Verifier;
use crate::{Settings, SmtpSecurity, SmtpSettings};

/// The connections, and so the threads, of one node.
const CONNECTIONS_MAX: usize = 4;
const HOST_NAME_FILES: [&str; 2] = ["/proc/sys/kernel/hostname", "/etc/hostname"];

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
    /// For EHLO. `None` leaves it to the settings.
    pub hello_name: Option<ServerName<'static>>,
    pub login: Option<Credentials>,
    /// For connecting, and for each reply.
    pub timeout: Duration,
}

pub(super) struct Mailer {
    server: Server,
    tls: Option<TlsParameters>,
    /// With configured CAs, it replaces lettre's verification of the certificate.
    verifier: Option<Verifier>,
    hello_name: ClientId,
    guard: AddressGuard,
    connections: Arc<Semaphore>,
}

impl Server {
    /// Blocks to read the files that the settings name.
    pub(super) fn of_settings(settings: &SmtpSettings) -> Result<Self> {
        let host = crate::address::host_name(&settings.host).ok_or_else(|| {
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
            hello_name: None,
            login: password.map(login),
            timeout: Duration::from_millis(settings.timeout_ms.into()),
        })
    }

    fn tls(&self) -> Result<TlsParameters> {
        let mut tls =
            TlsParameters::builder(self.host.to_str().into_owned()).set_min_tls_version(self.tls_version_min);
        if self.ca.is_some() {
            // lettre takes no verifier. It still checks the handshake's signature, and `Mailer::verify` does the rest.
            tls = tls
                .certificate_store(CertificateStore::None)
                .dangerous_accept_invalid_certs(true)
                .dangerous_accept_invalid_hostnames(true);
        }
        tls.build_rustls().map_err(|error| self.failed(error))
    }

    fn failed(&self, cause: impl Display) -> Error {
        let cause = cause.to_string().replace(char::is_control, " ");
        let address = crate::address::address(&self.host, self.port);
        Error::with(Code::DeliveryFailed, format_args!("address={address} cause={cause}"))
            .hint("check the mail server, its address and the credentials")
    }
}

impl Mailer {
    /// Uses no network. May block to read the system's CA certificates and the host's name.
    pub(super) fn open(server: Server, settings: &Settings) -> Result<Self> {
        let is_tls = server.security != SmtpSecurity::None;
        let invalid = || server.failed("the CA certificate is not valid PEM");
        let ca = server.ca.as_deref().filter(|_| is_tls);
        let configured =
            server.hello_name.clone().or_else(|| crate::address::host_name(&settings.smtp.hello_name));
        Ok(Self {
            tls: is_tls.then(|| server.tls()).transpose()?,
            verifier: ca.map(|pem| verifier(pem).ok_or_else(invalid)).transpose()?,
            hello_name: configured
                .or_else(own_host_name)
                .map_or_else(ClientId::default, |name| client_id(&name)),
            server,
            guard: AddressGuard { allows_local: settings.integrations.allow_local_network_hosts },
            connections: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
        })
    }

    /// Returns when the server has accepted `email`, with the recipients that it has refused for good. Dropping the future
    /// cancels it, unless its transfer has begun.
    pub(super) async fn send(self: Arc<Self>, email: Email) -> Result<Vec<String>> {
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
                        drop(sender.send(self.transfer(&mut connection, &email)));
                    }
                    // This sends QUIT.
                    connection.abort();
                }
                Err(error) => drop(sender.send(Err(error))),
            }
        });
        result.await.map_err(Error::internal)?
    }

    /// Fails, with nothing sent, if all recipients are refused or one is refused only for now.
    fn transfer(
        &self,
        connection: &mut SmtpConnection,
        Email { envelope, bytes }: &Email,
    ) -> Result<Vec<String>> {
        let failed = |error: lettre::transport::smtp::Error| self.server.failed(error);
        let mut addresses = envelope.to().iter().chain(envelope.from());
        let needs_utf8 = addresses.any(|address| !address.to_string().is_ascii());
        let mut parameters = Vec::new();
        for (is_needed, extension, parameter) in [
            (needs_utf8, Extension::SmtpUtfEight, MailParameter::SmtpUtfEight),
            (
                !bytes.is_ascii(),
                Extension::EightBitMime,
                MailParameter::Body(MailBodyParameter::EightBitMime),
            ),
        ] {
            if is_needed && !connection.server_info().supports_feature(extension) {
                return Err(self
                    .server
                    .failed(format_args!("an address is not ASCII, and the server lacks {extension}")));
            }
            parameters.extend(is_needed.then_some(parameter));
        }
        connection.command(Mail::new(envelope.from().cloned(), parameters)).map_err(failed)?;
        let mut rejected = Vec::new();
        for address in envelope.to() {
            match connection.command(Rcpt::new(address.clone(), Vec::new())) {
                Ok(_) => {}
                Err(error) if error.is_permanent() && rejected.len() + 1 < envelope.to().len() => {
                    rejected.push(address.to_string());
                }
                Err(error) => return Err(failed(error)),
            }
        }
        connection.command(Data).and_then(|_| connection.message(bytes)).map_err(failed)?;
        Ok(rejected)
    }

    fn verify(&self, connection: &SmtpConnection) -> Result<()> {
        let Some(verifier) = &self.verifier else { return Ok(()) };
        let chain = connection.certificate_chain().map_err(|error| self.server.failed(error))?;
        let chain = Vec::from_iter(chain.into_iter().map(CertificateDer::from));
        let (own, rest) =
            chain.split_first().ok_or_else(|| self.server.failed("the server has no certificate"))?;
        let verified = verifier.verify(own, rest, &self.server.host, UnixTime::now());
        verified.map_err(|refusal| self.server.failed(&refusal).hint(refusal.remedy))
    }

    fn connect(&self, addresses: &[SocketAddr]) -> Result<SmtpConnection> {
        let mut connection = self.greet(addresses).map_err(|error| self.server.failed(error))?;
        self.verify(&connection)?;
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
            (&self.hello_name, self.tls.as_ref().filter(|_| security == SmtpSecurity::Tls));
        let mut connection = SmtpConnection::connect(addresses, Some(timeout), name, implicit, None)?;
        if let Some(tls) = self.tls.as_ref().filter(|_| security == SmtpSecurity::StartTls) {
            connection.starttls(tls, name)?;
        }
        Ok(connection)
    }
}

/// `None` unless `pem` has at least one certificate, and only valid ones.
pub(super) fn verifier(pem: &str) -> Option<Verifier> {
    Verifier::of_certificates(client::pem::certificates(pem).ok()?)
}

fn own_host_name() -> Option<ServerName<'static>> {
    HOST_NAME_FILES
        .iter()
        .find_map(|file| crate::address::host_name(std::fs::read_to_string(file).ok()?.trim()))
}

fn client_id(name: &ServerName<'_>) -> ClientId {
    let name = name.to_str();
    match name.parse() {
        Ok(IpAddr::V4(address)) => ClientId::Ipv4(address),
        Ok(IpAddr::V6(address)) => ClientId::Ipv6(address),
        Err(_) => ClientId::Domain(name.into_owned()),
    }
}

fn read(key: &str, path: &str) -> Result<Option<String>> {
    (!path.is_empty()).then(|| std::fs::read_to_string(path)).transpose().map_err(|cause| {
        Error::with(
            Code::InvalidConfig,
            format_args!("cannot read executor.smtp.{key}: path={path} cause={cause}"),
        )
    })
}
