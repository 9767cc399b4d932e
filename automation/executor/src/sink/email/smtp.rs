//! An SMTP client. Each e-mail has a connection of its own, on a thread that may block.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use lettre::address::Envelope;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{CertificateStore, SmtpConnection, TlsParameters, TlsVersion};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{ClientId, Extension, MailBodyParameter, MailParameter};
use model::{Code, Error, Result};
use tokio::sync::{Semaphore, oneshot};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::message::Email;
use crate::sink::address_guard::AddressGuard;
use crate::sink::tls::Verifier;
use crate::{Settings, SmtpSecurity, SmtpSettings};

/// The connections, and so the threads, of one node or sink.
const CONNECTIONS_MAX: usize = 4;
const HOST_NAME_FILES: [&str; 2] = ["/proc/sys/kernel/hostname", "/etc/hostname"];

type SmtpResult<T> = Result<T, lettre::transport::smtp::Error>;

/// A mail server. It has no `Debug`, because it holds the password.
#[derive(Clone)]
pub(crate) struct Server {
    pub host: ServerName<'static>,
    pub port: u16,
    pub security: SmtpSecurity,
    pub tls_version_min: TlsVersion,
    /// Replaces lettre's verification of the certificate. `None` trusts the system's CAs.
    pub verifier: Option<Arc<Verifier>>,
    /// For EHLO. `None` leaves it to the settings.
    pub hello_name: Option<ServerName<'static>>,
    pub login: Option<Credentials>,
    /// For connecting, and for each reply.
    pub timeout: Duration,
}

pub(crate) struct Mailer {
    server: Server,
    tls: Option<TlsParameters>,
    hello_name: ClientId,
    guard: AddressGuard,
    connections: Arc<Semaphore>,
}

/// Why an e-mail was not sent.
#[derive(Debug)]
pub(crate) struct Failure {
    pub error: Error,
    /// Whether the server has refused this e-mail for good. A failure to connect or to log in never is.
    pub is_permanent: bool,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, is_permanent: false }
    }
}

impl Server {
    /// Blocks to read the files that the settings name.
    pub(crate) fn of_settings(settings: &SmtpSettings) -> Result<Self> {
        let host = crate::address::host_name(&settings.host).ok_or_else(|| {
            Error::with(Code::InvalidConfig, "executor.smtp.host is not set")
                .hint("set it, or set the node's useSystemSmtpSettings to false")
        })?;
        let password = read("password_file", &settings.password_file)?;
        let login = |password: String| {
            Credentials::new(settings.username.clone(), password.trim_end_matches(['\r', '\n']).to_owned())
        };
        let ca = read("ca_file", &settings.ca_file)?.filter(|_| settings.security != SmtpSecurity::None);
        let invalid = || Error::with(Code::InvalidConfig, "executor.smtp.ca_file is not valid PEM");
        Ok(Self {
            host,
            port: settings.port,
            security: settings.security,
            tls_version_min: TlsVersion::Tlsv12,
            verifier: ca.map(|pem| verifier(&pem).ok_or_else(invalid)).transpose()?,
            hello_name: None,
            login: password.map(login),
            timeout: Duration::from_millis(settings.timeout_ms.into()),
        })
    }

    fn tls(&self) -> Result<TlsParameters> {
        let mut tls =
            TlsParameters::builder(self.host.to_str().into_owned()).set_min_tls_version(self.tls_version_min);
        if self.verifier.is_some() {
            // lettre takes no verifier. It still checks the handshake's signature, and `Mailer::verify` does the rest.
            tls = tls
                .certificate_store(CertificateStore::None)
                .dangerous_accept_invalid_certs(true)
                .dangerous_accept_invalid_hostnames(true);
        }
        tls.build_rustls().map_err(|error| self.failed(error))
    }

    pub(super) fn failed(&self, cause: impl Display) -> Error {
        let cause = cause.to_string().replace(char::is_control, " ");
        let address = crate::address::address(&self.host, self.port);
        Error::with(Code::DeliveryFailed, format_args!("address={address} cause={cause}"))
            .hint("check the mail server, its address and the credentials")
    }

    /// The failure of a command that is about one e-mail.
    fn refused(&self, error: &lettre::transport::smtp::Error) -> Failure {
        // 530 asks for a login or for TLS, so it refuses every e-mail until an operator repairs the configuration.
        let is_permanent = error.is_permanent() && error.status().is_some_and(|code| u16::from(code) != 530);
        let error = self.failed(error);
        if is_permanent {
            let hint = "check the sender, the recipients and what the mail server accepts";
            return Failure { error: error.hint(hint), is_permanent };
        }
        error.into()
    }
}

impl Mailer {
    /// Uses no network. May block to read the system's CA certificates and the host's name.
    pub(crate) fn open(server: Server, settings: &Settings) -> Result<Self> {
        let is_tls = server.security != SmtpSecurity::None;
        let configured =
            server.hello_name.clone().or_else(|| crate::address::host_name(&settings.smtp.hello_name));
        Ok(Self {
            tls: is_tls.then(|| server.tls()).transpose()?,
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
    pub(crate) async fn send(self: Arc<Self>, email: Email) -> Result<Vec<String>, Failure> {
        self.with_connection(move |mailer, connection| {
            let rejected = mailer.address(connection, &email.envelope, email.bytes.is_ascii())?;
            let sent = connection.command(Data).and_then(|_| connection.message(&email.bytes));
            sent.map(|_| rejected).map_err(|error| mailer.server.refused(&error))
        })
        .await
    }

    /// As [`Self::send`], but it leaves before the content.
    pub(super) async fn check(self: Arc<Self>, envelope: Envelope) -> Result<Vec<String>, Failure> {
        self.with_connection(move |mailer, connection| mailer.address(connection, &envelope, true)).await
    }

    async fn with_connection(
        self: Arc<Self>,
        transfer: impl FnOnce(&Self, &mut SmtpConnection) -> Result<Vec<String>, Failure> + Send + 'static,
    ) -> Result<Vec<String>, Failure> {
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
                        drop(sender.send(transfer(&self, &mut connection)));
                    }
                    // This sends QUIT.
                    connection.abort();
                }
                Err(error) => drop(sender.send(Err(error.into()))),
            }
        });
        result.await.map_err(Error::internal)?
    }

    /// Names the sender and the recipients, and returns those that are refused for good. Fails if that is all of them, or if
    /// one is refused only for now.
    fn address(
        &self,
        connection: &mut SmtpConnection,
        envelope: &Envelope,
        is_ascii: bool,
    ) -> Result<Vec<String>, Failure> {
        let failed = |error: lettre::transport::smtp::Error| self.server.refused(&error);
        let mut addresses = envelope.to().iter().chain(envelope.from());
        let needs_utf8 = addresses.any(|address| !address.to_string().is_ascii());
        let mut parameters = Vec::new();
        for (is_needed, extension, parameter) in [
            (needs_utf8, Extension::SmtpUtfEight, MailParameter::SmtpUtfEight),
            (!is_ascii, Extension::EightBitMime, MailParameter::Body(MailBodyParameter::EightBitMime)),
        ] {
            if is_needed && !connection.server_info().supports_feature(extension) {
                return Err(self
                    .server
                    .failed(format_args!("an address is not ASCII, and the server lacks {extension}"))
                    .into());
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
        Ok(rejected)
    }

    fn verify(&self, connection: &SmtpConnection) -> Result<()> {
        let Some(verifier) = self.server.verifier.as_ref().filter(|_| self.tls.is_some()) else {
            return Ok(());
        };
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
pub(crate) fn verifier(pem: &str) -> Option<Arc<Verifier>> {
    Verifier::of_certificates(client::pem::certificates(pem).ok()?).map(Arc::new)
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
