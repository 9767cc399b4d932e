//! The end of a run. Once the faults have ended:
//!
//! - Exactly the running applications are members, and each has its topics and knows its vgroups.
//! - Every vgroup has one owner in each group, the shares are even, and the vnodes agree with the mnode.
//! - The groups come to rest within two ticks of a change, and then nothing moves.
//! - Every group has processed every row that it is owed, and new rows wake the readers at once.
//! - A sink can seek to an offset that it has stored, unless a message after it was deleted.
//! - Once all have left, a group without offsets disappears, and every group with one stays.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use client::{Consumer, ConsumerSettings};
use futures::FutureExt as _;
use mnode::{ConsumerAssignment, ROOT};
use model::{Code, ConsumerId, DatabaseInfo, Result, Version, VgroupId};
use tokio::time::{Instant, sleep};
use vnode::subscribe::{ReadOptions, SubscribeRequest};

use crate::application::{Application, Topics};
use crate::common::runtime::ensure;
use crate::oracle::{TICK, Violation};
use crate::schema::{self, DATABASES, EARLY, GROUPS, QUERY_TOPIC, TABLES, TOPICS, Traffic};
use crate::server::Server;
use crate::storm::Storm;
use crate::world::World;

/// Covers the mnode's longest backoff, of 16 ticks, and the timeouts of consumers.
const RECOVERY_TICKS: u32 = 24;
/// A new owner may have to drain the parents of two splits, and the mnode asks about one at each tick.
const DRAIN_TICKS: u32 = 4;
/// Covers leaving, and the minute for which an empty group stays.
const REMOVAL_TICKS: u32 = 40;
const POLL: Duration = Duration::from_millis(100);
/// A group without auto-commit that never commits.
const PASSING: &str = "passing";

pub async fn calm(storm: &mut Storm) -> Result<()> {
    storm.world.note("the faults end".into());
    storm.world.calm_down();
    storm.heal();
    // The mnode retries an unfinished statement at each tick.
    sleep(2 * TICK).await;
    storm.world.observe_all().await?;
    storm.create_missing_topics().await?;
    if storm.world.traffic == Traffic::Quiet {
        // The expiry of a split's parent would move vgroups.
        for database in DATABASES {
            let sql = format!("ALTER DATABASE {database} WAL_RETENTION_PERIOD 3600");
            storm.world.running_server().execute(&sql).await?;
        }
    }
    for group in GROUPS {
        storm.join(group, TOPICS.map(String::from).into())?;
    }
    sleep(RECOVERY_TICKS * TICK).await;

    storm.join(EARLY, Topics::from([QUERY_TOPIC.to_owned()]))?;
    expect_rest(storm).await;
    sleep(DRAIN_TICKS * TICK).await;
    expect_rest(storm).await;

    let server = storm.world.running_server();
    let before = assignments(&server, &storm.applications)?;
    for database in DATABASES {
        for table in 0..TABLES {
            storm.world.write(database, table, 1).await?;
        }
    }
    sleep(TICK).await;
    storm.world.observe_all().await?;
    storm.world.oracle.lock().check_complete();
    sleep(2 * TICK).await;
    if assignments(&server, &storm.applications)? != before {
        storm.world.report(Violation::MovedWithoutNeed);
    }
    seek_to_stored_offsets(&storm.world, &server).await?;
    expect_only_empty_groups_to_go(storm, &server).await
}

/// Leaves the group [`PASSING`] without members and offsets.
async fn seek_to_stored_offsets(world: &World, server: &Server) -> Result<()> {
    let mut settings = ConsumerSettings::new(PASSING);
    settings.enable_auto_commit = false;
    let consumer = Consumer::in_process(Arc::new(server.subscriptions()), settings)?;
    consumer.subscribe(TOPICS).await?;
    for topic in TOPICS {
        for assigned in consumer.assignment(topic).await? {
            let (vgroup, begin) = (VgroupId(assigned.vgroup), assigned.begin.cast_unsigned());
            let offsets = world.oracle.lock().stored_offsets(topic, vgroup, begin);
            for offset in offsets {
                let is_accepted = match consumer.seek(topic, assigned.vgroup, offset.cast_signed()) {
                    Ok(()) => true,
                    Err(error) if error.code() == Code::OffsetOutOfRange => false,
                    Err(error) => return Err(error),
                };
                world.oracle.lock().note_seek(topic, vgroup, offset..begin, is_accepted);
            }
        }
    }
    consumer.close().await
}

async fn expect_only_empty_groups_to_go(storm: &mut Storm, server: &Server) -> Result<()> {
    storm.applications.drain(..).for_each(Application::close);
    sleep(REMOVAL_TICKS * TICK).await;

    // The oracle objects if a vnode has lost an offset.
    storm.world.observe_all().await?;
    let rows = server.mnode().show_subscriptions(ROOT);
    ensure(rows.iter().all(|row| row.group != PASSING), "a group without offsets is removed")?;
    for topic in TOPICS {
        let topic_id = server.catalog().topic(topic)?.id;
        for vgroup in server.database(schema::database_of(topic))?.log_vgroups() {
            for group in GROUPS {
                let offsets = server.vnode(vgroup)?.offsets(group, &[topic_id]).await?;
                let is_listed = rows.iter().any(|row| row.topic == topic && row.group == group);
                ensure(is_listed || offsets[0].committed.is_none(), &format!("{group} stays on {topic}"))?;
            }
        }
    }
    Ok(())
}

fn assignments(server: &Server, applications: &[Application]) -> Result<Vec<ConsumerAssignment>> {
    applications.iter().map(|application| server.mnode().assignment(id(application))).collect()
}

fn id(application: &Application) -> ConsumerId {
    ConsumerId(application.consumer.id())
}

async fn expect_rest(storm: &Storm) {
    let (server, deadline) = (storm.world.running_server(), Instant::now() + 2 * TICK);
    while let Err(error) = check_rest(&server, &storm.applications).await {
        if Instant::now() > deadline {
            return storm.world.report(Violation::NotAtRest(error));
        }
        sleep(POLL).await;
    }
}

async fn check_rest(server: &Server, applications: &[Application]) -> Result<()> {
    ensure(server.mnode().settled().now_or_never().is_some(), "no statement or rebalance is due")?;
    let listed = BTreeSet::from_iter(server.mnode().show_consumers(ROOT).iter().map(|row| row.id));
    ensure(listed == BTreeSet::from_iter(applications.iter().map(id)), "the applications are the members")?;
    let mut shares = BTreeMap::<(String, &str), Vec<Vec<VgroupId>>>::new();
    for (application, assignment) in applications.iter().zip(assignments(server, applications)?) {
        check_member(server, application, &assignment).await?;
        for assigned in &assignment.topics {
            let share = assigned.vgroups.iter().map(|(vgroup, _)| *vgroup).collect();
            shares.entry((assigned.topic.name.clone(), application.member.group)).or_default().push(share);
        }
    }
    for ((topic, group), shares) in &shares {
        let database = server.database(schema::database_of(topic))?;
        ensure(is_fair(&database, shares), &format!("{group} shares {topic} evenly: {shares:?}"))?;
    }
    Ok(())
}

async fn check_member(
    server: &Server,
    application: &Application,
    assignment: &ConsumerAssignment,
) -> Result<()> {
    let (mut topics, mut vgroups) = (Topics::new(), BTreeSet::new());
    for assigned in &assignment.topics {
        topics.insert(assigned.topic.name.clone());
        for &(vgroup, epoch) in &assigned.vgroups {
            vgroups.insert((assigned.topic.name.clone(), vgroup.0));
            let anyone = SubscribeRequest::groupless(assigned.topic.id, Version(0), ReadOptions::default());
            let group = assignment.group.clone();
            // A vnode opens a reader only for the owner that it knows.
            server
                .vnode(vgroup)?
                .subscribe(SubscribeRequest { group, consumer: id(application), epoch, ..anyone })
                .await?;
        }
    }
    let (member, membership) = (application.member, application.consumer.membership());
    ensure(topics == application.topics(), &format!("{member} has its topics: {topics:?}"))?;
    ensure(
        membership.lost.is_none() && membership.vgroups == vgroups,
        &format!("{member} knows {vgroups:?}: {membership:?}"),
    )
}

/// The children of a split go with their parent until the group has drained it, so they do not count.
fn is_fair(database: &DatabaseInfo, shares: &[Vec<VgroupId>]) -> bool {
    let owned = shares.concat();
    let has_one_owner = |vgroup: &VgroupId| owned.iter().filter(|other| *other == vgroup).count() == 1;
    let counts =
        |vgroup: &&VgroupId| database.parent_of(**vgroup).is_none_or(|parent| !owned.contains(&parent));
    let sizes = Vec::from_iter(shares.iter().map(|share| share.iter().filter(counts).count()));
    database.vgroups.iter().chain(&owned).all(has_one_owner)
        && sizes.iter().max().zip(sizes.iter().min()).is_none_or(|(most, least)| most - least <= 1)
}
