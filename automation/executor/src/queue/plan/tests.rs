use model::Code;
use model::rules::ProcessingStrategy::*;
use model::rules::SubmitStrategy::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::queue::testing::settings;

#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Succeeds,
    Fails,
    Hangs,
}

#[derive(Debug, Default)]
struct Trace {
    /// The messages of each attempt, in the order of submission.
    attempts: Vec<Vec<usize>>,
    pauses: Vec<u64>,
    /// Each with its attempts.
    given_up: Vec<(usize, u32)>,
    counters: Vec<QueueCounters>,
}

/// Runs a pack with one message for each key. `end` gets a message and the number of its earlier submissions. `pick`
/// chooses which of the running messages ends next, and `submitted` sees each message with those that are running.
fn run_with(
    settings: &QueueSettings,
    keys: &[u64],
    end: impl Fn(usize, usize) -> End,
    mut pick: impl FnMut() -> usize,
    mut submitted: impl FnMut(usize, &[usize]),
) -> Trace {
    let (mut plan, mut trace) = (Plan::new(settings, keys.len(), |index| keys[index]), Trace::default());
    let mut counts = vec![0; keys.len()];
    loop {
        let (mut attempt, mut running) = (Vec::new(), Vec::new());
        loop {
            while let Some(index) = plan.next() {
                submitted(index, &running);
                attempt.push(index);
                running.push(index);
            }
            let ending = Vec::from_iter(
                running.iter().copied().filter(|&index| end(index, counts[index]) != End::Hangs),
            );
            if ending.is_empty() {
                break;
            }
            let index = ending[pick() % ending.len()];
            running.retain(|other| *other != index);
            match end(index, counts[index]) {
                End::Succeeds => plan.succeed(index),
                _ => plan.fail(index, Error::of(Code::NodeFailed), false),
            }
        }
        running.into_iter().for_each(|index| plan.fail(index, Error::of(Code::PackTimeout), true));
        attempt.iter().for_each(|&index| counts[index] += 1);
        trace.attempts.push(attempt);
        let decision = plan.end_attempt();
        trace.counters.push(decision.counters);
        let Some(pause) = decision.pause else { break };
        trace.pauses.push(pause.as_secs());
    }
    assert_eq!(plan.first_unsettled(0), None);
    trace.given_up = plan.given_up().map(|given_up| (given_up.index, given_up.attempts)).collect();
    trace
}

fn run(settings: &QueueSettings, keys: &[u64], end: impl Fn(usize, usize) -> End) -> Trace {
    run_with(settings, keys, end, || 0, |_, _| {})
}

fn fails_if(fails: bool) -> End {
    if fails { End::Fails } else { End::Succeeds }
}

#[test]
fn each_processing_strategy_retries_its_own_set() {
    for (processing, retried, given_up) in [
        (SkipAllFailures, vec![], vec![(10, 1), (20, 1)]),
        (SkipAllFailuresAndTimedOut, vec![], vec![(10, 1), (20, 1)]),
        (RetryAll, Vec::from_iter(0..100), vec![]),
        (RetryFailed, vec![10], vec![(20, 1)]),
        (RetryTimedOut, vec![20], vec![(10, 1)]),
        (RetryFailedAndTimedOut, vec![10, 20], vec![]),
    ] {
        let trace = run(&settings(Burst, processing), &[0; 100], |index, earlier| match (index, earlier) {
            (10, 0) => End::Fails,
            (20, 0) => End::Hangs,
            _ => End::Succeeds,
        });
        assert_eq!((trace.attempts[1..].concat(), trace.given_up), (retried, given_up), "{processing:?}");
    }
}

#[test]
fn counters_tell_retried_from_given_up_messages() {
    let settings = QueueSettings { retries: 1, ..settings(Burst, RetryFailedAndTimedOut) };
    let trace =
        run(&settings, &[0; 4], |index, _| [End::Succeeds, End::Fails, End::Fails, End::Hangs][index]);
    let none = QueueCounters { failed_iterations: 1, ..QueueCounters::default() };
    let first = QueueCounters { total: 4, successful: 1, tmp_failed: 2, tmp_timeout: 1, ..none };
    assert_eq!(trace.counters, [first, QueueCounters { total: 3, failed: 2, timeout: 1, ..none }]);
}

#[test]
fn failures_below_the_percentage_are_not_retried() {
    let mut settings = QueueSettings { failure_percentage: 5.0, ..settings(Burst, RetryFailed) };
    let outcome = |settings: &QueueSettings, failures| {
        let trace = run(settings, &[0; 100], |index, earlier| fails_if(index < failures && earlier == 0));
        (trace.attempts.concat().len(), trace.given_up.len())
    };
    assert_eq!([3, 5, 8].map(|failures| outcome(&settings, failures)), [(100, 3), (105, 0), (108, 0)]);
    settings.submit = Sequential;
    assert_eq!(outcome(&settings, 100), (196, 4), "the percentage limits the loss of the whole pack");
}

#[test]
fn the_pause_doubles_up_to_its_limit() {
    for (pause_sec, pause_max_sec, expected) in [(1, 8, [1, 2, 4, 8, 8]), (5, 5, [5; 5]), (3, 0, [3; 5])] {
        let settings = QueueSettings { retries: 0, pause_sec, pause_max_sec, ..settings(Burst, RetryFailed) };
        assert_eq!(run(&settings, &[0], |_, earlier| fails_if(earlier < 5)).pauses, expected);
    }
}

#[test]
fn a_batch_waits_for_all_of_the_previous_one() {
    let settings = QueueSettings { batch_size: 10, ..settings(Batch, RetryTimedOut) };
    let trace =
        run(
            &settings,
            &[0; 30],
            |index, earlier| if (index, earlier) == (14, 0) { End::Hangs } else { End::Succeeds },
        );
    assert_eq!(trace.attempts, [Vec::from_iter(0..20), [14].into_iter().chain(20..30).collect()]);
}

#[test]
fn only_the_head_is_given_up_and_its_followers_get_their_own_retries() {
    let settings =
        QueueSettings { retries: 2, pause_max_sec: 8, ..settings(SequentialByOriginator, RetryFailed) };
    let trace = run(&settings, &[7, 8, 7, 8, 7], |index, earlier| {
        fails_if(index == 0 || (index == 2 && earlier < 2))
    });
    assert_eq!(trace.attempts, [vec![0, 1, 3], vec![0], vec![0, 2], vec![2], vec![2, 4]]);
    assert_eq!((trace.given_up, trace.pauses), (vec![(0, 3)], vec![1, 2, 1, 2]));
}

#[test]
fn originators_run_in_parallel_and_keep_their_order() {
    let keys = Vec::from_iter((0..10_000).map(|index| index % 100));
    let (mut seed, mut running_max, mut order) = (1_usize, 0, vec![Vec::new(); 100]);
    let pick = || {
        seed = (seed * 1_103_515_245 + 12_345) % (1 << 31);
        seed >> 8
    };
    let end = |index: usize, earlier| fails_if(earlier == 0 && (index * 7 + index / 100).is_multiple_of(10));
    let trace = run_with(
        &settings(SequentialByOriginator, RetryFailedAndTimedOut),
        &keys,
        end,
        pick,
        |index, running| {
            running_max = running_max.max(running.len() + 1);
            order[index % 100].push(index / 100);
        },
    );
    for mut order in order {
        order.dedup();
        assert_eq!(order, Vec::from_iter(0..100));
    }
    assert_eq!((running_max, trace.attempts.concat().len(), trace.given_up), (100, 11_000, vec![]));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, cases: 1_000, ..Default::default() })]

    /// A message is its key and how its first submissions end. Later ones succeed.
    #[test]
    fn every_message_is_submitted_in_order_and_settled(
        submit in prop::sample::select(vec![Burst, Batch, SequentialByOriginator, SequentialByTenant, Sequential]),
        processing in prop::sample::select(vec![
            SkipAllFailures, SkipAllFailuresAndTimedOut, RetryAll, RetryFailed, RetryTimedOut, RetryFailedAndTimedOut]),
        (retries, batch_size, percentage) in (0..3_u32, 1..5_u32, prop::sample::select(vec![0.0, 0.0, 30.0])),
        messages in prop::collection::vec((0..4_u64, prop::collection::vec(
            prop::sample::select(vec![End::Succeeds, End::Fails, End::Hangs]), 0..4)), 1..20),
        picks in prop::collection::vec(0..20_usize, 1..20),
    ) {
        let settings = QueueSettings { retries, batch_size, failure_percentage: percentage, ..settings(submit, processing) };
        let keys = Vec::from_iter(messages.iter().map(|message| message.0));
        let end = |index: usize, earlier: usize| messages[index].1.get(earlier).copied().unwrap_or(End::Succeeds);
        let precedes = |first: usize, second: usize| match submit {
            Burst => false,
            Batch => first / (batch_size as usize) < second / (batch_size as usize),
            SequentialByOriginator | SequentialByTenant => first < second && keys[first] == keys[second],
            Sequential => first < second,
        };
        let mut picks = picks.iter().copied().cycle();
        let trace = run_with(&settings, &keys, end, || picks.next().unwrap(), |index, running| {
            assert!(running.iter().all(|&other| !precedes(other, index) && !precedes(index, other)));
        });
        // RETRY_ALL starts again from the first message.
        let sequences = if processing == RetryAll { trace.attempts.clone() } else { vec![trace.attempts.concat()] };
        for sequence in sequences {
            for (at, &index) in sequence.iter().enumerate() {
                prop_assert!(sequence[at..].iter().all(|&later| !precedes(later, index)), "{trace:?}");
            }
        }
        for index in 0..keys.len() {
            let count = trace.attempts.concat().iter().filter(|other| **other == index).count();
            prop_assert!(count > 0, "{index} was never submitted");
            let given_up = trace.given_up.iter().find(|given_up| given_up.0 == index);
            prop_assert_eq!(given_up.is_some(), end(index, count - 1) != End::Succeeds);
            prop_assert!(given_up.is_none_or(|given_up| given_up.1 as usize == count));
        }
        let retries_everything = matches!(processing, RetryAll | RetryFailedAndTimedOut) && retries == 0;
        prop_assert!(trace.given_up.is_empty() || !retries_everything || percentage > 0.0);
    }
}
