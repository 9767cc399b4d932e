use engine::{
    ClusterOverview, GroupBacklog, HolderKind, HolderStatus, NodeOverview, ReplicaOverview, Unread,
    VgroupOverview,
};
use model::rules::Severity;
use model::{ClockAgreement, ClockStatus, Code, DnodeId, Error, VgroupId};
use routing::{DiskSpace, DnodeLoad, MemoryUse, TierReport};
use services::AlarmCount;

use super::super::facts::{Queue, Task};
use super::*;
use crate::health::Group;

const GIB: u64 = 1 << 30;

/// Three nodes, and four vgroups of `power` that dnode 1 leads.
fn healthy() -> Facts {
    let dnodes = [1, 2, 3].map(DnodeId);
    let node = |id| NodeOverview {
        id,
        endpoint: format!("n{id}:6030"),
        started_ns: Some(0),
        is_leaving: false,
        mnode_damage: None,
        tier: Some(TierReport::default()),
        clock: Some(ClockStatus::default()),
        load: Some(DnodeLoad {
            dnode: id,
            time_ns: 0,
            disk: Some(DiskSpace { free_bytes: 50 * GIB, total_bytes: 100 * GIB }),
            memory: MemoryUse { storage_bytes_max: GIB, query_bytes_max: GIB, ..MemoryUse::default() },
            process_bytes: None,
            replicas: Vec::new(),
        }),
    };
    let replica = |dnode| ReplicaOverview { dnode, status: "follower", note: None, lag: Some(40) };
    let vgroup = |id| VgroupOverview {
        id: VgroupId(id),
        database: "power".to_owned(),
        is_retired: false,
        leader: Some(DnodeId(1)),
        counts: Some(Default::default()),
        write_error: None,
        replicas: dnodes.map(replica).into(),
    };
    let (nodes, vgroups) = (dnodes.map(node).into(), (2..6).map(vgroup).collect());
    let cluster = ClusterOverview { nodes, vgroups, databases: Vec::new(), mnode_leader: Some(DnodeId(1)) };
    Facts { cluster, ..Facts::default() }
}

fn kill(facts: &mut Facts, index: usize) {
    let node = &mut facts.cluster.nodes[index];
    (node.started_ns, node.clock, node.load) = (None, None, None);
    for replica in facts.cluster.vgroups.iter_mut().map(|vgroup| &mut vgroup.replicas[index]) {
        (replica.status, replica.lag) = ("offline", None);
    }
}

fn listed(facts: &Facts) -> Vec<String> {
    find(facts).iter().map(|problem| format!("{}: {}", problem.tone.class(), problem.title)).collect()
}

fn task(name: &str, state: &str) -> Task {
    Task { name: name.to_owned(), state: state.to_owned(), ..Task::default() }
}

fn queue(name: &str, last_error: &str) -> Queue {
    Queue { name: name.to_owned(), last_error: last_error.to_owned(), ..Queue::default() }
}

fn alarm(status: &str, severity: Severity) -> AlarmCount {
    AlarmCount { status: status.to_owned(), severity, count: 2 }
}

#[test]
fn deliberate_and_passing_states_are_no_problems() {
    let facts = Facts {
        integrations: vec![Task { oldest_ms: 999_000, ..task("off", "Disabled") }, task("new", "Pending")],
        queues: vec![Queue { failed: 3, successful: 900, ..queue("Main", "an old error") }],
        chains: vec![task("new", "Pending")],
        streams: vec![task("stopped", "paused")],
        alarms: vec![alarm("CLEARED_UNACK", Severity::Critical)],
        ..healthy()
    };
    assert_eq!(listed(&facts), [""; 0]);
}

#[test]
fn a_wrong_clock_is_worse_than_a_grace_period() {
    let mut facts = healthy();
    let agreement = ClockAgreement::Outvoted { offset_ms: 60_000 };
    facts.cluster.nodes[0].clock = Some(ClockStatus { grace_left_ms: 1, ..ClockStatus::default() });
    facts.cluster.nodes[1].clock = Some(ClockStatus { agreement, ..ClockStatus::default() });
    assert_eq!(
        listed(&facts),
        ["bad: The clock of dnode 2 is in doubt", "warning: The clock of dnode 1 is in doubt"]
    );
}

#[test]
fn a_lost_node_is_one_problem_until_vgroups_lose_their_majority() {
    let mut facts = healthy();
    kill(&mut facts, 2);
    assert_eq!(listed(&facts), ["bad: Dnode 3 is offline"]);
    facts.cluster.vgroups[0].leader = None;
    assert_eq!(listed(&facts)[1], "bad: Database power has vgroups without a leader");

    kill(&mut facts, 1);
    facts.cluster.mnode_leader = None;
    facts.cluster.vgroups.iter_mut().for_each(|vgroup| vgroup.leader = None);
    facts.unknown = ["queues", "alarms"].map(|source| (source, Error::of(Code::Unreachable))).into();
    let expected = [
        "bad: The mnode has no leader",
        "bad: Dnode 2 is offline",
        "bad: Dnode 3 is offline",
        "bad: Database power has offline vgroups",
        "warning: Could not check queues, alarms",
    ];
    assert_eq!(listed(&facts), expected);
    assert!(find(&facts)[3].detail.starts_with("Vgroups 2, 3, 4, 5."));
}

#[test]
fn faults_of_replicas_and_resources_are_listed_worst_first() {
    let mut facts = healthy();
    let ClusterOverview { nodes, vgroups, .. } = &mut facts.cluster;
    nodes[0].load.as_mut().unwrap().memory.query_bytes = GIB;
    nodes[1].load.as_mut().unwrap().disk.as_mut().unwrap().free_bytes = GIB;
    vgroups[0].replicas[1].lag = Some(REPLICA_LAG_MAX + 1);
    vgroups[1].write_error = Some("No disk space".to_owned());
    for (vgroup, status) in vgroups[2..].iter_mut().zip(["restoring", "damaged"]) {
        vgroup.replicas[2] =
            ReplicaOverview { dnode: DnodeId(3), status, note: Some("why".to_owned()), lag: None };
    }
    let expected = [
        "bad: Dnode 2 is low on disk space",
        "bad: Database power has read-only vgroups",
        "bad: Database power has damaged replicas",
        "warning: Dnode 1 is short of memory",
        "warning: Database power has lagging replicas",
        "neutral: Database power has replicas that are being restored",
    ];
    assert_eq!(listed(&facts), expected);
}

#[test]
fn damage_of_the_mnode_is_listed_with_its_file() {
    let mut facts = healthy();
    facts.cluster.nodes[1].mnode_damage = Some("file=mnode/wal/0.log".to_owned());
    assert_eq!(listed(&facts), ["bad: Dnode 2 has damaged metadata"]);
    assert!(find(&facts)[0].detail.contains("0.log"));
}

#[test]
fn each_node_has_the_worst_fault_of_its_cold_store() {
    let mut facts = healthy();
    let (url, last_error) = (Some("s3://b".to_owned()), Some("timeout".to_owned()));
    let failing = TierReport { url, last_error, is_failing: true, remote_files: 2, ..TierReport::default() };
    facts.cluster.nodes[1].tier = Some(TierReport { lost_files: 1, ..failing.clone() });
    facts.cluster.nodes[2].tier = Some(TierReport { url: None, ..failing.clone() });
    facts.cluster.nodes[0].tier = Some(failing);
    let expected = [
        "bad: Dnode 2 has lost objects in the cold store",
        "bad: Dnode 3 has no cold store",
        "warning: The cold store fails on dnode 1",
    ];
    assert_eq!(listed(&facts), expected);
    assert_eq!(find(&facts)[2].detail, "timeout");
    facts.cluster.nodes[0].tier.as_mut().unwrap().is_failing = false;
    assert_eq!(listed(&facts), expected[..2]);
}

#[test]
fn a_disk_is_low_by_share_and_by_size() {
    let tone = |free, total| disk_tone(DiskSpace { free_bytes: free * GIB, total_bytes: total * GIB });
    let tones = [tone(1, 2), tone(100, 10_000), tone(9, 100), tone(1, 100), tone(0, 1)];
    assert_eq!(tones, [Tone::Good, Tone::Good, Tone::Warning, Tone::Bad, Tone::Bad]);
}

#[test]
fn failing_consumers_are_listed_with_links() {
    let group = |name: &str, versions, skipped| Group {
        backlog: GroupBacklog {
            topic: "t".into(),
            group: name.into(),
            versions,
            skipped,
            oldest_ms: (versions > 0).then_some(10_000),
            ..Default::default()
        },
        ..Group::default()
    };
    let facts = Facts {
        groups: Some(vec![
            group("small", 1, 0),
            group("large", 9, 0),
            group("a&b", 0, 4),
            group("idle", 0, 0),
        ]),
        integrations: vec![
            Task { oldest_ms: 60_000, ..task("slow", "Active") },
            Task { reason: "é".repeat(999), ..task("down", "Failed") },
        ],
        sources: vec![task("fine", "Active"), Task { is_degraded: true, ..task("in", "Active") }],
        queues: vec![
            queue("P", "error[0x0001]: the queue is paused: its owner is disabled"),
            Queue { stuck_partitions: 1, ..queue("S", "") },
            Queue { failed: 2, successful: 1, ..queue("F", "") },
        ],
        chains: vec![task("c", "Failed")],
        streams: vec![task("s", "failed"), Task { ignored_rows: 8_759, ..task("h", "ready") }],
        alarms: vec![alarm("ACTIVE_ACK", Severity::Critical), alarm("ACTIVE_UNACK", Severity::Minor)],
        ..healthy()
    };
    let expected = [
        "bad: Group a&b on topic t has lost unread records",
        "bad: Integration down has failed",
        "bad: Rule chain c has failed",
        "bad: Queue P is paused",
        "bad: Queue S is stuck",
        "bad: Stream s has failed",
        "warning: Group large on topic t has no members",
        "warning: Group small on topic t has no members",
        "warning: Integration slow is behind",
        "warning: Source in cannot read or store messages",
        "warning: Queue F fails most of its messages",
        "warning: 4 active alarms",
        "neutral: Stream h has ignored 8,759 rows",
    ];
    assert_eq!(listed(&facts), expected);
    let problems = find(&facts);
    assert_eq!(problems[0].href, "/console/group?topic=t&name=a%26b");
    assert_eq!(problems[1].detail.chars().count(), DETAIL_CHARS_MAX + 1);
    assert_eq!(problems[11].detail, "By severity: 2 critical, 2 minor.");
}

#[test]
fn a_reader_is_listed_on_the_last_day_of_its_unread_records() {
    const HOUR_S: i64 = 3_600;
    let holder = |kind, name: &str, period_s, left_s: i64| HolderStatus {
        kind,
        name: name.to_owned(),
        topic: None,
        database: "power".to_owned(),
        period_s: Some(period_s),
        unread: Unread { held_bytes: GIB, expires_ns: Some(left_s * 1_000_000_000) },
    };
    let holders = vec![
        holder(HolderKind::Stream, "paused", 168 * HOUR_S, 23 * HOUR_S),
        holder(HolderKind::Integration, "disabled", 168 * HOUR_S, 25 * HOUR_S),
        holder(HolderKind::Alert, "healthy", HOUR_S, HOUR_S - 5),
        holder(HolderKind::Queue, "stuck", HOUR_S, 600),
        HolderStatus { period_s: None, ..holder(HolderKind::Queue, "bounded", 0, HOUR_S) },
    ];
    assert_eq!(
        listed(&Facts { holders, ..healthy() }),
        [
            "bad: Stream paused is about to lose unread records",
            "bad: Queue stuck is about to lose unread records",
            "bad: Queue bounded is about to lose unread records"
        ]
    );
}
