//! Adds messages to Redis streams, or publishes them. A reply that is not an error means delivered.

mod config;
mod reply;
#[cfg(test)]
mod tests;
mod wire;

use std::sync::Arc;

use async_trait::async_trait;
use model::Result;
use redis::{Cmd, Pipeline, Value, cmd};

pub(super) use self::config::RedisConfig;
use self::config::{DEFAULT_USER, Mode};
use self::reply::{Verdict, error_code, judge, unavailable};
use self::wire::Wire;
use super::pool::{Answers, Client, Connection, Connector, Failure, PooledSink, Stream};
use crate::envelope::Encoder;
use crate::item::Item;
use crate::sink_context::OpenContext;
use crate::template::Renderer;

/// The limits of one pipeline. The next one is encoded while Redis runs it.
const CHUNK_COMMANDS_MAX: usize = 500;
const CHUNK_BYTES: usize = 1 << 20;

/// What the connections of one integration share.
struct Target {
    config: RedisConfig,
    encoder: Encoder,
    renderer: Renderer,
}

struct Session {
    target: Arc<Target>,
    wire: Wire,
}

/// Commands that are sent together, and the index of the item of each.
struct Chunk {
    commands: Pipeline,
    indexes: Vec<usize>,
}

pub(super) fn open(config: &RedisConfig, context: &OpenContext<'_>) -> Result<PooledSink> {
    let target = Target {
        config: config.clone(),
        encoder: Encoder::new(config.format, context),
        renderer: Renderer::new(config.is_missing_empty, context),
    };
    Ok(PooledSink::new(Arc::new(target), Connector::new(&config.endpoint, context.settings)?))
}

#[async_trait]
impl Client for Target {
    async fn attach(self: Arc<Self>, stream: Box<dyn Stream>) -> Result<Box<dyn Connection>, Failure> {
        let wire = Wire::new(stream, self.config.endpoint.stall_timeout).await?;
        Ok(Box::new(Session { target: self, wire }))
    }
}

impl Target {
    /// Takes the next items. It is empty if there are no more.
    fn chunk(&self, items: &mut std::slice::Iter<'_, (usize, &Item)>, answers: &mut Answers<'_>) -> Chunk {
        let capacity = items.len().min(CHUNK_COMMANDS_MAX);
        let mut chunk =
            Chunk { commands: Pipeline::with_capacity(capacity), indexes: Vec::with_capacity(capacity) };
        let (mut body, mut bytes) = (Vec::new(), 0);
        while chunk.indexes.len() < CHUNK_COMMANDS_MAX
            && bytes < CHUNK_BYTES
            && let Some(&(index, item)) = items.next()
        {
            body.clear();
            match self.encode(item, &mut body) {
                Ok(name) => {
                    bytes += name.len() + body.len();
                    chunk.commands.add_command(self.command(&name, &body));
                    chunk.indexes.push(index);
                }
                Err(error) => answers.failed(index, error),
            }
        }
        chunk
    }

    /// Appends the message to `body`, and returns the name of its stream or channel.
    fn encode(&self, item: &Item, body: &mut Vec<u8>) -> Result<String> {
        let (scope, key) = (self.renderer.scope(Some(item)), self.config.mode.key());
        match &self.config.payload {
            Some(template) => template.write(&scope, body)?,
            None => self.encoder.encode(item, body).map(drop)?,
        }
        let name = scope.render(&key, &self.config.name)?;
        if name.is_empty() { Err(scope.unusable(&key, "is empty")) } else { Ok(name) }
    }

    fn command(&self, name: &str, body: &[u8]) -> Cmd {
        let mut command = Cmd::with_capacity(8, name.len() + body.len() + 48);
        match &self.config.mode {
            Mode::Stream { field, length_max } => {
                command.arg("XADD").arg(name);
                if let Some(length) = length_max {
                    command.arg("MAXLEN").arg("~").arg(*length);
                }
                command.arg("*").arg(field.as_str()).arg(body)
            }
            Mode::Channel { .. } => command.arg("PUBLISH").arg(name).arg(body),
        };
        command
    }
}

#[async_trait]
impl Connection for Session {
    async fn prepare(&mut self) -> Result<(), Failure> {
        let config = &self.target.config;
        if let Some((user, password)) = &config.endpoint.user_and_password {
            // Redis 5 has no user names.
            let user = Some(user.as_str()).filter(|user| *user != DEFAULT_USER);
            let reply = self.wire.command(cmd("AUTH").arg(user).arg(password.as_str())).await?;
            if reply != Value::Okay {
                return Err(reply::refused_login(&reply));
            }
        }
        if config.database > 0 {
            let reply = self.wire.command(cmd("SELECT").arg(config.database)).await?;
            if error_code(&reply) == Some("NOPERM") {
                let cause = "NOPERM the user may not run SELECT, which every database but 0 needs".to_owned();
                let hint = "give the user +select with ACL SETUSER, or set database to 0";
                return Err(Failure::Unavailable { cause, hint });
            }
            expect_ok(&reply)?;
        }
        let is_stream = matches!(config.mode, Mode::Stream { .. });
        self.keep_alive().await?;
        if is_stream { self.probe_stream().await } else { self.probe_channel().await }
    }

    async fn inspect(&mut self) -> Result<Vec<String>, Failure> {
        if matches!(self.target.config.mode, Mode::Channel { .. }) {
            return Ok(Vec::new());
        }
        let Value::BulkString(info) = self.wire.command(cmd("INFO").arg("persistence")).await? else {
            return Ok(Vec::new());
        };
        let is_volatile = String::from_utf8_lossy(&info).lines().any(|line| line == "aof_enabled:0");
        let warning = "Redis runs with appendonly no, so it loses its newest entries if it is killed";
        Ok(Vec::from_iter(is_volatile.then(|| warning.to_owned())))
    }

    async fn send(&mut self, items: &[(usize, &Item)], answers: &mut Answers<'_>) -> Result<(), Failure> {
        let (target, mut items) = (&self.target, items.iter());
        let mut chunk = target.chunk(&mut items, answers);
        while !chunk.indexes.is_empty() {
            let encoding = async { target.chunk(&mut items, answers) };
            let (replies, next) = futures::join!(self.wire.pipeline(&chunk.commands), encoding);
            let (mut delivered, mut failure) = (Vec::with_capacity(chunk.indexes.len()), None);
            for (&index, reply) in chunk.indexes.iter().zip(&replies?) {
                match judge(&target.config, reply) {
                    Verdict::Delivered => delivered.push(index),
                    Verdict::Refused { cause, hint } => answers.refused(index, &cause, hint),
                    Verdict::Failed(cause) => failure = failure.or(Some(cause)),
                }
            }
            answers.delivered(&delivered);
            failure.map_or(Ok(()), Err)?;
            chunk = next;
        }
        Ok(())
    }

    async fn keep_alive(&mut self) -> Result<(), Failure> {
        match self.wire.command(&cmd("PING")).await? {
            Value::SimpleString(text) if text == "PONG" => Ok(()),
            reply if error_code(&reply) == Some("NOPERM") => Ok(()),
            reply => Err(unavailable(&reply)),
        }
    }
}

impl Session {
    /// Redis checks its state and the user's permissions, and only then refuses the id 0-0.
    async fn probe_stream(&mut self) -> Result<(), Failure> {
        let (key, is_constant) =
            (self.target.config.name.sample(), !self.target.config.name.has_placeholders());
        let reply = self.wire.command(cmd("XADD").arg(key.as_str()).arg("0-0").arg("f").arg("v")).await?;
        if !reply::is_probe_passed(&reply, is_constant) {
            return Err(unavailable(&reply));
        }
        if is_constant
            && let Value::SimpleString(kind) = self.wire.command(cmd("TYPE").arg(key.as_str())).await?
            && kind != "none"
            && kind != "stream"
        {
            let cause = format!("the key {key} holds a {kind}, and not a stream");
            return Err(Failure::Unavailable { cause, hint: reply::TYPE_HINT });
        }
        Ok(())
    }

    /// Redis checks the permissions when it queues a command. A user who may not use MULTI and DISCARD is not checked.
    async fn probe_channel(&mut self) -> Result<(), Failure> {
        let may_discard = reply::is_outside_multi(&self.wire.command(&cmd("DISCARD")).await?);
        if !may_discard || self.wire.command(&cmd("MULTI")).await? != Value::Okay {
            return Ok(());
        }
        let name = &self.target.config.name;
        let reply = self.wire.command(&self.target.command(&name.sample(), b"")).await?;
        if !reply::is_probe_passed(&reply, !name.has_placeholders()) {
            return Err(unavailable(&reply));
        }
        expect_ok(&self.wire.command(&cmd("DISCARD")).await?)
    }
}

fn expect_ok(reply: &Value) -> Result<(), Failure> {
    if *reply == Value::Okay { Ok(()) } else { Err(unavailable(reply)) }
}
