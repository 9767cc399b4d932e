//! A heat meter that publishes its counter over MQTT, as a registered device.

use std::time::Duration;

use model::{Code, Error, Result};
use mqtt_protocol_core::mqtt::packet::{Qos, v3_1_1};
use mqtt_protocol_core::mqtt::result_code::MqttError;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::devices::{HISTORY_MINUTES, unix_seconds};
use super::retry::Retry;
use super::signals;
use crate::check::PATIENCE;
use crate::screen::Screen;

pub(super) const NAME: &str = "heat1";
const TOPIC: &str = "v1/devices/me/telemetry";
const PERIOD_SECONDS: u8 = 5;
/// One message is in flight at a time.
const PACKET_ID: u8 = 1;
/// The CONNACK of an accepted login.
const ACCEPTED: [u8; 4] = [0x20, 2, 0, 0];
const PUBACK: [u8; 4] = [0x40, 2, 0, PACKET_ID];

pub(super) struct HeatMeter<'a> {
    address: &'a str,
    pub token: String,
    /// Second 0 of its signal, in Unix time.
    start_seconds: i64,
}

impl<'a> HeatMeter<'a> {
    pub(super) fn new(address: &'a str) -> Self {
        let token = format!("{:032x}", rand::random_range(0..=u128::MAX));
        Self { address, token, start_seconds: unix_seconds() }
    }

    /// Sends the history in one message, as a device does after an outage. That creates its table.
    pub(super) async fn publish_history(&self) -> Result<()> {
        let seconds = (-HISTORY_MINUTES * 60..0).step_by(PERIOD_SECONDS.into());
        let readings = seconds.map(|second| self.reading(second)).collect();
        publish(&mut self.connect().await?, &readings).await
    }

    /// Publishes readings until the future is dropped.
    pub(super) async fn run(&self, screen: &Screen) {
        let mut retry = Retry::new(format!("the MQTT device {NAME}"), screen);
        while let Err(error) = self.publish_live(&mut retry).await {
            if !retry.pause_after(&error).await {
                return;
            }
        }
    }

    async fn publish_live(&self, retry: &mut Retry<'_>) -> Result<()> {
        let mut stream = self.connect().await?;
        loop {
            let second = i32::try_from(unix_seconds() - self.start_seconds).map_err(Error::internal)?;
            publish(&mut stream, &self.reading(second)).await?;
            retry.succeeded();
            tokio::time::sleep(Duration::from_secs(PERIOD_SECONDS.into())).await;
        }
    }

    fn reading(&self, second: i32) -> Value {
        let ms = (self.start_seconds + i64::from(second)) * 1_000;
        json!({"ts": ms, "values": {"kwh": signals::heat_kwh(second)}})
    }

    async fn connect(&self) -> Result<TcpStream> {
        let packet = || -> std::result::Result<_, MqttError> {
            v3_1_1::Connect::builder().client_id(NAME)?.clean_start(true).user_name(&self.token)?.build()
        };
        let packet = packet().map_err(unencodable)?.to_continuous_buffer();
        let mut stream = TcpStream::connect(self.address).await.map_err(failed)?;
        exchange(&mut stream, &packet, ACCEPTED).await?;
        Ok(stream)
    }
}

async fn publish(stream: &mut TcpStream, payload: &Value) -> Result<()> {
    let packet = v3_1_1::Publish::builder().topic_name(TOPIC).map_err(unencodable)?;
    let packet = packet
        .qos(Qos::AtLeastOnce)
        .packet_id(Some(u16::from(PACKET_ID)))
        .payload(payload.to_string().into_bytes());
    let packet = packet.build().map_err(unencodable)?.to_continuous_buffer();
    exchange(stream, &packet, PUBACK).await
}

/// The device subscribes to nothing, so the next packet is the answer.
async fn exchange(stream: &mut TcpStream, packet: &[u8], expected: [u8; 4]) -> Result<()> {
    let mut answer = [0; 4];
    let exchanged = tokio::time::timeout(PATIENCE, async {
        stream.write_all(packet).await?;
        stream.read_exact(&mut answer).await
    });
    exchanged.await.map_err(failed)?.map_err(failed)?;
    if answer != expected {
        return Err(failed(
            "the server refused the device, which may have been dropped or given another token",
        ));
    }
    Ok(())
}

fn failed(cause: impl std::fmt::Display) -> Error {
    Error::text(Code::Unreachable, format!("cannot publish over MQTT: {cause}")).hint("see the server's log")
}

fn unencodable(error: MqttError) -> Error {
    Error::internal(format_args!("cannot encode an MQTT packet: {error:?}"))
}
