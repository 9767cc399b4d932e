//! Problems of nodes, clocks, disks, memory and vgroups.

use std::collections::{BTreeMap, BTreeSet};

use engine::{ClusterOverview, NodeOverview, VgroupOverview};
use routing::{DiskSpace, MemoryUse};

use super::super::facts::{counted, is_online};
use super::Problem;
use crate::ui::{self, Section, Tone, format};

/// Replicas report at slightly different times, so a busy one always seems to lag a little.
pub(in super::super) const REPLICA_LAG_MAX: u64 = 5_000;
const MEMORY_PRESSURE_PERCENT: u64 = 90;
const IDS_SHOWN: usize = 8;

/// What is wrong with a vgroup, worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Offline,
    NoLeader,
    ReadOnly,
    Damaged,
    Lagging,
    Restoring,
}

pub(super) fn find(cluster: &ClusterOverview) -> Vec<Problem> {
    let mut problems = Vec::new();
    if cluster.mnode_leader.is_none() {
        let remedy = "Start a majority of the mnodes. SHOW MNODES lists them.";
        let problem = Problem::new(Tone::Bad, "The mnode has no leader".to_owned(), "#nodes", remedy);
        problems.push(problem.detail("Consumers and schema changes wait."));
    }
    for node in &cluster.nodes {
        let found = [
            offline(node, cluster),
            damaged_mnode(node),
            cold_store(node),
            clock_in_doubt(node),
            low_disk(node),
            memory_pressure(node),
        ];
        problems.extend(found.into_iter().flatten());
    }
    // One entry for each database and fault, because a lost node affects many vgroups alike.
    let mut faults: BTreeMap<(Fault, &str), Vec<(&VgroupOverview, String)>> = BTreeMap::new();
    for vgroup in &cluster.vgroups {
        if let Some((fault, reason)) = fault(vgroup) {
            faults.entry((fault, &vgroup.database)).or_default().push((vgroup, reason));
        }
    }
    problems.extend(faults.iter().map(|((fault, database), vgroups)| describe(*fault, database, vgroups)));
    problems
}

fn offline(node: &NodeOverview, cluster: &ClusterOverview) -> Option<Problem> {
    if node.started_ns.is_some() {
        return None;
    }
    let replicas = cluster.vgroups.iter().flat_map(|vgroup| &vgroup.replicas);
    let count = replicas.filter(|replica| replica.dnode == node.id).count();
    let remedy =
        "Start it, or check the network. If it is lost, join a new node and run DROP DNODE id FORCE.";
    let problem = Problem::new(Tone::Bad, format!("Dnode {} is offline", node.id), "#nodes", remedy);
    Some(problem.detail(format!(
        "{} does not answer. It holds {}.",
        node.endpoint,
        counted(count as u64, "replica")
    )))
}

fn damaged_mnode(node: &NodeOverview) -> Option<Problem> {
    let damage = node.mnode_damage.clone()?;
    let remedy =
        "A replicated mnode repairs itself. Otherwise back up the databases and run tidemark verify.";
    let title = format!("Dnode {} has damaged metadata", node.id);
    Some(Problem::new(Tone::Bad, title, "#nodes", remedy).detail(damage))
}

fn cold_store(node: &NodeOverview) -> Option<Problem> {
    let (tier, id) = (node.tier.as_ref()?, node.id);
    let (tone, title, remedy, detail) = if tier.url.is_none() && tier.remote_files > 0 {
        let remedy = "Put [tiering] back into its configuration, and restart it.";
        let detail = format!("It cannot read {}.", counted(tier.remote_files, "remote file"));
        (Tone::Bad, format!("Dnode {id} has no cold store"), remedy, detail)
    } else if tier.lost_files > 0 {
        let remedy = "Replicas repair each other. Otherwise put the objects back, or run DROP DAMAGED FILE.";
        let detail = format!("It cannot read {}.", counted(tier.lost_files, "remote file"));
        (Tone::Bad, format!("Dnode {id} has lost objects in the cold store"), remedy, detail)
    } else {
        let remedy = "Check the store, the credentials and the network. Queries of old rows fail meanwhile.";
        (
            Tone::Warning,
            format!("The cold store fails on dnode {id}"),
            remedy,
            tier.last_error.clone().filter(|_| tier.is_failing)?,
        )
    };
    Some(Problem::new(tone, title, "#tiering", remedy).detail(detail))
}

fn clock_in_doubt(node: &NodeOverview) -> Option<Problem> {
    let clock = node.clock?;
    let (tone, remedy) = if clock.agreement.offset_ms() != 0 {
        (Tone::Bad, "Correct the wrong clock. SHOW CLOCKS compares them.")
    } else if clock.grace_left_ms > 0 {
        (
            Tone::Warning,
            "If SHOW CLOCKS shows the right time, run CONFIRM CLOCK. Otherwise correct the clock.",
        )
    } else {
        return None;
    };
    let title = format!("The clock of dnode {} is in doubt", node.id);
    Some(Problem::new(tone, title, "#nodes", remedy).detail(clock.note()))
}

/// A small share of a large disk is still much space, so both the share and the size must be low.
pub(in super::super) fn disk_tone(disk: DiskSpace) -> Tone {
    let is_below = |percent: u64, bytes| disk.free_bytes < (disk.total_bytes / 100 * percent).min(bytes);
    if is_below(3, 2 << 30) {
        Tone::Bad
    } else if is_below(10, 20 << 30) {
        Tone::Warning
    } else {
        Tone::Good
    }
}

fn low_disk(node: &NodeOverview) -> Option<Problem> {
    let disk = node.load.as_ref()?.disk.filter(|disk| disk_tone(*disk) != Tone::Good)?;
    let remedy =
        "Writes fail on a full disk. Add space, or lower KEEP or WAL_RETENTION_PERIOD and run TRIM DATABASE.";
    let problem =
        Problem::new(disk_tone(disk), format!("Dnode {} is low on disk space", node.id), "#nodes", remedy);
    Some(problem.detail(format!(
        "{} of {} are free.",
        format::bytes(disk.free_bytes),
        format::bytes(disk.total_bytes)
    )))
}

fn is_tight(bytes: u64, bytes_max: u64) -> bool {
    bytes > bytes_max / 100 * MEMORY_PRESSURE_PERCENT
}

pub(in super::super) fn memory_tone(memory: MemoryUse) -> Tone {
    let is_tight = is_tight(memory.storage_bytes, memory.storage_bytes_max)
        || is_tight(memory.query_bytes, memory.query_bytes_max);
    if is_tight { Tone::Warning } else { Tone::Good }
}

fn memory_pressure(node: &NodeOverview) -> Option<Problem> {
    let memory = node.load.as_ref()?.memory;
    let (holder, bytes, bytes_max, remedy) = if is_tight(memory.storage_bytes, memory.storage_bytes_max) {
        let remedy = "Writes wait for flushes at the limit. Raise memory_bytes, or lower CACHESIZE.";
        ("Memtables and caches", memory.storage_bytes, memory.storage_bytes_max, remedy)
    } else if is_tight(memory.query_bytes, memory.query_bytes_max) {
        let remedy =
            "Queries fail at the limit. End large ones with KILL QUERY, or raise query_memory_bytes.";
        ("Queries", memory.query_bytes, memory.query_bytes_max, remedy)
    } else {
        return None;
    };
    let problem =
        Problem::new(Tone::Warning, format!("Dnode {} is short of memory", node.id), "#nodes", remedy);
    Some(problem.detail(format!("{holder} use {} of {}.", format::bytes(bytes), format::bytes(bytes_max))))
}

/// A replica on an offline node is no fault of its own, because the node is listed.
fn fault(vgroup: &VgroupOverview) -> Option<(Fault, String)> {
    let replicas = || vgroup.replicas.iter();
    let note = |status: Option<&str>| {
        let mut matching = replicas().filter(|replica| status.is_none_or(|status| replica.status == status));
        matching.find_map(|replica| Some(format!("On dnode {}: {}", replica.dnode, replica.note.as_ref()?)))
    };
    if !is_online(vgroup) {
        let has_majority =
            2 * replicas().filter(|replica| replica.lag.is_some()).count() > vgroup.replicas.len();
        return Some((
            if has_majority { Fault::NoLeader } else { Fault::Offline },
            note(None).unwrap_or_default(),
        ));
    }
    let lagging = || {
        let (lag, dnode) = replicas().filter_map(|replica| Some((replica.lag?, replica.dnode))).max()?;
        (lag > REPLICA_LAG_MAX).then(|| format!("Dnode {dnode} is {} behind.", counted(lag, "write")))
    };
    (vgroup.write_error.clone().map(|error| (Fault::ReadOnly, error)))
        .or_else(|| Some((Fault::Damaged, note(Some("damaged"))?)))
        .or_else(|| Some((Fault::Lagging, lagging()?)))
        .or_else(|| Some((Fault::Restoring, note(Some("restoring"))?)))
}

fn describe(fault: Fault, database: &str, vgroups: &[(&VgroupOverview, String)]) -> Problem {
    let (tone, what, remedy) = match fault {
        Fault::Offline => (
            Tone::Bad,
            "offline vgroups",
            "They serve no requests. Start their nodes. If files are damaged, stop the node and run tidemark verify.",
        ),
        Fault::NoLeader => (
            Tone::Bad,
            "vgroups without a leader",
            "An election takes a few seconds. If this lasts, check the load and the network between the nodes.",
        ),
        Fault::ReadOnly => (
            Tone::Bad,
            "read-only vgroups",
            "Free disk space or repair the disk. This clears with the next write that succeeds.",
        ),
        Fault::Damaged => (
            Tone::Bad,
            "damaged replicas",
            "A replicated vgroup repairs itself. Otherwise restore the file and restart, or give it up with DROP DAMAGED FILE.",
        ),
        Fault::Lagging => (
            Tone::Warning,
            "lagging replicas",
            "Check that node's disk and network. Do not restart another node until it has caught up.",
        ),
        Fault::Restoring => (
            Tone::Neutral,
            "replicas that are being restored",
            "Do not restart another node until they are done.",
        ),
    };
    let mut ids =
        Vec::from_iter(vgroups.iter().take(IDS_SHOWN).map(|(vgroup, _)| vgroup.id.to_string())).join(", ");
    if vgroups.len() > IDS_SHOWN {
        ids += &format!(" and {} more", vgroups.len() - IDS_SHOWN);
    }
    let reasons = BTreeSet::from_iter(vgroups.iter().map(|(_, reason)| reason.trim_end_matches('.')));
    let reasons = reasons.into_iter().filter(|reason| !reason.is_empty());
    let reasons = Vec::from_iter(reasons.map(|reason| format!(" {reason}."))).concat();
    let href = ui::href(Section::Overview.path(), &[("database", database)]) + "#vgroups";
    let noun = if vgroups.len() == 1 { "Vgroup" } else { "Vgroups" };
    Problem::new(tone, format!("Database {database} has {what}"), href, remedy)
        .detail(format!("{noun} {ids}.{reasons}"))
}
