//! The references of the sink benchmarks in `benches/gateway`: the client libraries alone, which send one message again and
//! again.
//!
//! `{stream | channel | rabbitmq} PORT COUNT WINDOW MESSAGE` sends to `bench` on that port of 127.0.0.1, with up to WINDOW
//! messages unanswered, and prints how many a second.
#![expect(clippy::print_stdout, reason = "the output is the result")]

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;

use amqprs::callbacks::ChannelCallback;
use amqprs::channel::{BasicPublishArguments, Channel, ConfirmSelectArguments};
use amqprs::connection::{Connection, OpenConnectionArguments};
use amqprs::{Ack, BasicProperties, Cancel, CloseChannel, Nack, Return};
use async_trait::async_trait;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use redis::{AsyncConnectionConfig, Cmd, cmd};
use tokio::sync::Semaphore;
use tokio::time::Instant;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const NAME: &str = "bench";
const PIPELINE_COMMANDS: u32 = 500;

struct Load {
    port: u16,
    count: u32,
    window: u32,
}

/// Gives a permit back for each confirmed message. Anything else closes the window.
struct Confirms {
    window: Arc<Semaphore>,
    /// All tags up to this one are confirmed, and those in `beyond`.
    last: u64,
    beyond: BTreeSet<u64>,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [kind, port, count, window, message] = &arguments[..] else {
        return Err("expected KIND PORT COUNT WINDOW MESSAGE".into());
    };
    let load = Load { port: port.parse()?, count: count.parse()?, window: window.parse()? };
    let started = match kind.as_str() {
        "stream" => to_redis(&load, cmd("XADD").arg(NAME).arg("*").arg("data").arg(message)).await?,
        "channel" => to_redis(&load, cmd("PUBLISH").arg(NAME).arg(message)).await?,
        "rabbitmq" => to_rabbitmq(&load, message).await?,
        _ => return Err("expected stream, channel or rabbitmq".into()),
    };
    println!("{}", f64::from(load.count) / started.elapsed().as_secs_f64());
    Ok(())
}

/// Returns when it started to send.
async fn to_redis(load: &Load, command: &Cmd) -> Result<Instant> {
    let client = redis::Client::open(("127.0.0.1", load.port))?;
    let config = AsyncConnectionConfig::new().set_response_timeout(None);
    let connection = client.get_multiplexed_async_connection_with_config(&config).await?;
    let mut pipeline = redis::pipe();
    for _ in 0..PIPELINE_COMMANDS {
        pipeline.add_command(command.clone());
    }
    let (pipeline, started) = (&pipeline, Instant::now());
    let requests = stream::repeat(connection).take((load.count / PIPELINE_COMMANDS) as usize);
    requests
        .map(|mut connection| async move { pipeline.exec_async(&mut connection).await })
        .buffer_unordered((load.window / PIPELINE_COMMANDS).max(1) as usize)
        .try_collect::<()>()
        .await?;
    Ok(started)
}

/// Returns when it started to send.
async fn to_rabbitmq(load: &Load, message: &str) -> Result<Instant> {
    let connection =
        Connection::open(&OpenConnectionArguments::new("127.0.0.1", load.port, NAME, NAME)).await?;
    let (channel, window) =
        (connection.open_channel(None).await?, Arc::new(Semaphore::new(load.window as usize)));
    channel
        .register_callback(Confirms { window: Arc::clone(&window), last: 0, beyond: BTreeSet::new() })
        .await?;
    channel.confirm_select(ConfirmSelectArguments::default()).await?;
    let properties = BasicProperties::default().with_persistence(true).finish();
    let arguments = BasicPublishArguments { mandatory: true, ..BasicPublishArguments::new("", NAME) };
    let started = Instant::now();
    for _ in 0..load.count {
        window.acquire().await?.forget();
        channel.basic_publish(properties.clone(), message.into(), arguments.clone()).await?;
    }
    window.acquire_many(load.window).await?.forget();
    Ok(started)
}

#[async_trait]
impl ChannelCallback for Confirms {
    async fn publish_ack(&mut self, _: &Channel, ack: Ack) {
        let (tag, before) = (ack.delivery_tag(), self.last + self.beyond.len() as u64);
        if ack.mutiple() {
            self.last = self.last.max(tag);
            self.beyond = self.beyond.split_off(&(tag + 1));
        } else {
            self.beyond.insert(tag);
        }
        while self.beyond.remove(&(self.last + 1)) {
            self.last += 1;
        }
        let confirmed = self.last + self.beyond.len() as u64 - before;
        self.window.add_permits(confirmed.try_into().unwrap_or_default());
    }

    async fn publish_nack(&mut self, _: &Channel, _: Nack) {
        self.window.close();
    }

    async fn publish_return(&mut self, _: &Channel, _: Return, _: BasicProperties, _: Vec<u8>) {
        self.window.close();
    }

    async fn close(&mut self, _: &Channel, _: CloseChannel) -> std::result::Result<(), amqprs::error::Error> {
        self.window.close();
        Ok(())
    }

    async fn cancel(&mut self, _: &Channel, _: Cancel) -> std::result::Result<(), amqprs::error::Error> {
        Ok(())
    }

    async fn flow(
        &mut self,
        _: &Channel,
        is_active: bool,
    ) -> std::result::Result<bool, amqprs::error::Error> {
        Ok(is_active)
    }
}
