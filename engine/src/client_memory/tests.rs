//! Except for the last test, no runtime is running, and the tests tick by hand.

use futures::FutureExt as _;
use futures::future::{BoxFuture, MaybeDone, maybe_done};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::eviction::{BACKLOG_TICKS_MAX, STALL_TICKS, UPLOAD_STALL_TICKS_MIN};
use super::*;

const MIB: usize = 1 << 20;
const LIMIT: usize = 32 * MIB;
const SMALL: usize = ClientMemory::SMALL_BYTES;

/// A client that reserves once, and then holds its memory.
struct Upload {
    account: ClientAccount,
    bytes: usize,
    reservation: MaybeDone<BoxFuture<'static, Reservation>>,
    evicted: BoxFuture<'static, Error>,
}

impl Upload {
    fn start(memory: &ClientMemory, bytes: usize) -> Self {
        Self::of(memory.account("test"), bytes)
    }

    fn of(account: ClientAccount, bytes: usize) -> Self {
        let reservation = maybe_done(account.reserve(bytes).map(Result::unwrap).boxed());
        let mut upload = Self { evicted: account.evicted(), account, bytes, reservation };
        upload.is_admitted();
        assert!(!upload.is_evicted());
        upload
    }

    fn is_admitted(&mut self) -> bool {
        (&mut self.reservation).now_or_never().is_some()
    }

    fn is_evicted(&mut self) -> bool {
        (&mut self.evicted).now_or_never().is_some()
    }
}

/// A subscriber whose queue holds shared messages.
#[derive(Default)]
struct Subscriber {
    queue: Mutex<Vec<Arc<MemoryCharge>>>,
    progress: AtomicUsize,
    is_paused: AtomicBool,
    is_evicted: AtomicBool,
}

impl Holder for Subscriber {
    fn holding(&self) -> Holding {
        let backlog_bytes = self.queue.lock().len() * MIB;
        let bytes = if self.is_paused.load(Relaxed) { 0 } else { backlog_bytes };
        Holding { bytes, backlog_bytes, progress: self.progress.load(Relaxed), is_upload: false }
    }

    fn evict(&self, _: &Error) {
        self.queue.lock().clear();
        self.is_evicted.store(true, Relaxed);
    }
}

/// `count` subscribers that hold the same messages of 1 MiB.
fn subscribers(memory: &ClientMemory, count: usize, messages: usize) -> Vec<(Arc<Subscriber>, HolderWatch)> {
    let messages = Vec::from_iter((0..messages).map(|_| Arc::new(MemoryCharge::default())));
    let subscribe = |_| {
        messages.iter().for_each(|charge| memory.charge_shared(charge, MIB));
        let subscriber =
            Arc::new(Subscriber { queue: Mutex::new(messages.clone()), ..Subscriber::default() });
        let watch = memory.watch("test", Arc::<Subscriber>::downgrade(&subscriber));
        (subscriber, watch)
    };
    (0..count).map(subscribe).collect()
}

fn evictions(subscribers: &[(Arc<Subscriber>, HolderWatch)]) -> usize {
    subscribers.iter().filter(|(subscriber, _)| subscriber.is_evicted.load(Relaxed)).count()
}

#[test]
fn random_uploads_stay_within_the_budget_and_every_healthy_one_finishes() {
    for seed in 0..10 {
        let (mut rng, memory, mut evictor) =
            (StdRng::seed_from_u64(seed), ClientMemory::new(LIMIT), Evictor::default());
        // Each with the ticks that it needs once it is admitted. `None` stalls.
        let mut uploads = Vec::<(Upload, Option<u32>)>::new();
        let mut tick = 0;
        while tick < 200 || uploads.iter().any(|(_, left)| left.is_some()) {
            tick += 1;
            assert!(tick < 20_000, "seed={seed}: a healthy upload never finishes");
            if tick < 200 {
                let bytes_max = [SMALL, MIB, 8 * MIB, 48 * MIB][rng.random_range(0..4)];
                let mut upload = Upload::start(&memory, rng.random_range(0..=bytes_max));
                assert!(upload.bytes > SMALL || upload.is_admitted(), "seed={seed}");
                uploads.push((upload, rng.random_bool(0.7).then(|| rng.random_range(0..40))));
                if rng.random_bool(0.1) {
                    uploads.swap_remove(rng.random_range(0..uploads.len()));
                }
            }
            memory.tick(&mut evictor);
            uploads.retain_mut(|(upload, left)| {
                if upload.is_evicted() {
                    assert!(left.is_none() && upload.is_admitted() && upload.bytes > SMALL, "seed={seed}");
                    return false;
                }
                let Some(left) = left.as_mut().filter(|_| upload.is_admitted()) else { return true };
                upload.account.note_progress();
                *left = left.saturating_sub(1);
                *left > 0
            });
            let admitted = uploads.iter_mut().filter_map(|(it, _)| it.is_admitted().then_some(it.bytes));
            let admitted = Vec::from_iter(admitted);
            let used = admitted.iter().filter(|bytes| **bytes > SMALL).sum::<usize>();
            let largest = admitted.iter().copied().max().unwrap_or(0);
            assert_eq!((memory.used_bytes(), memory.waiters()), (used, uploads.len() - admitted.len()));
            assert!(used <= LIMIT || used - largest <= LIMIT / 4, "seed={seed} used={used}");
        }
        drop(uploads);
        assert_eq!((memory.used_bytes(), memory.is_scarce()), (0, false), "seed={seed}");
        assert!(memory.0.watched.lock().is_empty(), "seed={seed}");
    }
}

#[test]
fn a_new_upload_overtakes_many_stalled_ones_and_all_are_served_within_a_minute() {
    let (memory, mut evictor) = (ClientMemory::new(LIMIT), Evictor::default());
    let mut stalled = Vec::from_iter((0..1_500).map(|_| Upload::start(&memory, MIB)));
    let mut healthy = Upload::start(&memory, MIB);
    for tick in 0..600 {
        assert!(healthy.is_admitted() || tick <= UPLOAD_STALL_TICKS_MIN);
        healthy.account.note_progress();
        memory.tick(&mut evictor);
        stalled.retain_mut(|upload| !upload.is_evicted());
        assert!(memory.used_bytes() <= LIMIT && !healthy.is_evicted());
    }
    assert_eq!(memory.waiters(), 0);
}

#[test]
fn holders_that_all_wait_for_more_go_on_one_at_a_time() {
    let memory = ClientMemory::new(LIMIT);
    let (small, large) = (Upload::start(&memory, 12 * MIB), Upload::start(&memory, 20 * MIB));
    let mut more_of_large = Upload::of(large.account.clone(), 10 * MIB);
    assert!(!more_of_large.is_admitted());
    let mut more_of_small = Upload::of(small.account.clone(), 10 * MIB);
    assert!(more_of_large.is_admitted() && !more_of_small.is_admitted());
    drop((large, more_of_large));
    assert!(more_of_small.is_admitted());
}

#[test]
fn reservations_merge_and_shrink_and_an_unwatched_account_stays() {
    let (memory, mut evictor) = (ClientMemory::new(LIMIT), Evictor::default());
    let account = memory.account("test");
    let mut held = account.charge(SMALL);
    assert_eq!(memory.used_bytes(), 0);
    held.merge(account.charge(LIMIT - SMALL));
    held.merge(memory.account("other").charge(MIB));
    assert_eq!((held.bytes(), memory.used_bytes()), (LIMIT + MIB, LIMIT + MIB));
    assert!(account.evicted().now_or_never().is_none());
    (0..2 * STALL_TICKS).for_each(|_| memory.tick(&mut evictor));
    assert!(account.evicted().now_or_never().is_none());
    held.shrink_to(MIB);
    assert_eq!((memory.used_bytes(), memory.is_scarce()), (MIB, false));
}

#[test]
fn shared_messages_count_once_and_their_stalled_subscribers_are_evicted() {
    let (memory, mut evictor) = (ClientMemory::new(LIMIT), Evictor::default());
    let (stalled, reading) = (subscribers(&memory, 1_000, 30), subscribers(&memory, 1, 2));
    assert_eq!(memory.used_bytes(), LIMIT);
    let mut upload = Upload::start(&memory, MIB);
    for tick in 0..2 * STALL_TICKS {
        assert!(tick > STALL_TICKS || (evictions(&stalled) == 0 && !upload.is_admitted()));
        reading[0].0.progress.fetch_add(1, Relaxed);
        memory.tick(&mut evictor);
    }
    assert_eq!((evictions(&stalled), evictions(&reading), upload.is_admitted()), (1_000, 0, true));
}

#[test]
fn progress_protects_the_largest_backlog_only_for_a_while_and_up_to_a_size() {
    for (messages, ticks) in [(32, BACKLOG_TICKS_MAX + 1), (41, 1)] {
        let (memory, mut evictor) = (ClientMemory::new(LIMIT), Evictor::default());
        let (slow, others) = (subscribers(&memory, 1, messages), subscribers(&memory, 100, 1));
        for _ in 0..ticks {
            assert_eq!(evictions(&slow), 0);
            slow.iter().chain(&others).for_each(|(it, _)| _ = it.progress.fetch_add(1, Relaxed));
            memory.tick(&mut evictor);
        }
        assert_eq!((evictions(&slow), evictions(&others), memory.used_bytes()), (1, 0, MIB));
    }
}

#[test]
fn a_paused_subscriber_blocks_no_upload_and_only_its_backlog_can_evict_it() {
    for (messages, evicted) in [(33, 0), (41, 1)] {
        let (memory, mut evictor) = (ClientMemory::new(LIMIT), Evictor::default());
        let paused = subscribers(&memory, 1, messages);
        paused[0].0.is_paused.store(true, Relaxed);
        let mut upload = Upload::start(&memory, MIB);
        for _ in 0..2 * STALL_TICKS {
            memory.tick(&mut evictor);
        }
        assert!(upload.is_admitted());
        // The pause does not count as a stall afterwards.
        paused[0].0.is_paused.store(false, Relaxed);
        memory.tick(&mut evictor);
        assert_eq!(evictions(&paused), evicted);
    }
}

#[test]
fn messages_that_no_client_holds_block_no_upload() {
    let (memory, relayed) = (ClientMemory::new(LIMIT), MemoryCharge::default());
    memory.charge_shared(&relayed, 2 * LIMIT);
    let mut upload = Upload::start(&memory, MIB);
    memory.tick(&mut Evictor::default());
    assert!(upload.is_admitted());
}

#[tokio::test(start_paused = true)]
async fn scarcity_starts_the_task_that_evicts() {
    let memory = ClientMemory::new(LIMIT);
    for _ in 0..2 {
        let account = memory.account("test");
        let held = account.charge(2 * LIMIT);
        assert_eq!(account.evicted().await.code(), Code::Overloaded);
        assert!(account.reserve(MIB).await.is_err());
        drop(held);
        tokio::time::sleep(TICK * 3).await;
        assert!(!memory.0.is_supervised.load(SeqCst));
    }
}
