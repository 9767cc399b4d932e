//! The actions of `/rest/tmq`. Each socket drives one consumer in this process.

mod config;
mod delivery;
mod fetch;
mod member;
mod offsets;
mod payload;
mod split;
mod tag_events;

use std::sync::Arc;

use client::{Consumer, ConsumerState};
use engine::ClientAccount;
use gateway_http::Gateway;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use serde_json::json;

use self::config::Subscribe;
use self::member::Member;
use super::login::{Description, Login};
use super::reply::Reply;
use super::request::{Request, protocol_error};
use super::transport::{Lane, Protocol};

/// A socket for subscriptions.
pub(super) struct TmqSocket {
    gateway: Gateway,
    login: Arc<Login>,
    member: Mutex<Option<Arc<Member>>>,
    /// For the messages that the consumer has read ahead or is delivering.
    account: ClientAccount,
}

impl Protocol for TmqSocket {
    const MESSAGE_BYTES_MAX: usize = 1 << 20;

    fn new(gateway: Gateway, login: Arc<Login>) -> Self {
        let account = gateway.engine.client_memory().account("websocket");
        Self { gateway, login, member: Mutex::default(), account }
    }

    fn lane(_: &Request) -> Option<Lane> {
        Some(Lane::Session)
    }

    async fn handle(&self, request: &Request) -> Result<Reply> {
        self.account.note_progress();
        match request.action.as_str() {
            "version" => Ok(Reply::version(None)),
            "subscribe" => Box::pin(self.subscribe(request.args()?, request.args()?)).await,
            "unsubscribe" => self.member()?.unsubscribe().await.map(|()| Reply::done()),
            "list_topics" => Ok(json!({ "topics": self.member()?.consumer.subscription() }).into()),
            "poll" => self.subscriber()?.poll(&self.gateway.engine, request).await,
            "fetch_raw_data" => self.subscriber()?.fetch(request, fetch::raw_data),
            "fetch_raw" => self.subscriber()?.fetch(request, fetch::raw),
            "fetch" => self.subscriber()?.fetch(request, fetch::announce_block),
            "fetch_block" => self.subscriber()?.fetch(request, fetch::block),
            "fetch_json_meta" => self.subscriber()?.fetch(request, fetch::json_meta),
            "commit" => offsets::commit(&*self.subscriber()?, request).await,
            "commit_offset" => offsets::commit_offset(&self.member()?.consumer, request).await,
            "committed" => offsets::committed(&self.member()?.consumer, request).await,
            "position" => offsets::position(&*self.member()?, request).await,
            "assignment" => offsets::assignment(&*self.member()?, request).await,
            "seek" => offsets::seek(&self.member()?.consumer, request).await,
            _ => Err(request.unknown_action()),
        }
    }

    async fn evicted(&self) -> Error {
        self.account.evicted().await
    }

    async fn close(&self, is_orderly: bool) {
        let Some(member) = self.member.lock().take() else { return };
        // After a lost connection, connectors subscribe again by themselves, and must find the group's start.
        let left = if is_orderly { member.consumer.abandon_in_order() } else { member.consumer.abandon() };
        if let Err(error) = left.await {
            tracing::debug!(%error, "a WebSocket consumer stays in its group until its session timeout");
        }
    }
}

impl TmqSocket {
    fn member(&self) -> Result<Arc<Member>> {
        let member = self.member.lock().clone().ok_or_else(|| {
            protocol_error("tmq not init: this connection has no subscription")
                .hint("subscribe to a topic first")
        })?;
        self.login.session().map(|_| member)
    }

    /// The member, unless it has unsubscribed. A poll would then wait in vain, and a commit would store nothing.
    fn subscriber(&self) -> Result<Arc<Member>> {
        let member = self.member()?;
        if member.consumer.state() == ConsumerState::Init {
            return Err(Error::with(Code::SubscribeFirst, "this consumer has no subscription")
                .hint("subscribe again, and commit before you unsubscribe"));
        }
        Ok(member)
    }

    /// The first successful call fixes the user and the configuration. Later ones only name topics.
    async fn subscribe(&self, args: Subscribe, client: Description) -> Result<Reply> {
        let is_first = self.member.lock().is_none();
        if is_first {
            let member = self.log_in(&args, client).await?;
            *self.member.lock() = Some(Arc::new(member));
        }
        let member = self.member()?;
        if member.consumer.state() == ConsumerState::Ready {
            return Err(protocol_error("tmq should have unsubscribed first"));
        }
        let topics = args.topics.unwrap_or_default();
        // Not cancelled with the socket: a join that is cut off could reach the coordinator after the leave.
        let joined = tokio::spawn(async move { member.consumer.subscribe(topics).await });
        let joined = joined.await.map_err(Error::internal)?;
        if joined.is_err() && is_first {
            // This may be a reconnect, which the connector will try again.
            self.close(false).await;
        }
        joined.map(|()| Reply::version(args.list_instances))
    }

    async fn log_in(&self, args: &Subscribe, client: Description) -> Result<Member> {
        let (engine, peer) = (&self.gateway.engine, self.login.peer);
        let session = self.login.authenticate(engine, args.token(), args.password()).await?;
        let service =
            Arc::new(engine.subscriptions(session.clone(), Some(peer)).with_account(self.account.clone()));
        let consumer = Consumer::for_relay(service, args.consumer_config()?, peer.ip().to_string())?;
        if let Some(speed) = args.replay_speed()? {
            consumer.set_replay_speed(speed)?;
        }
        if args.commits_in_connector() {
            consumer.keep_start();
        }
        let format = args.format(consumer.settings());
        self.login.describe(&session, client.into());
        self.login.accept(session);
        Ok(Member::new(consumer, format, self.account.clone()))
    }
}
