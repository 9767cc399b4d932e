//! `otherProperties`: the client properties that a user may set, under their Java or librdkafka names.
//!
//! It is an allow-list, because librdkafka has properties that load libraries, run commands and read files.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::Result;
use model::fields::Fields;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rdkafka::ClientConfig;

use crate::sink::tls::is_supported;

/// Values by librdkafka's names.
pub(crate) type Properties = BTreeMap<&'static str, String>;

pub(super) const PRODUCER: &[&str] = &[
    "acks",
    "allow.auto.create.topics",
    "batch.num.messages",
    "batch.size",
    "compression.codec",
    "compression.level",
    "enable.idempotence",
    "linger.ms",
    "message.max.bytes",
    "message.timeout.ms",
    "partitioner",
    "queue.buffering.max.kbytes",
    "queue.buffering.max.messages",
    "request.timeout.ms",
    "retries",
    "sticky.partitioning.linger.ms",
];

/// Producers and consumers share these.
const CONNECTION: &[&str] = &[
    "broker.address.family",
    "broker.address.ttl",
    "client.id",
    "client.rack",
    "connections.max.idle.ms",
    "enable.metrics.push",
    "enable.ssl.certificate.verification",
    "max.in.flight",
    "metadata.max.age.ms",
    "metadata.recovery.rebootstrap.trigger.ms",
    "metadata.recovery.strategy",
    "reconnect.backoff.max.ms",
    "reconnect.backoff.ms",
    "retry.backoff.max.ms",
    "retry.backoff.ms",
    "sasl.mechanisms",
    "sasl.password",
    "sasl.username",
    "security.protocol",
    "socket.connection.setup.timeout.ms",
    "socket.keepalive.enable",
    "socket.nagle.disable",
    "socket.receive.buffer.bytes",
    "socket.send.buffer.bytes",
    "socket.timeout.ms",
    "ssl.ca.pem",
    "ssl.certificate.pem",
    "ssl.cipher.suites",
    "ssl.curves.list",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.key.pem",
    "ssl.sigalgs.list",
    "topic.metadata.propagation.max.ms",
    "topic.metadata.refresh.interval.ms",
];

/// Java's names and librdkafka's aliases, each with the name in an allow-list.
const ALIASES: &[(&str, &str)] = &[
    ("buffer.memory", "queue.buffering.max.kbytes"),
    ("compression.type", "compression.codec"),
    ("delivery.timeout.ms", "message.timeout.ms"),
    ("fetch.max.wait.ms", "fetch.wait.max.ms"),
    ("max.in.flight.requests.per.connection", "max.in.flight"),
    ("max.request.size", "message.max.bytes"),
    ("message.send.max.retries", "retries"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("receive.buffer.bytes", "socket.receive.buffer.bytes"),
    ("request.required.acks", "acks"),
    ("sasl.mechanism", "sasl.mechanisms"),
    ("send.buffer.bytes", "socket.send.buffer.bytes"),
    ("ssl.keystore.certificate.chain", "ssl.certificate.pem"),
    ("ssl.keystore.key", "ssl.key.pem"),
    ("ssl.truststore.certificates", "ssl.ca.pem"),
];

const DNS_LOOKUPS: [&str; 3] = ["use_all_dns_ips", "resolve_canonical_bootstrap_servers_only", "default"];
const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];
const PEM_HINT: &str =
    "give PEM texts in ssl.truststore.certificates, ssl.keystore.certificate.chain and ssl.keystore.key";

/// Reads all members. `own` are allowed besides [`CONNECTION`]. Errors name the user's key and never quote a value.
pub(crate) fn parse(fields: &mut Fields, own: &[&'static str]) -> Result<Properties> {
    let texts = fields.remaining_texts()?;
    let mut properties = Properties::new();
    for (key, value) in &texts {
        for (name, value) in translate(fields, own, key, value)? {
            if ClientConfig::new().set(name, &value).create_native_config().is_err() {
                return Err(fields
                    .invalid(key, "has an invalid value")
                    .hint("see librdkafka's CONFIGURATION.md"));
            }
            if properties.insert(name, value).is_some() {
                return Err(fields.invalid(key, format_args!("sets {name}, which another property sets too")));
            }
        }
    }
    check_security(fields, texts.keys(), &properties)?;
    Ok(properties)
}

fn translate(
    fields: &Fields,
    own: &[&'static str],
    key: &str,
    value: &str,
) -> Result<Vec<(&'static str, String)>> {
    let alias = ALIASES.iter().find(|(alias, _)| *alias == key).map_or(key, |(_, name)| *name);
    let Some(&name) = CONNECTION.iter().chain(own).find(|name| **name == alias) else {
        return match key {
            "sasl.jaas.config" => jaas_login(value).ok_or_else(|| {
                fields.invalid(key, r#"must have the form MODULE required username="..." password="...";"#)
            }),
            "ssl.keystore.type" | "ssl.truststore.type" if value.eq_ignore_ascii_case("PEM") => {
                Ok(Vec::new())
            }
            // All addresses of a host are tried anyway, and canonical names matter only to Kerberos.
            "client.dns.lookup" if DNS_LOOKUPS.contains(&value) => Ok(Vec::new()),
            "client.dns.lookup" => {
                Err(fields.invalid(key, format_args!("must be one of {}", DNS_LOOKUPS.join(", "))))
            }
            // The wait for metadata and for buffer space is a part of delivery.timeout.ms.
            "max.block.ms" if value.parse::<u64>().is_ok() => Ok(Vec::new()),
            "max.block.ms" => Err(fields.invalid(key, "must be a number")),
            _ if key.starts_with("ssl.") && (key.contains("store.") || key.ends_with(".location")) => {
                Err(fields
                    .invalid(key, "is not supported, because key stores and files are not read")
                    .hint(PEM_HINT))
            }
            _ => Err(fields
                .invalid(key, "is not a supported property")
                .hint("`tidemark manual sinks/kafka` and `tidemark manual sources/kafka` list them")),
        };
    };
    let value = match (key, value) {
        ("buffer.memory", _) => {
            kibibytes(value.parse().map_err(|_| fields.invalid(key, "must be a number"))?)
        }
        ("ssl.endpoint.identification.algorithm", "") => "none".to_owned(),
        ("send.buffer.bytes" | "receive.buffer.bytes", "-1") => "0".to_owned(),
        _ if name == "sasl.mechanisms" => value.to_ascii_uppercase(),
        // librdkafka reads past OpenSSL's buffer for a longer one.
        ("ssl.key.password", _) if value.len() > 1000 => {
            return Err(fields.invalid(key, "is longer than 1000 bytes"));
        }
        _ if name == "ssl.key.pem" && !can_decrypt(value) => {
            return Err(fields
                .invalid(key, "uses an unsupported or too expensive encryption")
                .hint("convert the key with openssl pkcs8 -topk8 -v2 aes-256-cbc -v2prf hmacWithSHA256"));
        }
        _ if name.ends_with(".pem") => pem(value),
        _ => value.to_owned(),
    };
    Ok(vec![(name, value)])
}

pub(super) fn kibibytes(bytes: u64) -> String {
    bytes.div_ceil(1024).to_string()
}

/// Restores the lines of a PEM text. Java's properties files write their ends as `\n` or as spaces.
fn pem(text: &str) -> String {
    let text = text.replace("\\n", "\n");
    let parts = text.split("-----").enumerate().map(|(index, part)| match index % 2 {
        1 => format!("-----{part}-----\n"),
        _ => part.split_whitespace().flat_map(|line| [line, "\n"]).collect(),
    });
    parts.collect()
}

/// Whether an encrypted PKCS #8 key asks for no more work than the other sinks allow.
fn can_decrypt(key: &str) -> bool {
    pem(key).split("-----BEGIN ENCRYPTED PRIVATE KEY-----").skip(1).all(|section| {
        let body: String = section.split("-----").next().unwrap_or_default().split_whitespace().collect();
        let der = STANDARD.decode(body).unwrap_or_default();
        EncryptedPrivateKeyInfoRef::try_from(der.as_slice()).is_ok_and(|info| {
            info.encryption_algorithm.pbes2().is_some_and(|scheme| is_supported(&scheme.kdf))
        })
    })
}

/// The user name and the password in a JAAS configuration.
fn jaas_login(text: &str) -> Option<Vec<(&'static str, String)>> {
    let (mut user, mut password, mut rest) = (None, None, text);
    while let Some((before, after)) = rest.split_once('=') {
        let value;
        (value, rest) = jaas_value(after.trim_start())?;
        match before.split_whitespace().next_back()? {
            "username" => user = Some(value),
            "password" => password = Some(value),
            _ => return None,
        }
    }
    Some(vec![("sasl.username", user?), ("sasl.password", password?)])
}

/// A word or a quoted string, and the text after it.
fn jaas_value(text: &str) -> Option<(String, &str)> {
    let Some(quote) = text.chars().next().filter(|first| matches!(first, '"' | '\'')) else {
        let (word, rest) = text.split_once(|c: char| c == ';' || c.is_whitespace()).unwrap_or((text, ""));
        return Some((word.to_owned(), rest));
    };
    let (mut value, mut characters) = (String::new(), text.get(1..)?.chars());
    loop {
        match characters.next()? {
            '\\' => value.push(characters.next()?),
            character if character == quote => return Some((value, characters.as_str())),
            character => value.push(character),
        }
    }
}

/// Refuses settings that would be ignored, because the user would believe that they protect the connection.
fn check_security<'a>(
    fields: &Fields,
    keys: impl Iterator<Item = &'a String>,
    properties: &Properties,
) -> Result<()> {
    let protocol =
        properties.get("security.protocol").map(|name| name.to_ascii_lowercase()).unwrap_or_default();
    for key in keys {
        if key.starts_with("ssl.") && !protocol.ends_with("ssl") {
            return Err(fields.invalid(key, "needs security.protocol SSL or SASL_SSL"));
        }
        if key.starts_with("sasl.") && !protocol.starts_with("sasl") {
            return Err(fields.invalid(key, "needs security.protocol SASL_SSL or SASL_PLAINTEXT"));
        }
    }
    if protocol.starts_with("sasl") {
        if !properties.get("sasl.mechanisms").is_some_and(|name| MECHANISMS.contains(&name.as_str())) {
            return Err(
                fields.invalid("sasl.mechanism", format_args!("must be one of {}", MECHANISMS.join(", ")))
            );
        }
        if !properties.contains_key("sasl.username") || !properties.contains_key("sasl.password") {
            return Err(
                fields.invalid("sasl.jaas.config", "is required, or else sasl.username and sasl.password")
            );
        }
    }
    match (properties.contains_key("ssl.certificate.pem"), properties.contains_key("ssl.key.pem")) {
        (true, false) => Err(fields.invalid("ssl.keystore.key", "is required with a client certificate")),
        (false, true) => {
            Err(fields.invalid("ssl.keystore.certificate.chain", "is required with a private key"))
        }
        _ => Ok(()),
    }
}
