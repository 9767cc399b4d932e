//! Subscribes to an MQTT broker in a persistent session.
//!
//! A spread source has a fixed number of sessions in a shared subscription, and its executors divide them. With a
//! session for each executor, the broker would go on queueing messages for one that has died.

mod session;
mod subscriber;
mod subscription;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use model::Result;
use model::executor::Share;
use model::fields::Fields;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::session::{Fault, Session};
use self::subscriber::Subscriber;
use self::subscription::Subscription;
use super::config::Identity;
use super::reading::{Lease, Reading, panicked};
use super::writer::Batch;
use crate::Settings;
use crate::sink::mqtt_client::{Broker, Connection, Connector, client_id, reconnect_period};
use crate::stop::{Stop, request_stop};

/// The sessions of a spread source. It must never shrink, or the broker would queue messages that nobody reads.
const SPREAD_SESSIONS: u32 = 8;
/// How long a session that moves to another executor has to store what it has read.
const HAND_OVER_GRACE: Duration = Duration::from_secs(1);
/// The same when the source stops, unless that stop has an earlier deadline.
const STOP_GRACE: Duration = Duration::from_secs(10);

/// It has no `Debug`, because it holds secrets.
pub(super) struct MqttSource {
    connector: Connector,
    client_id: String,
    sessions: u32,
    subscription: Subscription,
    /// The longest pause between attempts to connect. `None` never reconnects.
    reconnect_period: Option<Duration>,
}

impl MqttSource {
    pub(super) fn open(
        fields: &mut Fields,
        identity: Identity<'_>,
        is_spread: bool,
        settings: &Settings,
    ) -> Result<Self> {
        let broker = Broker::of_integration(fields)?;
        Ok(Self {
            client_id: client_id(fields)?.unwrap_or_else(|| identity.broker_name()),
            sessions: if is_spread { SPREAD_SESSIONS } else { 1 },
            subscription: Subscription::parse(fields, identity.retired_filters, is_spread)?,
            reconnect_period: reconnect_period(fields)?,
            connector: Connector::new(&broker, settings)?,
        })
    }

    /// Subscribes with another client id and a clean session, so that a running source keeps its own.
    pub(super) async fn check(&self) -> Result<()> {
        let mut connection = self.connect_clean(&format!("{}-check", self.client_id)).await?;
        let subscribed =
            tokio::time::timeout(self.connector.timeout, self.try_filters(&mut connection)).await;
        connection.close().await;
        match subscribed {
            Ok(Ok(())) => Ok(()),
            Ok(Err(Fault::Lost(cause))) => Err(self.connector.check_failed(&cause)),
            Ok(Err(Fault::Fatal(error))) => {
                Err(self.connector.check_failed(error.message()).hint(error.help()))
            }
            Err(_) => Err(self.connector.check_failed("the broker did not answer SUBSCRIBE")),
        }
    }

    async fn try_filters(&self, connection: &mut Connection) -> Result<(), Fault> {
        let subscription = self.subscription.for_check();
        let mut session = Session::new(self.connector.broker.version, &subscription, None, Instant::now());
        connection.output.buffer.append(&mut session.output);
        while !connection.output.buffer.is_empty() {
            connection.output.write().await?;
        }
        while !session.is_subscribed() {
            session.receive(connection.input.read().await?, Instant::now());
            session.decode(&mut Batch::new(usize::MAX))?;
        }
        Ok(())
    }

    /// A clean session replaces the persistent one, and ends with its connection.
    pub(super) async fn clear_sessions(&self) -> Result<()> {
        for number in 0..self.sessions {
            self.connect_clean(&self.session_id(number)).await?.close().await;
        }
        Ok(())
    }

    async fn connect_clean(&self, client_id: &str) -> Result<Connection> {
        self.connector.connect(client_id).await.map_err(|cause| self.connector.check_failed(&cause))
    }

    /// The first session keeps its id when a source becomes spread.
    fn session_id(&self, number: u32) -> String {
        if number == 0 { self.client_id.clone() } else { format!("{}-{number}", self.client_id) }
    }

    /// Runs this executor's sessions, and follows the changes of its share.
    pub(super) async fn run(
        self: Arc<Self>,
        reading: Arc<Reading>,
        mut lease: watch::Receiver<Lease>,
    ) -> Result<()> {
        let (mut stops, mut tasks) = (BTreeMap::new(), JoinSet::new());
        loop {
            let share =
                lease.borrow_and_update().shares.iter().find(|(id, _)| *id == reading.id).map(|s| s.1);
            for number in 0..self.sessions {
                if !is_own(number, share.filter(|_| self.sessions > 1)) {
                    if let Some(stop) = stops.remove(&number) {
                        request_stop(&stop, HAND_OVER_GRACE);
                        // Dropping the sender would end the session at once.
                        tasks.spawn(async move {
                            stop.closed().await;
                            Ok(())
                        });
                    }
                } else if let Entry::Vacant(entry) = stops.entry(number) {
                    let stop = Stop(entry.insert(watch::Sender::new(None)).subscribe());
                    tasks.spawn(Subscriber::new(&self, number, &reading, lease.clone(), stop).run());
                }
            }
            if stops.is_empty() {
                reading.health.set_started();
            }
            tokio::select! {
                biased;
                () = reading.stop.requested() => break,
                Some(ended) = tasks.join_next() => ended.map_err(|_| panicked())??,
                changed = lease.changed() => if changed.is_err() { break },
            }
        }
        for stop in stops.values() {
            request_stop(stop, STOP_GRACE);
        }
        while tasks.join_next().await.is_some() {}
        Ok(())
    }
}

fn is_own(session: u32, share: Option<Share>) -> bool {
    share.is_none_or(|share| session.checked_rem(share.count) == Some(share.index))
}
