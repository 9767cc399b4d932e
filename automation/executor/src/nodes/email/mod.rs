//! `send email`: sends the e-mail that a `to email` node has made.

mod compose;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::TlsVersion;
use model::fields::Fields;
use model::rules::Message;
use model::{Code, Error, Result};
use rules::{Context, Node, Output, Setup};

use super::Lazy;
use crate::sink::email::smtp::{self, Mailer, Server};
use crate::{Settings, SmtpSecurity};

const SEND_EMAIL: &str = "SEND_EMAIL";
/// The metadata that lists the recipients which the server has refused.
const REJECTED_KEY: &str = "rejectedRecipients";
const SYSTEM_KEY: &str = "useSystemSmtpSettings";
const SERVER_KEYS: [&str; 10] = [
    "helloName",
    "smtpHost",
    "smtpPort",
    "smtpProtocol",
    "timeout",
    "enableTls",
    "tlsVersion",
    "username",
    "password",
    "enableProxy",
];

struct SendEmail {
    /// `None` uses `[executor.smtp]`.
    server: Option<Server>,
    settings: Arc<Settings>,
    mailer: Lazy<Mailer>,
}

pub(super) fn build(setup: &mut Setup<'_>, settings: &Arc<Settings>) -> Result<Box<dyn Node>> {
    let fields = &mut *setup.config;
    let uses_system = fields.boolean(SYSTEM_KEY)?.unwrap_or(true);
    if uses_system && settings.smtp.host.is_empty() {
        fields.warn(SYSTEM_KEY, "needs the setting executor.smtp.host on each executor");
    }
    let server = (!uses_system).then(|| server(fields)).transpose()?;
    fields.ignore(&SERVER_KEYS);
    fields.ignore(&["proxyHost", "proxyPort", "proxyUser", "proxyPassword"]);
    Ok(Box::new(SendEmail { server, settings: Arc::clone(settings), mailer: Lazy::new() }))
}

fn server(fields: &mut Fields) -> Result<Server> {
    if fields.boolean("enableProxy")? == Some(true) {
        return Err(fields
            .invalid("enableProxy", "is not supported for SMTP")
            .hint("use a mail relay that the executor can reach"));
    }
    let is_implicit_tls = fields.choice("smtpProtocol", &[("smtp", false), ("smtps", true)])?;
    let security = match (is_implicit_tls, fields.boolean("enableTls")?) {
        (Some(true), _) => SmtpSecurity::Tls,
        (_, Some(true)) => SmtpSecurity::StartTls,
        _ => SmtpSecurity::None,
    };
    // It is the lowest version to accept, and none below 1.2 is supported.
    let versions = [("TLSv1", false), ("TLSv1.1", false), ("TLSv1.2", false), ("TLSv1.3", true)];
    let needs_1_3 = fields.choice("tlsVersion", &versions)?.unwrap_or(false);
    let verifier = fields.text("caCert")?.map(|pem| {
        smtp::verifier(&pem).ok_or_else(|| {
            fields.invalid("caCert", "is not valid PEM").hint("give the content of the file, not its path")
        })
    });
    let verifier = verifier.transpose()?;
    let hello_name = fields.text("helloName")?.map(|text| {
        crate::address::host_name(&text)
            .ok_or_else(|| fields.invalid("helloName", "must be a host name or an IP address"))
    });
    let hello_name = hello_name.transpose()?;
    let password = fields.text("password")?.unwrap_or_default();
    let timeout_ms = fields.integer("timeout", 0..=3_600_000)?.filter(|ms| *ms > 0).unwrap_or(10_000);
    Ok(Server {
        host: crate::address::host(fields, "smtpHost")?,
        port: fields.integer("smtpPort", 1..=65_535)?.and_then(|port| port.try_into().ok()).unwrap_or(25),
        security,
        tls_version_min: if needs_1_3 { TlsVersion::Tlsv13 } else { TlsVersion::Tlsv12 },
        verifier,
        hello_name,
        login: fields.text("username")?.map(|username| Credentials::new(username, password)),
        timeout: Duration::from_millis(timeout_ms.into()),
    })
}

#[async_trait]
impl Node for SendEmail {
    async fn process(&self, mut message: Message, cx: &Context<'_>) -> Result<Output> {
        if &*message.kind != SEND_EMAIL {
            let problem = format!("the message type is not {SEND_EMAIL}: type={}", message.kind);
            return Err(Error::with(Code::NodeFailed, problem).hint("put a `to email` node before this one"));
        }
        if cx.services.is_dry_run() {
            return Ok(Output::success(message));
        }
        let email = compose::email(&message.data, &self.settings.smtp.from, cx.services)?;
        let opener = || {
            let (server, settings) = (self.server.clone(), Arc::clone(&self.settings));
            move || Mailer::open(server.map_or_else(|| Server::of_settings(&settings.smtp), Ok)?, &settings)
        };
        let rejected = self.mailer.get(opener).await?.send(email).await.map_err(|failure| failure.error)?;
        // A failure would be retried, and the other recipients would get the e-mail again.
        if !rejected.is_empty() {
            let (chain, node) = (&*cx.node.chain_name, &*cx.node.name);
            tracing::warn!(
                chain,
                node,
                recipients = rejected.len(),
                "the mail server refused some recipients"
            );
            message.metadata.set(REJECTED_KEY, rejected.join(","));
        }
        Ok(Output::success(message))
    }
}
