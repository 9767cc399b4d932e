//! The random part of a run. One task takes one action at a time, while the applications and the server run.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Result};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tokio::time::sleep;

use crate::application::{Application, Commits, Habits, Topics};
use crate::common::runtime::fork;
use crate::common::volume::Syncs;
use crate::machine::Machine;
use crate::planted::{self, Planted};
use crate::schema::{self, DATABASES, Filter, GROUPS, MANUAL, Member, QUERY_TOPIC, TABLES, TOPICS, Traffic};
use crate::world::World;

const APPLICATIONS_MAX: usize = 6;
/// Every fifth seed starts with more members than vgroups.
const CROWD: usize = 20;
const SPLITS_MAX: usize = 2;

#[derive(Clone, Copy, Debug)]
pub enum Action {
    Write,
    Join,
    /// Long enough for timeouts.
    Wait,
    /// Ends stalls, frozen links and full disks, and creates the topics that are missing.
    Heal,
    Close,
    Abandon,
    Kill,
    Stall,
    ChangeTopics,
    FreezeLink,
    CutLink,
    FillDisk,
    Restart,
    PowerLoss,
    RecreateTopic,
    ReloadTopic,
    DropGroup,
    Split,
    /// Closes the WAL segments of a database and lets them expire. Sometimes it also deletes the unread ones.
    Expire,
}

#[derive(Clone, Copy)]
pub struct Mix {
    pub traffic: Traffic,
    /// With their weights.
    pub actions: &'static [(Action, u32)],
}

pub struct Storm {
    pub world: Arc<World>,
    pub machine: Machine,
    pub applications: Vec<Application>,
    /// Each action has a generator of its own, so that later choices do not depend on the state of the run.
    seeds: ChaCha8Rng,
    random: ChaCha8Rng,
    crowd: usize,
    /// One commit protects a group for good, so in some runs no member of [`MANUAL`] commits.
    manual_never_commits: bool,
    members: usize,
    splits: usize,
    has_filled_disk: bool,
}

impl Storm {
    pub fn new(world: &Arc<World>, seed: u64, dir: &Path) -> Self {
        let mut seeds = ChaCha8Rng::seed_from_u64(seed);
        Self {
            world: Arc::clone(world),
            machine: Machine::new(world, dir),
            applications: Vec::new(),
            random: fork(&mut seeds),
            seeds,
            crowd: if seed % 5 == 4 { CROWD } else { 0 },
            manual_never_commits: seed % 4 == 1,
            members: 0,
            splits: 0,
            has_filled_disk: false,
        }
    }

    pub async fn set_up(&mut self) -> Result<()> {
        self.machine.start().await?;
        for (database, vgroups_max) in DATABASES.into_iter().zip([5_u32, 2]) {
            let vgroups = self.random.random_range(1..=vgroups_max);
            let retention = match self.world.traffic {
                Traffic::Busy => String::new(),
                Traffic::Quiet => {
                    format!(" WAL_RETENTION_PERIOD 1 WAL_UNREAD_PERIOD {}", self.choose(&[0, 604_800]))
                }
            };
            // Without an fsync before the answer, a power loss takes rows that consumers have read.
            let options = format!("VGROUPS {vgroups} WAL_FSYNC_PERIOD 180000{retention}");
            self.execute(&format!("CREATE DATABASE {database} {options}")).await?;
            self.execute(&schema::create_stable(database)).await?;
        }
        self.create_missing_topics().await?;
        if self.world.planted == Some(Planted::MovesWithoutNeed) {
            tokio::spawn(planted::rebalance_for_ever(self.world.running_server()));
        }
        (0..self.crowd).try_for_each(|_| self.join_any())
    }

    pub async fn step(&mut self, mix: Mix) -> Result<()> {
        self.random = fork(&mut self.seeds);
        let action = mix.actions.choose_weighted(&mut self.random, |(_, weight)| *weight).unwrap().0;
        sleep(Duration::from_millis(self.random.random_range(1..300))).await;
        self.world.observe_all().await?;
        if self.world.planted == Some(Planted::SyncDoesNothing) {
            self.machine.volume.set_syncs(Syncs::DoNothing);
        }
        self.world.note(format!("{action:?}"));
        match (action, self.act(action).await) {
            (Action::Restart | Action::PowerLoss, outcome) => return outcome,
            // Full disks, splits and members give writes and statements many reasons to fail.
            (_, Err(error)) => self.world.note(format!("{action:?} fails: {error}")),
            (_, Ok(())) => {}
        }
        Ok(())
    }

    async fn act(&mut self, action: Action) -> Result<()> {
        let (database, topic) = (self.choose(&DATABASES), self.choose(&TOPICS));
        match action {
            Action::Write => {
                let (table, count) = (self.random.random_range(0..TABLES), self.random.random_range(1..4));
                // The second database is rarely written.
                let is_moved = self.world.traffic == Traffic::Quiet && self.random.random_bool(0.8);
                let database = if is_moved { DATABASES[0] } else { database };
                self.world.write(database, table, count).await?;
            }
            Action::Join if self.applications.len() < APPLICATIONS_MAX + self.crowd => self.join_any()?,
            Action::Wait => sleep(Duration::from_millis(self.random.random_range(2_000..9_000))).await,
            Action::Heal => {
                self.heal();
                self.create_missing_topics().await?;
            }
            Action::Close
            | Action::Abandon
            | Action::Kill
            | Action::Stall
            | Action::ChangeTopics
            | Action::FreezeLink
            | Action::CutLink => self.disturb_application(action),
            Action::FillDisk => {
                let vgroup = self.choose(&self.world.running_server().database(database)?.log_vgroups());
                self.world.note(format!("vgroup {vgroup} is full"));
                self.machine.fill_disk(vgroup);
                self.has_filled_disk = true;
            }
            Action::Restart => {
                self.machine.shut_down().await?;
                self.reboot().await?;
            }
            Action::PowerLoss => self.reboot().await?,
            Action::RecreateTopic => {
                let force = self.choose_force();
                self.drop_groups(topic, &GROUPS, &format!("DROP TOPIC {force}{topic}")).await?;
                self.create_missing_topics().await?;
            }
            Action::ReloadTopic => {
                let before = self.log_firsts(QUERY_TOPIC).await?;
                self.define("RELOAD", QUERY_TOPIC).await?;
                // On a full disk, a deletion does not wait for the search that the next tick begins.
                sleep(Duration::from_millis(if self.has_filled_disk { 2_100 } else { 20 })).await;
                let after = self.log_firsts(QUERY_TOPIC).await?;
                for (vgroup, first) in after.into_iter().filter(|first| !before.contains(first)) {
                    self.world.oracle.lock().note_created(QUERY_TOPIC, vgroup, first);
                }
            }
            Action::DropGroup => {
                let groups = self.world.traffic.groups();
                let (force, group) = (self.choose_force(), self.choose(groups));
                self.drop_groups(topic, &[group], &format!("DROP CONSUMER GROUP {force}{group} ON {topic}"))
                    .await?;
            }
            Action::Split if self.splits < SPLITS_MAX => {
                self.splits += 1;
                let vgroup = self.choose(&self.world.running_server().database(database)?.vgroups);
                self.execute(&format!("SPLIT VGROUP {vgroup}")).await?;
            }
            Action::Expire => {
                self.execute(&format!("FLUSH DATABASE {database}")).await?;
                sleep(Duration::from_millis(self.random.random_range(1_100..3_500))).await;
                if self.random.random_bool(0.5) {
                    self.execute(&format!("TRIM DATABASE {database} WAL")).await?;
                }
            }
            Action::Join | Action::Split => {}
        }
        Ok(())
    }

    /// Runs `sql`, which drops `groups` from `topic`.
    async fn drop_groups(&self, topic: &'static str, groups: &[&'static str], sql: &str) -> Result<()> {
        for &group in groups {
            self.world.oracle.lock().begin_drop(topic, group);
        }
        let outcome = self.execute(sql).await;
        if !outcome.as_ref().is_err_and(|error| matches!(error.code(), Code::TopicInUse | Code::GroupInUse)) {
            for &group in groups {
                self.world.oracle.lock().starts.note_drop(topic, group);
            }
        }
        if outcome.is_ok() {
            groups.iter().for_each(|group| self.world.oracle.lock().note_dropped(topic, group));
        }
        outcome
    }

    fn disturb_application(&mut self, action: Action) {
        if self.applications.is_empty() {
            return;
        }
        let (topics, index) = (self.choose_topics(), self.random.random_range(0..self.applications.len()));
        self.world.note(format!("it hits {}", self.applications[index].member));
        match action {
            Action::Close => self.applications.remove(index).close(),
            Action::Abandon => self.applications.remove(index).abandon(),
            Action::Kill => self.applications.remove(index).kill(),
            Action::Stall => self.applications[index].stall(),
            Action::ChangeTopics => self.applications[index].set_topics(topics),
            Action::FreezeLink => self.applications[index].link.set_frozen(true),
            Action::CutLink => self.applications[index].link.cut(),
            other => panic!("{other:?} is no fault of an application"),
        }
    }

    pub fn join(&mut self, group: &'static str, topics: Topics) -> Result<()> {
        self.members += 1;
        let member = Member { number: self.members, group };
        let habits = self.choose_habits(group);
        self.applications.push(Application::start(
            &self.world,
            member,
            topics,
            habits,
            fork(&mut self.random),
        )?);
        Ok(())
    }

    fn join_any(&mut self) -> Result<()> {
        let groups = self.world.traffic.groups();
        let (group, topics) = (self.choose(groups), self.choose_topics());
        self.join(group, topics)
    }

    pub fn heal(&self) {
        self.machine.volume.free_space();
        self.applications.iter().for_each(Application::heal);
    }

    async fn reboot(&mut self) -> Result<()> {
        self.machine.power_off(self.random.random()).await?;
        sleep(Duration::from_millis(self.random.random_range(1..3_000))).await;
        self.machine.start().await?;
        self.world.observe_all().await
    }

    pub async fn create_missing_topics(&mut self) -> Result<()> {
        for topic in TOPICS {
            let catalog = self.world.running_server().catalog();
            if catalog.topic(topic).is_err() {
                // The mnode drops the parent of a split while its database has no topic.
                self.world.oracle.lock().note_vgroups(|vgroup| catalog.database_of(vgroup).is_some());
                self.world.oracle.lock().note_new_topic(topic);
                self.define("CREATE", topic).await?;
                for (vgroup, first) in self.log_firsts(topic).await? {
                    self.world.oracle.lock().note_created(topic, vgroup, first);
                }
            }
        }
        Ok(())
    }

    /// The first retained version of each vgroup of `topic` that answers.
    async fn log_firsts(&self, topic: &'static str) -> Result<Vec<(model::VgroupId, u64)>> {
        let (server, mut firsts) = (self.world.running_server(), Vec::new());
        let id = server.catalog().topic(topic)?.id;
        for vgroup in server.database(schema::database_of(topic))?.log_vgroups() {
            let Ok(vnode) = server.vnode(vgroup) else { continue };
            let Ok(offsets) = vnode.offsets(GROUPS[0], &[id]).await else { continue };
            firsts.push((vgroup, offsets[0].log_first.0));
        }
        Ok(firsts)
    }

    async fn define(&mut self, verb: &str, topic: &'static str) -> Result<()> {
        let filters = self.world.traffic.filters();
        let filter = if topic == QUERY_TOPIC { self.choose(filters) } else { Filter::All };
        self.world.oracle.lock().begin_definition(topic, filter);
        self.execute(&format!("{verb} TOPIC {topic} AS {}", schema::source(topic, filter))).await?;
        // Time advances only once the taps have seen what was read by the old definition.
        sleep(Duration::from_millis(1)).await;
        self.world.oracle.lock().confirm_definition(topic);
        Ok(())
    }

    async fn execute(&self, sql: &str) -> Result<()> {
        self.world.note(sql.to_owned());
        self.world.running_server().execute(sql).await
    }

    fn choose<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.random).unwrap()
    }

    fn choose_habits(&mut self, group: &str) -> Habits {
        if self.world.traffic == Traffic::Busy {
            return Habits::default();
        }
        let commits = if group == MANUAL && self.manual_never_commits {
            Commits::Nothing
        } else {
            self.choose(&[Commits::Positions, Commits::Messages, Commits::Messages, Commits::Nothing])
        };
        Habits { commits, first_poll_after: Duration::from_secs(self.choose(&[0, 0, 2, 7])) }
    }

    fn choose_force(&mut self) -> &'static str {
        if self.random.random_bool(0.7) { "FORCE " } else { "" }
    }

    fn choose_topics(&mut self) -> Topics {
        let first = self.choose(&TOPICS);
        TOPICS.into_iter().filter(|_| self.random.random_bool(0.3)).chain([first]).map(String::from).collect()
    }
}
