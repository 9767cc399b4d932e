//! Packets of MQTT 3.1.1 and 5 in one form. Only this module uses `mqtt-protocol-core`.

mod decode;
mod encode;

use model::mqtt::Message;
use model::{Error, ErrorKind};

pub(super) use self::decode::{Frame, connect_version};
pub(super) use self::encode::{Grant, Output};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    V311,
    V5,
}

/// The first packet of a client. It has no `Debug`, because it holds secrets.
pub(super) struct Connect {
    pub client_id: String,
    pub is_clean: bool,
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
pub(super) enum Packet {
    /// The topic is unchecked, and empty if `alias` names it.
    Publish {
        ack: Ack,
        alias: Option<u16>,
        message: Message,
    },
    Puback(u16),
    Pubrel(u16),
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
    },
}

/// The answer that a PUBLISH expects, with its packet id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ack {
    None,
    Puback(u16),
    Pubrec(u16),
}

/// The options of a subscription.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Options {
    /// The granted QoS: 0 or 1.
    pub qos: u8,
    pub no_local: bool,
    pub retain_as_published: bool,
    pub send_retained: SendRetained,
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
    SubscriptionIdsUnsupported = 0xA1,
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
        let is_transient = error.may_retry() || code.kind() == ErrorKind::Damaged;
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
            | Self::InvalidAlias
            | Self::SubscriptionIdsUnsupported => "protocol",
            Self::Failed | Self::Unavailable => "unavailable",
            Self::BadCredentials | Self::NotAuthorized | Self::Banned => "denied",
            Self::ShuttingDown => "shutdown",
            Self::KeepAliveTimeout => "keep_alive",
            Self::TakenOver => "takeover",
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
