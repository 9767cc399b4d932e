//! This node's owners, one for each vgroup of `_mqtt`: the calls that reach them, and their timers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use metrics::{counter, gauge};
use model::{Clock as _, Result, VgroupId};
use parking_lot::Mutex;
use routing::{LeaderHandler, Maintenance};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use vnode::Ack;

use super::node::Node;
use super::owner::Owner;
use super::payload_cache::PayloadCache;
use super::protocol::{Call, decode, encode, malformed};
use super::reclaim::reclaim;
use super::table::locate;
use super::watchers::TICK;
use crate::session_catalog::SessionCatalog;

const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two passes that delete finished messages is this many times the last pass, within these bounds.
const RECLAIM_PAUSE_FACTOR: u32 = 20;
const RECLAIM_PAUSE_MIN: Duration = Duration::from_secs(2);
const RECLAIM_PAUSE_MAX: Duration = Duration::from_secs(30);
/// Compaction learns of deletions with the next flush, which a quiet vnode needs once it has deleted this much.
const RECLAIM_FLUSH_BYTES: u64 = 256 << 10;

pub(super) struct Owners {
    node: Arc<Node>,
    catalog: Arc<SessionCatalog>,
    by_vgroup: Mutex<BTreeMap<VgroupId, Arc<Owner>>>,
}

impl Owners {
    pub fn new(node: Arc<Node>, catalog: Arc<SessionCatalog>) -> Self {
        Self { node, catalog, by_vgroup: Mutex::default() }
    }

    /// Never returns. No timer runs while `_mqtt.sessions` does not exist.
    pub async fn maintain(&self) {
        // The ticks go on while the mnode or a flush is slow.
        let ticks = async {
            let (mut ticks, mut sessions) = (interval(TICK), self.node.engine.cache().watch_mqtt_sessions());
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                tokio::select! {
                    biased;
                    _ = ticks.tick() => if !self.tick() { self.table_exists().await },
                    Ok(()) = sessions.changed() => self.all().iter().for_each(|(_, owner)| owner.follow_catalog()),
                }
            }
        };
        let cleanups = async {
            loop {
                self.table_exists().await;
                sleep(TICK).await;
                self.clean_up().await;
            }
        };
        tokio::select! {
            () = ticks => {}
            () = cleanups => {}
            () = Box::pin(self.reclaim_space()) => {}
        }
    }

    /// Never returns.
    async fn reclaim_space(&self) {
        let (mut pause, mut unflushed) = (RECLAIM_PAUSE_MIN, BTreeMap::<VgroupId, u64>::new());
        loop {
            self.table_exists().await;
            sleep(pause).await;
            *self.node.payloads.lock() = PayloadCache::default();
            let mut busy = Duration::ZERO;
            for (vgroup, owner) in self.all() {
                if !owner.is_led() {
                    continue;
                }
                let started = Instant::now();
                let deleted = reclaim(&self.node, vgroup, &owner).await;
                busy += started.elapsed();
                let bytes = unflushed.remove(&vgroup).unwrap_or(0).saturating_add(deleted);
                if deleted == 0 && bytes >= RECLAIM_FLUSH_BYTES {
                    self.flush(vgroup).await;
                } else {
                    unflushed.insert(vgroup, bytes);
                }
            }
            pause = (busy * RECLAIM_PAUSE_FACTOR).clamp(RECLAIM_PAUSE_MIN, RECLAIM_PAUSE_MAX);
        }
    }

    /// Starts and stops owners as the layout requires, and lets a tick pass for each. Returns whether the table exists.
    fn tick(&self) -> bool {
        let table = locate(&self.node.engine).ok();
        let vgroups = table.as_ref().map_or(&[][..], |table| table.database.vgroups.as_slice());
        let retired =
            Vec::from_iter(self.by_vgroup.lock().extract_if(.., |vgroup, _| !vgroups.contains(vgroup)));
        // The round fails, which ends the watches.
        retired.iter().for_each(|(_, owner)| owner.wake());
        let queued =
            table.iter().flat_map(|table| vgroups.iter().map(move |vgroup| self.get(*vgroup).tick(table)));
        gauge!("tidemark_mqtt_queued_messages").set(queued.sum::<u64>() as f64);
        gauge!("tidemark_mqtt_sessions").set(self.catalog.current().len() as f64);
        table.is_some()
    }

    /// Ends the sessions that have expired, and flushes the vnodes that have got many new ones.
    async fn clean_up(&self) {
        let owners = self.all();
        if let Some(now_ns) = self.node.engine.clock().expiry_now_ns() {
            join_all(Vec::from_iter(owners.iter().map(|(_, owner)| self.end_expired(owner, now_ns)))).await;
        }
        for (vgroup, owner) in &owners {
            if owner.take_flush() {
                self.flush(*vgroup).await;
            }
        }
    }

    async fn flush(&self, vgroup: VgroupId) {
        if let Ok(vnode) = self.node.engine.router().route(vgroup) {
            // It only saves memory or space, and the vnode logs a failure.
            let _ = timeout(FLUSH_TIMEOUT, vnode.maintain(Maintenance::Flush)).await;
        }
    }

    async fn end_expired(&self, owner: &Owner, now_ns: i64) {
        let Some(ids) = owner.expired(now_ns).await.ok().filter(|ids| !ids.is_empty()) else { return };
        match self.catalog.end(ids.clone()).await {
            Ok(()) => {
                counter!("tidemark_mqtt_expired_sessions_total").increment(ids.len() as u64);
                owner.remove(&ids);
            }
            Err(error) => tracing::debug!(%error, "cannot end expired MQTT sessions, will retry"),
        }
    }

    async fn table_exists(&self) {
        let mut cache = self.node.engine.cache().clone();
        while locate(&self.node.engine).is_err() {
            if cache.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    fn get(&self, vgroup: VgroupId) -> Arc<Owner> {
        let start = || Arc::new(Owner::start(Arc::clone(&self.node), vgroup));
        Arc::clone(self.by_vgroup.lock().entry(vgroup).or_insert_with(start))
    }

    fn all(&self) -> Vec<(VgroupId, Arc<Owner>)> {
        Vec::from_iter(self.by_vgroup.lock().iter().map(|(vgroup, owner)| (*vgroup, Arc::clone(owner))))
    }
}

#[async_trait]
impl LeaderHandler for Owners {
    async fn answer(&self, vgroup: VgroupId, request: Bytes) -> Result<Bytes> {
        let (call, rest): (Call, _) = postcard::take_from_bytes(&request).map_err(malformed)?;
        let owner = self.get(vgroup);
        match call {
            Call::Change(attempt) => encode(&owner.change(attempt, decode(rest)?, Ack::Durable).await?),
            Call::ChangeUnsynced(attempt) => {
                encode(&owner.change(attempt, decode(rest)?, Ack::Applied).await?)
            }
            Call::Read(read) => encode(&owner.read(&read).await?),
            Call::Watch(watch) => encode(&owner.watch(watch).await?),
            Call::Describe => encode(&owner.describe().await?),
            Call::ReadPayload(id) => encode(&owner.read_payload(id).await?),
            Call::KeepUnneeded(payloads) => encode(&owner.keep_unneeded(payloads).await?),
        }
    }
}
