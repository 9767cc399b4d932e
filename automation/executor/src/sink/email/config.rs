//! The configuration of an e-mail sink.

use std::time::Duration;

use lettre::message::Mailbox;
use lettre::transport::smtp::authentication::Credentials as SmtpLogin;
use lettre::transport::smtp::client::TlsVersion;
use model::fields::Fields;
use model::{Error, Result};

use super::message::{RECIPIENTS_MAX, mailboxes};
use super::smtp::Server;
use crate::SmtpSecurity;
use crate::sink::credentials::{Credentials, user_and_password};
use crate::sink_context::Context;
use crate::template::{Template, parse_missing};

pub(super) const SUBJECT_KEY: &str = "subjectTemplate";
pub(super) const BODY_KEY: &str = "bodyTemplate";

const IMPLICIT_TLS_PORT: u16 = 465;

/// It has no `Debug`, because it holds secrets.
#[derive(Clone)]
pub(crate) struct EmailConfig {
    pub(super) server: Server,
    pub(super) sender: Mailbox,
    pub(super) recipients: Vec<Mailbox>,
    pub(super) subject: Template,
    /// The text of one message.
    pub(super) body: Template,
    pub(super) is_missing_empty: bool,
    /// Messages that follow each other within this time share an e-mail. With zero, none do.
    pub(super) digest_gap: Duration,
}

impl EmailConfig {
    pub(in crate::sink) fn parse(fields: &mut Fields, context: &Context<'_>) -> Result<Self> {
        let server = server(fields)?;
        let [sender]: [Mailbox; 1] = addresses(fields, "sender")?
            .try_into()
            .map_err(|_| fields.invalid("sender", "must be one address"))?;
        let (subject, body) = if context.reads_alerts {
            ("$[text]", "$[text]; began $[start_time]")
        } else {
            ("${topic}", "$[*]")
        };
        Ok(Self {
            server,
            sender,
            recipients: addresses(fields, "recipients")?,
            subject: template(fields, SUBJECT_KEY, subject, context)?,
            body: template(fields, BODY_KEY, body, context)?,
            is_missing_empty: parse_missing(fields)?,
            digest_gap: Duration::from_secs(fields.integer("digestSec", 0..=3600)?.unwrap_or(5).into()),
        })
    }
}

fn server(fields: &mut Fields) -> Result<Server> {
    let host = crate::address::host(fields, "host")?;
    let port = fields.integer("port", 1..=u16::MAX.into())?.and_then(|port| u16::try_from(port).ok());
    let choices =
        [("starttls", SmtpSecurity::StartTls), ("tls", SmtpSecurity::Tls), ("none", SmtpSecurity::None)];
    let usual = if port == Some(IMPLICIT_TLS_PORT) { SmtpSecurity::Tls } else { SmtpSecurity::StartTls };
    let security = fields.choice("security", &choices)?.unwrap_or(usual);
    let Credentials { login, tls } = fields.object("credentials", Credentials::parse)?;
    if tls.has_client_certificate() {
        return Err(fields.invalid("credentials.type", "cannot be cert.PEM for this sink").hint("use basic"));
    }
    if tls.is_set() && security == SmtpSecurity::None {
        return Err(fields.invalid("security", "cannot be none if credentials has a certificate"));
    }
    let login = login.map(|login| user_and_password(fields, login)).transpose()?;
    Ok(Server {
        host,
        port: port.unwrap_or(match security {
            SmtpSecurity::None => 25,
            SmtpSecurity::StartTls => 587,
            SmtpSecurity::Tls => IMPLICIT_TLS_PORT,
        }),
        security,
        tls_version_min: TlsVersion::Tlsv12,
        verifier: tls.verifier(),
        hello_name: None,
        login: login.map(|(user, password)| SmtpLogin::new(user, password)),
        timeout: Duration::from_secs(fields.integer("timeoutSec", 1..=3600)?.unwrap_or(20).into()),
    })
}

/// Addresses are constants, so that no message can choose who gets it.
fn addresses(fields: &mut Fields, key: &str) -> Result<Vec<Mailbox>> {
    let text = fields.required_text(key)?;
    if Template::parse(&text).is_ok_and(|template| template.has_placeholders()) {
        return Err(fields
            .invalid(key, "cannot have placeholders")
            .hint("create an integration for each group of recipients"));
    }
    mailboxes(&text).filter(|list| (1..=RECIPIENTS_MAX).contains(&list.len())).ok_or_else(|| {
        fields
            .invalid(key, format_args!("must be 1 to {RECIPIENTS_MAX} valid addresses"))
            .hint("write ann@example.com or Ann <ann@example.com>, and separate addresses with commas")
    })
}

fn template(fields: &mut Fields, key: &str, default: &str, context: &Context<'_>) -> Result<Template> {
    match fields.text(key)? {
        Some(text) => Template::of_field(fields, key, &text, context),
        None => Template::parse(default).map_err(Error::internal),
    }
}
