//! What the tasks of a run share: the running server, the oracle and the history.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use model::Result;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use vnode::GroupOffsets;
use vnode::subscribe::RowSearch;

use crate::oracle::{Oracle, Violation};
use crate::planted::Planted;
use crate::schema::{self, GROUPS, METER, Member, Partition, START_MS, TOPICS, Traffic};
use crate::server::Server;

pub struct World {
    pub oracle: Mutex<Oracle>,
    pub planted: Option<Planted>,
    pub traffic: Traffic,
    /// `None` during a restart.
    pub server: Mutex<Option<Arc<Server>>>,
    pub history: Mutex<Vec<String>>,
    /// Held from the start of a write until the oracle knows its version.
    writing: tokio::sync::Mutex<()>,
    is_calm: AtomicBool,
    started: Instant,
}

impl World {
    pub fn new(planted: Option<Planted>, traffic: Traffic) -> Arc<Self> {
        Arc::new(Self {
            oracle: Mutex::default(),
            planted,
            traffic,
            server: Mutex::default(),
            history: Mutex::default(),
            writing: tokio::sync::Mutex::default(),
            is_calm: AtomicBool::new(false),
            started: Instant::now(),
        })
    }

    pub fn now_ns(&self) -> i64 {
        START_MS * 1_000_000 + i64::try_from(self.started.elapsed().as_nanos()).unwrap()
    }

    /// For the task that restarts the server, and so never finds it down.
    pub fn running_server(&self) -> Arc<Server> {
        self.server.lock().clone().unwrap()
    }

    /// Links lose and delay nothing from now on, and applications process their messages at once and commit.
    pub fn calm_down(&self) {
        self.is_calm.store(true, Ordering::Relaxed);
    }

    pub fn is_calm(&self) -> bool {
        self.is_calm.load(Ordering::Relaxed)
    }

    /// Adds to the history, which ends with the first violation.
    pub fn note(&self, event: String) {
        if self.oracle.lock().violation.is_none() {
            self.history.lock().push(format!("{:>8.3} {event}", self.started.elapsed().as_secs_f64()));
        }
    }

    pub fn report(&self, violation: Violation) {
        self.oracle.lock().report(violation);
    }

    pub async fn until_violation(&self) {
        while self.oracle.lock().violation.is_none() {
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// Writes `count` new rows to a child table. It goes to the vnode directly, because INSERT returns no version.
    pub async fn write(&self, database: &str, table: u32, count: i64) -> Result<()> {
        let (server, table) = (self.running_server(), format!("m{table}"));
        let meter = server.catalog().stable(database, METER)?.uid;
        let vgroup = server.database(database)?.vgroup_of(&table).unwrap();
        let (vnode, numbers) = (server.vnode(vgroup)?, self.oracle.lock().next_numbers(count));
        let _writing = self.writing.lock().await;
        let pending = vnode.begin_write(Arc::new(schema::rows(meter, table, &numbers))).await?;
        let version = pending.await?.version.0;
        let next_row = vnode.find_row(RowSearch::Next).await?.bounds.next;
        self.note(format!("vgroup {vgroup} writes {numbers:?} at {version}"));
        self.oracle.lock().note_write(vgroup, version, numbers, next_row);
        Ok(())
    }

    /// A reader can find a record before its writer is answered.
    pub async fn until_writes_are_noted(&self) {
        drop(self.writing.lock().await);
    }

    /// The server treats `member` as the owner of `partition`.
    pub fn note_owner(&self, member: Member, partition: Partition) {
        let first_row = self.oracle.lock().note_owner(member, partition);
        if let Some(row) = first_row {
            self.note(format!("{} is owed {} from row {row}", member.group, partition.topic));
        }
    }

    /// Tells the oracle which offset a vnode holds, and where its WAL begins.
    pub async fn observe(&self, server: &Server, partition: Partition) {
        let topic = server.catalog().topic(partition.topic).ok().map(|topic| topic.id);
        let offsets = match topic {
            Some(topic) => {
                // These fail while the server shuts down.
                let Ok(vnode) = server.vnode(partition.vgroup) else { return };
                let Ok(offsets) = vnode.offsets(partition.group, &[topic]).await else { return };
                offsets[0]
            }
            None => GroupOffsets::default(),
        };
        let has_moved = self.oracle.lock().note_log_first(partition.vgroup, offsets.log_first.0);
        if has_moved {
            self.note(format!("vgroup {} begins at {}", partition.vgroup, offsets.log_first));
        }
        self.oracle.lock().note_committed(partition, offsets.committed.map(|version| version.0));
    }

    pub async fn observe_all(&self) -> Result<()> {
        let server = self.running_server();
        let has_statement = !server.mnode().pending_ddl(mnode::ROOT).is_empty();
        if self.traffic == Traffic::Quiet {
            // The parent of a split goes once its WAL has expired.
            let catalog = server.catalog();
            self.oracle.lock().note_vgroups(|vgroup| catalog.database_of(vgroup).is_some());
        }
        for topic in TOPICS {
            for vgroup in server.database(schema::database_of(topic))?.log_vgroups() {
                for group in GROUPS {
                    self.observe(&server, Partition { topic, group, vgroup }).await;
                }
            }
        }
        if !has_statement {
            self.oracle.lock().end_drops();
        }
        Ok(())
    }
}
