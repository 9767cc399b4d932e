use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use mnode::SweepToken;
use model::DnodeId;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use store::cold::{ColdStore, ListedObject, MemoryStore, ObjectName};
use wal::{Disk, StdDisk};

use super::*;
use crate::local::data_dir::DataDir;
use crate::local::tier::marker::{MarkedStore, marker_key};

const STORE_ID: u64 = 7;
const NODES: usize = 3;
const HOUR_NS: i64 = 3_600_000_000_000;
const UNUSED_HOURS: i64 = 3;

fn name(number: u128) -> ObjectName {
    ObjectName { store: STORE_ID, number }
}

/// A cluster and its store. While `chaos` is on, any call can fail before or after its effect, and stubs move between calls.
#[derive(Clone, Debug)]
struct World {
    state: Arc<Mutex<State>>,
    memory: MemoryStore,
    clock: Arc<SystemClock>,
}

#[derive(Debug)]
struct State {
    rng: StdRng,
    chaos: bool,
    token: SweepToken,
    nodes: [Census; NODES],
    silent: Option<usize>,
    /// A stub that has left its node, and the node that is receiving it.
    travelling: Option<((u64, u128), usize)>,
    /// When each object lost its last stub.
    dropped_ns: BTreeMap<u128, i64>,
    uploaded: u128,
    /// Writes that have timed out, and may still arrive.
    late: Vec<(String, Bytes)>,
}

impl World {
    fn new(seed: u64, memory: MemoryStore) -> Self {
        let state = State {
            rng: StdRng::seed_from_u64(seed),
            chaos: false,
            token: SweepToken::default(),
            nodes: std::array::from_fn(|_| Census { stamp: Some(0), ..Census::default() }),
            silent: None,
            travelling: None,
            dropped_ns: BTreeMap::new(),
            uploaded: 0,
            late: Vec::new(),
        };
        let clock = Arc::new(SystemClock::simulated(500_000 * HOUR_NS));
        Self { state: Arc::new(Mutex::new(state)), memory, clock }
    }

    /// A cluster that has the marker and one unused object.
    fn used() -> Self {
        let world = Self::new(0, MemoryStore::default());
        for key in [marker_key(STORE_ID), name(1).key(0)] {
            world.memory.replace(&key, Some(Bytes::new()));
        }
        world.state.lock().dropped_ns.insert(1, world.clock.now_ns());
        world
    }

    /// Each call is that of a new leader, which remembers nothing.
    async fn run(&self, writes_marker: bool) -> Result<Swept> {
        let store = MarkedStore::new(Arc::new(self.clone()), "memory");
        let (random, unused) =
            (self.state.lock().rng.random(), Duration::from_secs(UNUSED_HOURS.cast_unsigned() * 3_600));
        let round =
            Round { context: self, store: &store, store_id: STORE_ID, clock: &self.clock, unused, random };
        if writes_marker {
            round.write_marker().await.map(|()| Swept::default())
        } else {
            round.sweep().await
        }
    }

    async fn sweep_after(&self, hours: i64) -> Result<Swept> {
        self.clock.advance_ns(hours * HOUR_NS);
        self.run(false).await
    }

    /// Lets the cluster take a step, and may fail.
    fn disturb(&self) -> Result<()> {
        let state = &mut *self.state.lock();
        if !state.chaos {
            return Ok(());
        }
        let (at, to) = (state.rng.random_range(0..NODES), state.rng.random_range(0..NODES));
        match state.rng.random_range(0..60) {
            0 => return Err(Error::of(Code::ColdStoreUnavailable)),
            1..=3 => {
                state.uploaded += 1;
                state.nodes[at].uploads.push((STORE_ID, state.uploaded));
                for part in 0..2 {
                    self.memory.replace(&name(state.uploaded).key(part), Some(Bytes::new()));
                }
            }
            4..=9 => {
                let node = &mut state.nodes[at];
                node.stubs.extend(node.uploads.pop());
            }
            10 | 11 => state
                .dropped_ns
                .extend(state.nodes[at].stubs.pop().map(|(_, number)| (number, self.clock.now_ns()))),
            12 | 13 if state.travelling.is_none() => {
                state.travelling = state.nodes[at].stubs.pop().map(|stub| (stub, to));
                for node in [at, to] {
                    state.nodes[node].stamp = state.nodes[node].stamp.map(|stamp| stamp + 1);
                }
            }
            14 => {
                if let Some((key, bytes)) = state.late.pop() {
                    self.memory.replace(&key, Some(bytes));
                }
            }
            15..=25 => state.arrive(),
            _ => {}
        }
        Ok(())
    }

    fn objects(&self) -> BTreeSet<u128> {
        self.memory.objects().keys().filter_map(|key| Some(ObjectName::from_key(key)?.number)).collect()
    }
}

impl State {
    fn arrive(&mut self) {
        if let Some((stub, to)) = self.travelling.take() {
            self.nodes[to].stubs.push(stub);
        }
    }
}

impl SweepContext for World {
    fn leads(&self) -> bool {
        true
    }

    fn token(&self) -> BoxFuture<'_, Result<SweepToken>> {
        Box::pin(async move { self.disturb().map(|()| self.state.lock().token) })
    }

    fn replace_token(&self, expected: SweepToken, next: SweepToken) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            self.disturb()?;
            assert_eq!(std::mem::replace(&mut self.state.lock().token, next), expected);
            self.disturb()
        })
    }

    fn dnodes(&self) -> Result<Vec<DnodeId>> {
        Ok(vec![DnodeId(0), DnodeId(1), DnodeId(2)])
    }

    fn census(&self, dnode: DnodeId, _scope: Scope) -> BoxFuture<'_, Result<Census>> {
        Box::pin(async move {
            self.disturb()?;
            let (state, at) = (self.state.lock(), usize::try_from(dnode.0).unwrap());
            if state.silent == Some(at) {
                return Err(Error::of(Code::DnodeOffline));
            }
            let is_receiving = state.travelling.is_some_and(|(_, to)| to == at);
            Ok(Census { stamp: state.nodes[at].stamp.filter(|_| !is_receiving), ..state.nodes[at].clone() })
        })
    }
}

impl ColdStore for World {
    fn put(&self, key: &str, bytes: Bytes) -> BoxFuture<'static, Result<()>> {
        let (world, key) = (self.clone(), key.to_owned());
        Box::pin(async move {
            world.disturb().inspect_err(|_| world.state.lock().late.push((key.clone(), bytes.clone())))?;
            world.memory.put(&key, bytes).await?;
            world.disturb()
        })
    }

    fn get(&self, key: &str, range: Range<u64>) -> BoxFuture<'static, Result<Bytes>> {
        self.memory.get(key, range)
    }

    fn length(&self, key: &str) -> BoxFuture<'static, Result<Option<u64>>> {
        self.memory.length(key)
    }

    fn list(&self, prefix: &str) -> BoxFuture<'static, Result<Vec<ListedObject>>> {
        self.memory.list(prefix)
    }

    /// Checks the invariant: no object is deleted before it has been unused for the whole time.
    fn delete(&self, key: &str) -> BoxFuture<'static, Result<()>> {
        if let Some(name) = ObjectName::from_key(key) {
            let dropped_ns = self.state.lock().dropped_ns.get(&name.number).copied();
            assert!(
                dropped_ns
                    .is_some_and(|dropped_ns| self.clock.now_ns() - dropped_ns >= UNUSED_HOURS * HOUR_NS),
                "{key}"
            );
        }
        let (world, key) = (self.clone(), key.to_owned());
        Box::pin(async move {
            world.disturb()?;
            world.memory.delete(&key).await
        })
    }
}

#[tokio::test(start_paused = true)]
async fn sweeps_delete_exactly_the_unused_objects_whatever_fails_or_moves() {
    let mut deleted = 0;
    for seed in 0..40 {
        println!("seed {seed}");
        let world = World::new(seed, MemoryStore::default());
        world.run(true).await.unwrap();
        world.state.lock().chaos = true;
        for round in 0..40 {
            let Ok(swept) = world.sweep_after(1 + round % 4).await else { continue };
            deleted += swept.deleted;
            // One miss would delete nothing yet, so the list itself is checked.
            let stored = world
                .memory
                .objects()
                .get(&format::unused_key(STORE_ID))
                .and_then(|text| format::decode(text));
            let state = world.state.lock();
            assert!(
                stored.unwrap_or_default().keys().all(|name| state.dropped_ns.contains_key(&name.number))
            );
        }

        // No failure has stopped the sweeps for good.
        world.state.lock().chaos = false;
        world.state.lock().arrive();
        for hours in [0, UNUSED_HOURS] {
            world.sweep_after(hours).await.unwrap();
        }
        let state = world.state.lock();
        let used = (1..=state.uploaded).filter(|number| !state.dropped_ns.contains_key(number));
        assert_eq!(world.objects(), BTreeSet::from_iter(used));
    }
    assert!(deleted > 0);
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_a_reason_to_postpone_or_a_jump_of_the_clock_deletes_nothing() {
    let world = World::used();
    assert_eq!(world.sweep_after(0).await.unwrap().unused, 1);
    world.clock.jump_ns(100 * HOUR_NS);
    world.clock.end_grace();
    assert_eq!(world.sweep_after(0).await.unwrap().unused, 1);
    world.state.lock().silent = Some(2);
    assert!(world.sweep_after(UNUSED_HOURS).await.unwrap_err().message().contains("dnode 2 does not answer"));
    world.state.lock().silent = None;
    world.state.lock().nodes[1].doubt = Some("a reason".to_owned());
    assert_eq!(world.sweep_after(0).await.unwrap_err().message(), "on dnode 1, a reason");
    world.state.lock().nodes[1].doubt = None;
    assert_eq!(world.sweep_after(1).await.unwrap().deleted, 1);
}

#[tokio::test(start_paused = true)]
async fn a_copy_stops_all_sweeps_until_the_operator_removes_the_marker() {
    let original = World::used();
    original.sweep_after(0).await.unwrap();
    let copy = World::new(1, original.memory.clone());
    copy.state.lock().token = original.state.lock().token;
    copy.sweep_after(0).await.unwrap();
    for world in [&original, &copy, &original] {
        assert!(
            world
                .sweep_after(UNUSED_HOURS)
                .await
                .unwrap_err()
                .help()
                .contains("0000000000000007/sweeps-stopped")
        );
    }

    // The waiting time starts again.
    original.memory.replace(&format::stop_key(STORE_ID), None).unwrap();
    assert_eq!(original.sweep_after(0).await.unwrap().unused, 1);
    assert_eq!(original.sweep_after(UNUSED_HOURS).await.unwrap().deleted, 1);
    copy.sweep_after(0).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_recovered_server_stops_the_sweeps_of_its_old_cluster() {
    let old = World::used();
    let store = MarkedStore::new(Arc::new(old.memory.clone()), "memory");
    let census = Census { stubs: vec![(STORE_ID, 1)], ..Census::default() };
    round::stop_other_sweeps(&store, STORE_ID, &census).await.unwrap();
    assert_eq!(old.memory.requests().all, 0);
    assert_eq!(old.sweep_after(0).await.unwrap().unused, 1);

    round::stop_other_sweeps(&store, STORE_ID + 1, &census).await.unwrap();
    assert!(old.sweep_after(UNUSED_HOURS).await.unwrap_err().help().contains("sweeps-stopped"));
    assert_eq!(old.objects(), BTreeSet::from([1]));
}

#[tokio::test(start_paused = true)]
async fn another_store_gets_the_marker_only_if_no_node_has_a_stub() {
    let world = World::new(0, MemoryStore::default());
    assert_eq!(world.sweep_after(0).await.unwrap(), Swept::default());
    assert!(world.memory.objects().is_empty());
    world.state.lock().silent = Some(0);
    world.run(true).await.unwrap();

    world.memory.replace(&marker_key(STORE_ID), None).unwrap();
    world.run(true).await.unwrap_err();
    world.state.lock().silent = None;
    world.state.lock().nodes[0].stubs.push((STORE_ID, 1));
    for writes_marker in [true, false] {
        assert_eq!(world.run(writes_marker).await.unwrap_err().code(), Code::ColdStoreUnavailable);
    }
    assert!(world.memory.objects().is_empty());
    world.state.lock().nodes[0].stubs.clear();
    world.run(true).await.unwrap();
    world.sweep_after(0).await.unwrap();
}

#[test]
fn stubs_are_found_in_temporary_and_linked_directories_and_a_transit_changes_the_stamp() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (data_dir, disk): (_, Arc<dyn Disk>) = (DataDir::open(dir.path()).unwrap(), Arc::new(StdDisk));
    let before = data_dir.transit_stamp().unwrap();
    let scratch = data_dir.scratch(&disk).unwrap();
    assert_eq!(data_dir.transit_stamp(), None);
    let scratch = scratch.settled();
    assert_ne!(data_dir.transit_stamp().unwrap(), before);

    for (number, parent) in
        [(1, dir.path().join("vnode/2").as_path()), (2, scratch.path()), (3, other.path())]
    {
        std::fs::create_dir_all(parent.join("data")).unwrap();
        std::fs::write(parent.join("data").join(name(number).stub_name("1.parquet")), "").unwrap();
    }
    std::os::unix::fs::symlink(other.path(), dir.path().join("vnode/3")).unwrap();
    let mut stubs = BTreeSet::new();
    census::find_stubs(&*disk, dir.path(), 0, &mut stubs).unwrap();
    assert_eq!(stubs, BTreeSet::from([1, 2, 3].map(name)));

    // A link that cannot be followed may hide stubs.
    std::os::unix::fs::symlink("4", dir.path().join("vnode/4")).unwrap();
    assert_eq!(census::find_stubs(&*disk, dir.path(), 0, &mut stubs).unwrap_err().code(), Code::Io);
}

#[test]
fn the_format_is_fixed_and_other_keys_are_left_alone() {
    let unused = format::UnusedSince::from([(name(9), 5)]);
    let text = format::encode(&unused);
    assert!(text.starts_with("0000000000000007-00000000000000000000000000000009 5\ncrc32 "), "{text}");
    assert_eq!(format::decode(text.as_bytes()), Some(unused));
    assert_eq!(format::decode(text.replace(" 5\n", " 4\n").as_bytes()), None);

    let part = "00000000000000000000000000000009.0";
    let keys = ["marker", "unused", "token.0000000100000002", "token.3", "notes", part, &format!("{part}~1")];
    let listed = keys.map(|key| ListedObject { key: format!("0000000000000007/{key}"), bytes: 1 });
    let listing = format::Listing::of(STORE_ID, listed.to_vec());
    assert!(listing.has_marker && !listing.is_stopped);
    assert_eq!((listing.tokens, listing.unused_bytes), (vec![0x1_0000_0002], Some(1)));
    assert_eq!(listing.objects, BTreeMap::from([(name(9), listed[5..].to_vec())]));
}
