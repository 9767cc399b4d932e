//! A blocking MQTT client that sends exactly what a test tells it to.

use std::io::{BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;

use mqtt_protocol_core::mqtt::packet::{
    Properties, Qos, SubEntry, SubOpts, VariableByteInteger, v3_1_1 as v3, v5_0 as v5,
};

use super::frames::WebSocket;
use crate::support::{PATIENCE, Server};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    V31,
    V311,
    V5,
}

/// The contents of CONNECT.
#[derive(Clone, Debug, Default)]
pub struct Login {
    /// If empty, the server assigns one.
    pub client_id: String,
    pub user: Option<String>,
    pub password: Option<String>,
    pub keep_alive_sec: u16,
    /// Clears Clean Session or Clean Start.
    pub is_persistent: bool,
    /// Sets the bit by which a Mosquitto bridge identifies itself.
    pub is_bridge: bool,
    pub properties: Properties,
    pub will: Option<Publish>,
}

impl Login {
    pub fn root() -> Self {
        Self::user("root", "taosdata")
    }

    pub fn user(user: &str, password: &str) -> Self {
        Self { password: Some(password.to_owned()), ..Self::token(user) }
    }

    /// A device's login.
    pub fn token(token: &str) -> Self {
        Self { user: Some(token.to_owned()), ..Self::default() }
    }

    pub fn with_id(self, client_id: &str) -> Self {
        Self { client_id: client_id.to_owned(), ..self }
    }
}

/// A message to send.
#[derive(Clone, Debug, Default)]
pub struct Publish {
    pub topic: String,
    pub payload: Vec<u8>,
    pub qos: u8,
    pub retain: bool,
    pub properties: Properties,
}

impl Publish {
    /// With QoS 1.
    pub fn new(topic: &str, payload: impl AsRef<[u8]>) -> Self {
        Self { topic: topic.to_owned(), payload: payload.as_ref().to_vec(), qos: 1, ..Self::default() }
    }
}

/// A message from the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    /// `None` for QoS 0.
    pub id: Option<u16>,
    pub qos: u8,
    pub is_dup: bool,
    pub topic: String,
    pub payload: Vec<u8>,
    pub retain: bool,
    pub properties: Properties,
}

impl Received {
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.payload).unwrap()
    }
}

/// What the server did next. `code` is the reason code, 0 for success.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Connack { code: u8, properties: Properties },
    Publish(Received),
    Puback { id: u16, code: u8 },
    Pubrec { id: u16, code: u8 },
    Pubrel { id: u16, code: u8 },
    Pubcomp { id: u16, code: u8 },
    Suback(Vec<u8>),
    Unsuback,
    Pingresp,
    Disconnect(u8),
    Closed,
}

/// Opens a socket whose reads cannot hang.
pub fn dial(address: &str) -> TcpStream {
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.set_nodelay(true).unwrap();
    socket
}

pub trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// Dropping it cuts the connection without DISCONNECT.
pub struct Client {
    stream: BufReader<Box<dyn Stream>>,
    version: Version,
    last_id: u16,
    /// The properties of CONNACK.
    pub granted: Properties,
    /// The flag in CONNACK.
    pub is_session_present: bool,
    /// The reason string of the last PUBACK or DISCONNECT.
    pub reason: String,
}

macro_rules! connect_packet {
    ($builder:expr, $login:expr) => {{
        let mut builder = $builder.client_id(&$login.client_id).unwrap().keep_alive($login.keep_alive_sec);
        builder = builder.clean_start(!$login.is_persistent);
        if let Some(user) = &$login.user {
            builder = builder.user_name(user).unwrap();
        }
        if let Some(password) = &$login.password {
            builder = builder.password(password.as_str()).unwrap();
        }
        if let Some(will) = &$login.will {
            let qos = Qos::try_from(will.qos).unwrap();
            builder = builder.will_message(&will.topic, &will.payload, qos, will.retain).unwrap();
        }
        builder.build().unwrap().to_continuous_buffer()
    }};
}

impl Client {
    /// Connects to the server's listener, which must accept the login. It prefers the one for WebSocket, so that
    /// `TIDEMARK_MQTT_WS=127.0.0.1:0` runs the tests over that.
    pub fn connect(server: &Server, version: Version, login: &Login) -> Self {
        let client = match server.listener("mqtt-ws") {
            Some(address) => Self::over(WebSocket::open(dial(address), ""), version),
            None => Self::open(server.mqtt_address(), version),
        };
        client.log_in(login).unwrap_or_else(|code| panic!("CONNACK {code:#04x}\n{}", server.log()))
    }

    /// `Err` is the code in CONNACK.
    pub fn try_connect(address: &str, version: Version, login: &Login) -> Result<Self, u8> {
        Self::open(address, version).log_in(login)
    }

    /// Opens a socket and sends nothing.
    pub fn open(address: &str, version: Version) -> Self {
        Self::over(dial(address), version)
    }

    /// Uses any stream, such as a TLS one, and sends nothing.
    pub fn over(stream: impl Stream + 'static, version: Version) -> Self {
        let stream = BufReader::new(Box::new(stream) as Box<dyn Stream>);
        Self {
            stream,
            version,
            last_id: 0,
            granted: Properties::new(),
            is_session_present: false,
            reason: String::new(),
        }
    }

    /// Sends CONNECT. `Err` is the code in CONNACK.
    pub fn log_in(mut self, login: &Login) -> Result<Self, u8> {
        self.send_connect(login);
        match self.next() {
            Reply::Connack { code: 0, properties } => Ok(Self { granted: properties, ..self }),
            Reply::Connack { code, .. } => Err(code),
            other => panic!("expected CONNACK: {other:?}"),
        }
    }

    /// Sends CONNECT without waiting.
    pub fn send_connect(&mut self, login: &Login) {
        let packet = match self.version {
            Version::V31 | Version::V311 => connect_packet!(v3::Connect::builder(), login),
            Version::V5 => {
                let mut builder = v5::Connect::builder().props(login.properties.clone());
                if let Some(will) = &login.will {
                    builder = builder.will_props(will.properties.clone());
                }
                connect_packet!(builder, login)
            }
        };
        // The library has only the names and levels of MQTT 3.1.1 and 5.
        let level_at = packet.windows(4).position(|name| name == b"MQTT").unwrap() + 4;
        let (name, level): (&[u8], _) = if self.version == Version::V31 {
            (b"\0\x06MQIsdp", 3)
        } else {
            (b"\0\x04MQTT", packet[level_at])
        };
        let body = [name, &[level | u8::from(login.is_bridge) << 7], &packet[level_at + 1..]].concat();
        self.send(&[vec![0x10], with_length(&body)].concat());
    }

    /// Publishes with QoS 1 and returns the code in PUBACK, or `None` if the server ended the connection.
    pub fn publish(&mut self, topic: &str, payload: impl AsRef<[u8]>) -> Option<u8> {
        self.publish_with(&Publish::new(topic, payload))
    }

    /// Like [`Self::publish`], for a message with QoS 1.
    pub fn publish_with(&mut self, publish: &Publish) -> Option<u8> {
        let sent = self.send_publish(publish);
        match self.next() {
            Reply::Puback { id, code } if id == sent => Some(code),
            Reply::Disconnect(_) | Reply::Closed => None,
            other => panic!("expected PUBACK {sent}: {other:?}"),
        }
    }

    /// Sends PUBLISH without waiting, and returns its packet id.
    pub fn send_publish(&mut self, publish: &Publish) -> u16 {
        let id = self.next_id();
        self.send(&self.publish_packet(publish, id));
        id
    }

    /// Encodes PUBLISH without checking it, so that tests can send invalid topics.
    pub fn publish_packet(&self, publish: &Publish, id: u16) -> Vec<u8> {
        let mut body = (publish.topic.len() as u16).to_be_bytes().to_vec();
        body.extend(publish.topic.as_bytes());
        if publish.qos > 0 {
            body.extend(id.to_be_bytes());
        }
        if self.version == Version::V5 {
            let properties: Vec<u8> =
                publish.properties.iter().flat_map(|p| p.to_continuous_buffer()).collect();
            body.extend(with_length(&properties));
        }
        body.extend(&publish.payload);
        [vec![0x30 | publish.qos << 1 | u8::from(publish.retain)], with_length(&body)].concat()
    }

    /// Subscribes and returns the code in SUBACK. `options` is the QoS, plus the option bits of MQTT 5.
    pub fn subscribe(&mut self, filter: &str, options: u8) -> u8 {
        self.subscribe_with(filter, options, Properties::new())
    }

    /// Like [`Self::subscribe`], with the properties of MQTT 5.
    pub fn subscribe_with(&mut self, filter: &str, options: u8, properties: Properties) -> u8 {
        self.send_subscribe(filter, options, properties);
        match self.next() {
            Reply::Suback(codes) => codes[0],
            other => panic!("expected SUBACK: {other:?}"),
        }
    }

    /// Sends SUBSCRIBE without waiting.
    pub fn send_subscribe(&mut self, filter: &str, options: u8, properties: Properties) {
        let (id, entries) =
            (self.next_id(), vec![SubEntry::new(filter, SubOpts::from_u8(options).unwrap()).unwrap()]);
        self.send(&match self.version {
            Version::V31 | Version::V311 => v3::Subscribe::builder()
                .packet_id(id)
                .entries(entries)
                .build()
                .unwrap()
                .to_continuous_buffer(),
            Version::V5 => v5::Subscribe::builder()
                .props(properties)
                .packet_id(id)
                .entries(entries)
                .build()
                .unwrap()
                .to_continuous_buffer(),
        });
    }

    pub fn unsubscribe(&mut self, filter: &str) {
        let mut body = self.next_id().to_be_bytes().to_vec();
        body.extend((self.version == Version::V5).then_some(0));
        body.extend((filter.len() as u16).to_be_bytes().iter().chain(filter.as_bytes()));
        self.send(&[vec![0xA2], with_length(&body)].concat());
        assert_eq!(self.next(), Reply::Unsuback);
    }

    /// Waits for a message and acknowledges it.
    pub fn receive(&mut self) -> Received {
        let received = self.receive_unacknowledged();
        self.acknowledge(&received);
        received
    }

    pub fn receive_unacknowledged(&mut self) -> Received {
        match self.next() {
            Reply::Publish(received) => received,
            other => panic!("expected PUBLISH: {other:?}"),
        }
    }

    /// With QoS 2, PUBREL must be the server's next packet.
    pub fn acknowledge(&mut self, received: &Received) {
        let Some(id) = received.id else { return };
        if received.qos == 1 {
            return self.send_ack(0x40, id);
        }
        self.send_ack(0x50, id);
        assert_eq!(self.next(), Reply::Pubrel { id, code: 0 });
        self.send_ack(0x70, id);
    }

    /// Sends PUBACK (`0x40`), PUBREC (`0x50`), PUBREL (`0x62`) or PUBCOMP (`0x70`).
    pub fn send_ack(&mut self, header: u8, id: u16) {
        let [high, low] = id.to_be_bytes();
        self.send(&[header, 2, high, low]);
    }

    /// Asserts that the connection is open and that PINGRESP is the next packet.
    pub fn ping(&mut self) {
        self.send(&[0xC0, 0]);
        assert_eq!(self.next(), Reply::Pingresp);
    }

    /// Sends DISCONNECT and waits until the server closes the connection.
    pub fn disconnect(mut self) {
        self.send(&[0xE0, 0]);
        while self.next() != Reply::Closed {}
    }

    /// Like [`Self::disconnect`], with a new session expiry interval.
    pub fn disconnect_with_expiry(mut self, seconds: u32) {
        self.send(&[&[0xE0, 7, 0, 5, 0x11][..], &seconds.to_be_bytes()].concat());
        while self.next() != Reply::Closed {}
    }

    /// Sends any bytes. If the server has closed the connection, [`Self::next`] reports it.
    pub fn send(&mut self, bytes: &[u8]) {
        let stream = self.stream.get_mut();
        let _ = stream.write_all(bytes).and_then(|()| stream.flush());
    }

    /// Waits for the next packet.
    pub fn next(&mut self) -> Reply {
        let (header, body) = match self.read_packet() {
            Ok(packet) => packet,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                panic!("the server sent nothing")
            }
            Err(_) => return Reply::Closed,
        };
        if header == 0x20 {
            self.is_session_present = body[0] == 1;
        }
        let is_v5 = self.version == Version::V5;
        let id = || u16::from_be_bytes([body[0], body[1]]);
        let code = body.get(2).copied().unwrap_or(0);
        match header >> 4 {
            2 if body.len() > 2 => {
                Reply::Connack { code: body[1], properties: v5::Connack::parse(&body).unwrap().0.props }
            }
            2 => Reply::Connack { code: body[1], properties: Properties::new() },
            3 => Reply::Publish(self.parse_publish(header & 15, body)),
            4 if is_v5 => {
                self.keep_reason(v5::Puback::parse(&body).unwrap().0.props);
                Reply::Puback { id: id(), code }
            }
            4 => Reply::Puback { id: id(), code },
            5 => Reply::Pubrec { id: id(), code },
            6 => Reply::Pubrel { id: id(), code },
            7 => Reply::Pubcomp { id: id(), code },
            9 if is_v5 => {
                let codes = v5::Suback::parse(&body).unwrap().0.reason_codes();
                Reply::Suback(codes.into_iter().map(|code| code as u8).collect())
            }
            9 => Reply::Suback(body[2..].to_vec()),
            11 => Reply::Unsuback,
            13 => Reply::Pingresp,
            14 => {
                self.keep_reason(v5::Disconnect::parse(&body).unwrap().0.props);
                Reply::Disconnect(body[0])
            }
            other => panic!("a server does not send packet type {other}"),
        }
    }

    fn parse_publish(&self, flags: u8, body: Vec<u8>) -> Received {
        let (id, topic, payload, properties) = if self.version == Version::V5 {
            let p = v5::Publish::parse(flags, body.into()).unwrap().0;
            (p.packet_id(), p.topic_name().to_owned(), p.payload().as_slice().to_vec(), p.props)
        } else {
            let p = v3::Publish::parse(flags, body.into()).unwrap().0;
            (p.packet_id(), p.topic_name().to_owned(), p.payload().as_slice().to_vec(), Properties::new())
        };
        let (qos, is_dup, retain) = (flags >> 1 & 3, flags & 8 != 0, flags & 1 == 1);
        Received { id, qos, is_dup, topic, payload, retain, properties }
    }

    fn keep_reason(&mut self, properties: Option<Properties>) {
        use mqtt_protocol_core::mqtt::packet::Property::ReasonString;
        self.reason.clear();
        for property in properties.unwrap_or_default() {
            if let ReasonString(reason) = property {
                self.reason.push_str(reason.val());
            }
        }
    }

    fn read_packet(&mut self) -> std::io::Result<(u8, Vec<u8>)> {
        let mut byte = || {
            let mut byte = [0];
            self.stream.read_exact(&mut byte).map(|()| byte[0])
        };
        let (header, mut length) = (byte()?, 0);
        for shift in [0, 7, 14, 21] {
            let digit = byte()?;
            length |= usize::from(digit & 0x7F) << shift;
            if digit < 0x80 {
                break;
            }
        }
        let mut body = vec![0; length];
        self.stream.read_exact(&mut body)?;
        Ok((header, body))
    }

    fn next_id(&mut self) -> u16 {
        self.last_id = self.last_id % u16::MAX + 1;
        self.last_id
    }
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [VariableByteInteger::from_u32(bytes.len() as u32).unwrap().as_bytes(), bytes].concat()
}
