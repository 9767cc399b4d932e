//! Packets of MQTT 3.1, 3.1.1 and 5 in one form. Only this module uses `mqtt-protocol-core`.

mod connect;
mod decode;
mod drain;
mod encode;
#[cfg(test)]
pub(super) mod fuzz;
mod subscription_ids;
#[cfg(test)]
mod tests;

use std::num::NonZeroU32;

use model::mqtt::Message;
use model::{Code, Error, ErrorKind};

pub(super) use self::connect::connect_version;
pub(super) use self::decode::Frame;
pub(super) use self::encode::{Envelope, Grant, Output};
pub(super) use self::subscription_ids::SubscriptionIds;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    V31,
    V311,
    V5,
}

/// The first packet of a client. It has no `Debug`, because it holds secrets.
pub(super) struct Connect {
    pub client_id: String,
    pub is_clean: bool,
    /// How long the session outlasts the connection. Before MQTT 5 it is 0 or `u32::MAX`.
    pub session_expiry_sec: u32,
    /// Whether the protocol level has the bit by which a Mosquitto bridge identifies itself.
    pub is_bridge: bool,
    pub user: Option<String>,
    pub password: Option<Vec<u8>>,
    pub keep_alive_sec: u16,
    pub will: Option<Will>,
    /// The most unacknowledged messages that the client accepts.
    pub receive_maximum: u16,
    /// The largest packet that the client accepts.
    pub packet_bytes_max: u32,
    /// Whether acknowledgements may have a reason string.
    pub wants_reasons: bool,
}

#[derive(Debug)]
pub(super) struct Will {
    pub message: Message,
    pub delay_sec: u32,
}

/// A packet that a client may send after CONNECT.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a box would cost an allocation for each message")]
pub(super) enum Packet {
    Publish(Publish),
    Puback(u16),
    Pubrec {
        id: u16,
        /// The client does not take the message, and expects no PUBREL.
        is_refused: bool,
    },
    Pubrel(u16),
    Pubcomp(u16),
    Subscribe {
        id: u16,
        filters: Vec<(String, Options)>,
    },
    Unsubscribe {
        id: u16,
        filters: Vec<String>,
    },
    Pingreq,
    Disconnect {
        keeps_will: bool,
        session_expiry_sec: Option<u32>,
    },
}

#[derive(Debug)]
pub(super) struct Publish {
    pub ack: Ack,
    pub is_dup: bool,
    pub alias: Alias,
    /// The topic is unchecked, and empty if `alias` names it.
    pub message: Message,
    /// The length of a packet over the limit. The message then has only the start of its payload.
    pub oversized_bytes: Option<usize>,
}

/// The topic alias of a PUBLISH.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Alias {
    None,
    Some(u16),
    /// The properties of an oversized packet were too long to be read.
    Unknown,
}

/// The answer that a PUBLISH expects, with its packet id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ack {
    None,
    Puback(u16),
    Pubrec(u16),
}

impl Ack {
    /// `None` for QoS 0.
    pub const fn id(self) -> Option<u16> {
        match self {
            Self::None => None,
            Self::Puback(id) | Self::Pubrec(id) => Some(id),
        }
    }
}

/// The options of a subscription.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Options {
    /// 0, 1 or 2.
    pub qos: u8,
    pub no_local: bool,
    pub retain_as_published: bool,
    pub send_retained: SendRetained,
    /// The subscription identifier, which each delivery repeats.
    pub id: Option<NonZeroU32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum SendRetained {
    #[default]
    Always,
    IfNew,
    Never,
}

/// The MQTT 5 reason codes for failures that the listener reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Reason {
    Malformed = 0x81,
    ProtocolError = 0x82,
    Failed = 0x83,
    UnsupportedVersion = 0x84,
    InvalidClientId = 0x85,
    BadCredentials = 0x86,
    NotAuthorized = 0x87,
    Unavailable = 0x88,
    Banned = 0x8A,
    ShuttingDown = 0x8B,
    BadAuthenticationMethod = 0x8C,
    KeepAliveTimeout = 0x8D,
    TakenOver = 0x8E,
    InvalidFilter = 0x8F,
    InvalidTopic = 0x90,
    ReceiveMaximumExceeded = 0x93,
    InvalidAlias = 0x94,
    PacketTooLarge = 0x95,
    QuotaExceeded = 0x97,
    /// The standard calls it "administrative action".
    SessionEnded = 0x98,
}

impl Reason {
    /// A refusal that explains itself with `text`.
    pub fn because(self, text: impl Into<String>) -> Refusal {
        Refusal { reason: self, text: text.into(), withheld: None, is_transient: false }
    }

    /// A refusal that explains itself with the code, message and hint of `error`. For a failure of the server, the client
    /// gets only the code and its generic text, because the message can name files, nodes and users.
    pub fn of(self, error: &Error) -> Refusal {
        if !matches!(self, Self::Failed | Self::Unavailable) {
            return self.because(error.to_string());
        }
        let code = error.code();
        let text = format!("error[{:#06x}]: {}", code.number(), code.message());
        // A damaged replica is rebuilt or repaired, after which the same message succeeds.
        let is_transient = error.may_retry()
            || code.kind() == ErrorKind::Damaged
            || matches!(code, Code::ColdObjectLost | Code::TieringNotConfigured);
        Refusal { reason: self, text, withheld: Some(error.to_string().into()), is_transient }
    }

    /// The value of the label `reason` in metrics.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Malformed
            | Self::ProtocolError
            | Self::UnsupportedVersion
            | Self::InvalidClientId
            | Self::BadAuthenticationMethod
            | Self::ReceiveMaximumExceeded
            | Self::InvalidAlias => "protocol",
            Self::Failed | Self::Unavailable => "unavailable",
            Self::BadCredentials | Self::NotAuthorized | Self::Banned => "denied",
            Self::ShuttingDown => "shutdown",
            Self::KeepAliveTimeout => "keep_alive",
            Self::TakenOver => "takeover",
            Self::SessionEnded => "session_ended",
            Self::InvalidFilter | Self::InvalidTopic => "topic",
            Self::PacketTooLarge | Self::QuotaExceeded => "limit",
        }
    }
}

/// Why a packet is refused or a connection is closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub reason: Reason,
    /// The reason string for the client.
    text: String,
    /// The whole error, if the client gets only a part.
    withheld: Option<Box<str>>,
    /// Whether the server failed, and the same packet may succeed later.
    pub is_transient: bool,
}

impl Refusal {
    /// The explanation for the log.
    pub fn details(&self) -> &str {
        self.withheld.as_deref().unwrap_or(&self.text)
    }
}
