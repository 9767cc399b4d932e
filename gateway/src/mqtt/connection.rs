//! The task of one client: moves bytes, batches and deliveries between its session and the outside.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use metrics::{counter, gauge};
use model::Result;
use model::mqtt::{Message, Properties};
use tokio::time::{Instant, Sleep, sleep, timeout};

use super::hub::{Registration, Successor};
use super::packet::{Reason, Will};
use super::session::{Effects, End, Now, Request, Session};
use super::socket::Socket;
use super::state::{Peer, State};
use super::subscriptions::Subscriptions;
use super::writes::Writes;
use super::{device_api, presence, will};

pub(super) struct Connection {
    pub state: Arc<State>,
    pub peer: Peer,
    pub socket: Socket,
    pub session: Session,
    pub registration: Registration,
    pub subscriptions: Subscriptions,
    pub writes: Writes,
    pub will: Option<Box<Will>>,
}

impl Connection {
    /// Serves the client until the connection ends, and then publishes its will.
    pub async fn run(mut self: Box<Self>) {
        gauge!("tidemark_mqtt_connections").increment(1);
        let mut timer = pin!(sleep(Duration::ZERO));
        let end = loop {
            let request = match poll_fn(|cx| self.poll_request(cx, timer.as_mut())).await {
                Ok(request) => request,
                Err(end) => break end,
            };
            let mut writes = std::mem::take(&mut self.writes);
            // The large futures are boxed, so that an idle connection does not pay for them.
            writes.during(Box::pin(self.execute(request))).await;
            self.writes = writes;
        };
        gauge!("tidemark_mqtt_connections").decrement(1);
        Box::pin(self.finish(end)).await;
    }

    /// Does all that is possible without waiting, until there is a request or the session has finished.
    fn poll_request(
        &mut self,
        cx: &mut Context<'_>,
        mut timer: Pin<&mut Sleep>,
    ) -> Poll<Result<Request, End>> {
        loop {
            let (now, mut effects) = (self.state.now(), Effects::default());
            if let Some(refusal) = self.registration.mailbox.watch(cx.waker()) {
                self.session.close(End::Closed(refusal));
            }
            let mut has_progressed = self.read(cx, now, &mut effects);
            let stored = |results| self.session.stored(results);
            has_progressed |= self.writes.poll(cx, &self.state, &self.peer.publisher, now.instant, stored);
            let request = self.session.advance(now.instant, &mut effects);
            self.apply(effects);
            self.deliver(cx, now);
            has_progressed |= self.socket.write(cx, &mut self.session.output.bytes);
            if let Some(request) = request {
                return Poll::Ready(Ok(request));
            }
            if has_progressed {
                continue;
            }
            let deadline =
                [self.session.tick(now.instant), self.writes.deadline()].into_iter().flatten().min();
            if let Some(end) = self.session.finished() {
                return Poll::Ready(Err(end.clone()));
            }
            self.session.shrink();
            let Some(deadline) = deadline else { return Poll::Pending };
            // A timer that fires early only causes another turn, which is cheaper than moving it for each packet.
            if timer.deadline() > deadline || timer.deadline() <= now.instant {
                timer.as_mut().reset(deadline);
            }
            std::task::ready!(timer.as_mut().poll(cx));
        }
    }

    /// Takes one batch of packets, and submits its messages. Returns whether anything has changed.
    fn read(&mut self, cx: &mut Context<'_>, now: Now, effects: &mut Effects) -> bool {
        if self.writes.is_waiting() || !self.session.wants_input(now.instant) {
            return false;
        }
        if !self.parse(now, effects) && self.session.wants_input(now.instant) {
            match self.socket.poll_read(cx) {
                Poll::Pending => return false,
                Poll::Ready(false) => self.session.close(End::Lost),
                Poll::Ready(true) => _ = self.parse(now, effects),
            }
        }
        if !effects.to_store.is_empty() {
            self.writes.submit(
                &self.state,
                &self.peer.publisher,
                std::mem::take(&mut effects.to_store),
                now.instant,
            );
        }
        // MQTT 3.1.1 acknowledges a refused message, which must not happen to a client whose login has ended.
        if let Err(refusal) = self.subscriptions.authorize(&self.peer.client) {
            self.session.abort(refusal);
        }
        true
    }

    /// Returns whether the input had a complete packet.
    fn parse(&mut self, now: Now, effects: &mut Effects) -> bool {
        if self.socket.input().is_empty() {
            return false;
        }
        let may_publish = |topic: &str| {
            let granted = self.state.mqtt.may_publish(&self.peer.client, topic);
            granted.map_err(|error| self.state.engine.retry_if_stale(error))
        };
        let used = self.session.receive(self.socket.input(), now, may_publish, effects);
        self.socket.consume(used);
        used > 0
    }

    fn apply(&mut self, effects: Effects) {
        if !effects.to_forward.is_empty() {
            self.state.forward(&effects.to_forward, Some(&self.registration.mailbox));
        }
        effects.refused.iter().for_each(|(topic, refusal)| self.state.refused(&self.peer, topic, refusal));
        effects.acknowledged.into_iter().for_each(|id| self.subscriptions.acknowledge(id));
    }

    fn deliver(&mut self, cx: &mut Context<'_>, now: Now) {
        if self.socket.is_broken {
            return;
        }
        let before = self.session.output.bytes.len();
        match self.subscriptions.deliver(cx, &mut self.session, now.ns) {
            Ok(count) => self.state.delivered.increment(count),
            Err(refusal) => self.session.close(End::Closed(refusal)),
        }
        // Checked last, so that nothing that was published after a REVOKE can pass.
        if self.session.output.bytes.len() > before
            && let Err(refusal) = self.subscriptions.authorize(&self.peer.client)
        {
            self.session.output.bytes.truncate(before);
            self.session.close(End::Closed(refusal));
        }
    }

    async fn execute(&mut self, request: Request) {
        match request {
            Request::Subscribe { id, filters } => {
                let (client, client_id) = (&self.peer.client, &self.registration.key.id);
                let deadline = Instant::now() + self.state.settings.timeout();
                let mut results = Vec::new();
                for filter in filters {
                    results.push(self.subscriptions.add(client, client_id, filter, deadline).await);
                }
                for refusal in results.iter().filter_map(|result| result.as_ref().err()) {
                    counter!("tidemark_mqtt_refused_subscriptions_total").increment(1);
                    if self.state.may_log(&self.peer) {
                        tracing::warn!(
                            client = self.peer.name,
                            reason = refusal.details(),
                            "MQTT subscription refused"
                        );
                    }
                }
                self.session.output.suback(id, &results);
            }
            Request::Unsubscribe { id, filters } => {
                // Queued messages are still sent, so the grants that cover them have to hold.
                if let Err(refusal) = self.subscriptions.authorize(&self.peer.client) {
                    return self.session.abort(refusal);
                }
                let remove =
                    |text: String| text.try_into().is_ok_and(|filter| self.subscriptions.remove(&filter));
                let existed: Vec<bool> = filters.into_iter().map(remove).collect();
                self.session.output.unsuback(id, &existed);
            }
            Request::Attributes { ack, message } => {
                let result = self.attributes(&message).await;
                let result =
                    result.map(|reply| reply.into_iter().for_each(|reply| self.subscriptions.reply(reply)));
                let mut effects = Effects::default();
                self.session.answer(ack, &message.topic, &result, &mut effects);
                self.apply(effects);
            }
        }
        self.session.resume(Instant::now());
    }

    fn attributes<'a>(
        &self,
        request: &'a Message,
    ) -> impl Future<Output = Result<Option<Message>>> + use<'a> {
        let (state, publisher) = (Arc::clone(&self.state), Arc::clone(&self.peer.publisher));
        async move {
            let read = timeout(state.settings.timeout(), state.store.attributes(&publisher, request));
            let Some(payload) = read.await.map_err(|_| state.timed_out())?? else { return Ok(None) };
            let correlation_data = request.properties.correlation_data.clone();
            let properties = Properties { correlation_data, ..Properties::default() };
            let topic = device_api::attribute_response_topic(&request.topic);
            Ok(Some(Message { topic, payload, properties, ..Message::default() }))
        }
    }

    async fn finish(self: Box<Self>, end: End) {
        let Self { state, peer, socket, mut session, mut registration, subscriptions, will, .. } = *self;
        drop(subscriptions);
        // Frees the messages that were never sent.
        registration.mailbox.close(Reason::Failed.because(""));
        if let End::Closed(refusal) = &end {
            session.output.disconnect(refusal);
            counter!("tidemark_mqtt_closed_connections_total", "reason" => refusal.reason.label())
                .increment(1);
            let is_routine = matches!(refusal.reason, Reason::ShuttingDown | Reason::KeepAliveTimeout);
            if !is_routine && state.may_log(&peer) {
                let (client, reason) = (&peer.name, refusal.details());
                tracing::warn!(client, peer = %peer.address, reason, "MQTT connection closed");
            }
        }
        let will = async move {
            // Another node has already reported the newer connection.
            if registration.successor() != Some(Successor::Elsewhere) {
                presence::report(&state, &peer, false).await;
            }
            if let Some(will) = will.filter(|_| end != End::Disconnected) {
                will::publish(&state, &peer, &mut registration, *will).await;
            }
            drop(registration);
        };
        tokio::join!(will, socket.close(session.output.bytes));
    }
}
