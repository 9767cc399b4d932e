//! An MQTT 3.1.1 client on mqtt-protocol-core, the library of Tidemark's listener and MQTT sink.

use mqtt_protocol_core::mqtt::common::Cursor;
use mqtt_protocol_core::mqtt::connection::Event;
use mqtt_protocol_core::mqtt::packet::{GenericPacketTrait as _, Packet, Qos, SubEntry, SubOpts, v3_1_1};
use mqtt_protocol_core::mqtt::result_code::{ConnectReturnCode, MqttError};
use mqtt_protocol_core::mqtt::{Connection, Version, role};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::error::{Error, Result};

const READ_BYTES: usize = 16 << 10;

/// A connection. It writes only when it has to wait for a packet, so packets share system calls.
pub struct MqttClient {
    socket: TcpStream,
    state: Connection<role::Client>,
    output: Vec<u8>,
    /// CONNACK, SUBACK, PUBACK and PUBLISH packets so far.
    received: u64,
}

impl MqttClient {
    /// Connects without a keep-alive. `user` is a device token for Tidemark; mosquitto ignores it.
    pub async fn connect(address: &str, client_id: &str, user: &str) -> Result<Self> {
        let socket = TcpStream::connect(address).await.map_err(Error::io("cannot connect to the broker"))?;
        socket.set_nodelay(true).map_err(Error::io("cannot set TCP_NODELAY"))?;
        let mut state = Connection::new(Version::V3_1_1);
        state.set_auto_pub_response(true);
        let mut client = Self { socket, state, output: Vec::new(), received: 0 };
        let connect = v3_1_1::Connect::builder().client_id(client_id).and_then(|b| b.user_name(user));
        client.send(connect.and_then(|b| b.clean_session(true).build()).map_err(failed)?.into())?;
        client.receive(1).await?;
        Ok(client)
    }

    /// Subscribes at QoS 1.
    pub async fn subscribe(&mut self, filter: &str) -> Result<()> {
        let entry = SubEntry::new(filter, SubOpts::new().set_qos(Qos::AtLeastOnce)).map_err(failed)?;
        let id = self.state.acquire_packet_id().map_err(failed)?;
        let subscribe = v3_1_1::Subscribe::builder().packet_id(id).entries(vec![entry]).build();
        self.send(subscribe.map_err(failed)?.into())?;
        self.receive(1).await
    }

    /// Publishes at QoS 1 with up to `in_flight` unacknowledged messages, and waits for the last acknowledgement.
    pub async fn publish(
        &mut self,
        topic: &str,
        payloads: impl Iterator<Item = impl AsRef<[u8]>>,
        in_flight: u64,
    ) -> Result<()> {
        let mut expected = self.received;
        for payload in payloads {
            while expected - self.received >= in_flight {
                self.exchange().await?;
            }
            let id = self.state.acquire_packet_id().map_err(failed)?;
            let publish = v3_1_1::Publish::builder().topic_name(topic).map_err(failed)?;
            let publish = publish.qos(Qos::AtLeastOnce).packet_id(id).payload(payload.as_ref()).build();
            self.send(publish.map_err(failed)?.into())?;
            expected += 1;
        }
        self.receive(expected - self.received).await
    }

    /// Waits for `count` more packets.
    pub async fn receive(&mut self, count: u64) -> Result<()> {
        let expected = self.received + count;
        while self.received < expected {
            self.exchange().await?;
        }
        Ok(())
    }

    fn send(&mut self, packet: Packet) -> Result<()> {
        let events = self.state.send(packet);
        self.handle(events)
    }

    async fn exchange(&mut self) -> Result<()> {
        self.socket.write_all(&self.output).await.map_err(Error::io("cannot write to the broker"))?;
        self.output.clear();
        let mut input = Vec::with_capacity(READ_BYTES);
        if self.socket.read_buf(&mut input).await.map_err(Error::io("cannot read from the broker"))? == 0 {
            return Err(Error::Odd("the broker closed the connection".into()));
        }
        let mut cursor = Cursor::new(input.as_slice());
        while cursor.position() < input.len() as u64 {
            let events = self.state.recv(&mut cursor);
            self.handle(events)?;
        }
        Ok(())
    }

    fn handle(&mut self, events: Vec<Event>) -> Result<()> {
        for event in events {
            match event {
                Event::RequestSendPacket { packet, .. } => self.output.extend(packet.to_continuous_buffer()),
                Event::NotifyPacketReceived(Packet::V3_1_1Connack(connack))
                    if connack.return_code() != ConnectReturnCode::Accepted =>
                {
                    return Err(Error::Odd(format!("the broker refused: {}", connack.return_code())));
                }
                Event::NotifyPacketReceived(_) => self.received += 1,
                Event::NotifyError(error) => return Err(failed(error)),
                _ => {}
            }
        }
        Ok(())
    }
}

fn failed(error: MqttError) -> Error {
    Error::Odd(format!("MQTT: {error:?}"))
}
