//! Decides whether an error reply is about one message or about the server.

use redis::Value;

use super::config::{Mode, RedisConfig};
use crate::sink::pool::Failure;

pub(super) const TYPE_HINT: &str = "choose another stream, or delete that key";
const PERMISSION_HINT: &str = "let the user run the command on this key or channel, with ACL SETUSER";

/// What a reply to XADD or PUBLISH means.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Delivered,
    /// Only this message fails.
    Refused {
        cause: String,
        hint: &'static str,
    },
    Failed(Failure),
}

pub(super) fn judge(config: &RedisConfig, reply: &Value) -> Verdict {
    let hint = match (&config.mode, reply) {
        (Mode::Channel { requires_subscriber: true }, Value::Int(0)) => {
            let hint = "start a subscriber, or set requireSubscriber to false";
            return Verdict::Refused { cause: "the channel has no subscriber".to_owned(), hint };
        }
        (Mode::Stream { .. }, Value::BulkString(_) | Value::SimpleString(_))
        | (Mode::Channel { .. }, Value::Int(_)) => return Verdict::Delivered,
        _ => match error_code(reply) {
            // With a constant name, these would fail every message.
            Some("WRONGTYPE") if config.name.has_placeholders() => TYPE_HINT,
            Some("NOPERM") if config.name.has_placeholders() && !is_command_denied(reply) => PERMISSION_HINT,
            Some("ERR") => "check the message and the server's limits",
            _ => return Verdict::Failed(unavailable(reply)),
        },
    };
    Verdict::Refused { cause: text(reply), hint }
}

/// Whether the reply to a command that cannot take effect shows that real ones would. Unless the name `is_constant`, the
/// command had a made-up name.
pub(super) fn is_probe_passed(reply: &Value, is_constant: bool) -> bool {
    match error_code(reply) {
        None => true,
        Some("ERR") => !text(reply).starts_with("ERR unknown command"),
        Some("NOPERM") => !is_constant && !is_command_denied(reply),
        Some("WRONGTYPE") => !is_constant,
        Some(_) => false,
    }
}

/// Whether DISCARD was refused only because there is no transaction.
pub(super) fn is_outside_multi(reply: &Value) -> bool {
    text(reply).contains("without MULTI")
}

pub(super) fn error_code(reply: &Value) -> Option<&str> {
    if let Value::ServerError(error) = reply { Some(error.code()) } else { None }
}

/// The failure for a reply that shows that no message would be taken.
pub(super) fn unavailable(reply: &Value) -> Failure {
    let hint = match error_code(reply) {
        Some("NOAUTH" | "WRONGPASS") => "check credentials",
        Some("NOPERM") => PERMISSION_HINT,
        Some("WRONGTYPE") => TYPE_HINT,
        Some("OOM") => "trim the streams, set maxLen, or raise maxmemory",
        Some("READONLY") => "set host and port to the primary",
        Some("MOVED" | "ASK") => "use a server without cluster mode, or a cluster proxy",
        Some(_) => "check the server, credentials and database",
        None => "check host and port",
    };
    Failure::Unavailable { cause: text(reply), hint }
}

/// The failure for the reply to AUTH. It is never quoted, because it can echo the password.
pub(super) fn refused_login(reply: &Value) -> Failure {
    let text = text(reply);
    let cause = match error_code(reply) {
        None => return unavailable(reply),
        Some("WRONGPASS") => "WRONGPASS the user or the password is wrong, or the user is disabled",
        Some("DENIED") => "DENIED the server is in protected mode",
        _ if text.starts_with("ERR unknown command") => "ERR unknown command AUTH",
        _ if text.starts_with("ERR max number of clients") => "ERR the server has too many clients",
        _ if text.starts_with("ERR AUTH <password> called without") => "ERR the server has no password",
        _ => "the login was refused",
    };
    Failure::Unavailable { cause: cause.to_owned(), hint: "check credentials and the server" }
}

/// Redis has one code for a denied command and a denied key or channel.
fn is_command_denied(reply: &Value) -> bool {
    text(reply).contains("to run the")
}

fn text(reply: &Value) -> String {
    let Value::ServerError(error) = reply else { return "the reply is not one that Redis gives".to_owned() };
    // Redis quotes the start of each argument of an unknown command, which can be a message.
    let details = error.details().unwrap_or_default().split(", with args").next().unwrap_or_default();
    format!("{} {details}", error.code())
}
