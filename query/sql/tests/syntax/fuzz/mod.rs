//! Mutation fuzzing of the parsers. `FUZZ_CASES` sets the number of cases and `FUZZ_SEED` the first seed.

mod corpus;
mod insert;
mod mutate;
mod statements;

use std::panic::{AssertUnwindSafe, catch_unwind};

use model::{Error, ErrorKind, Place};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;

/// Runs `check` on the input that `generate` makes from each seed. `check` returns whether the input was accepted.
fn run<T>(
    default_cases: u64,
    generate: impl Fn(&mut SmallRng) -> (String, T) + Sync,
    check: impl Fn(&str, T) -> bool + Sync,
) {
    let setting = |name, default| std::env::var(name).map_or(default, |value| value.parse().unwrap());
    let (first, cases) = (setting("FUZZ_SEED", 0), setting("FUZZ_CASES", default_cases));
    let run_case = |seed| {
        let (sql, context) = generate(&mut SmallRng::seed_from_u64(seed));
        let is_accepted = catch_unwind(AssertUnwindSafe(|| check(&sql, context)));
        u64::from(
            is_accepted.unwrap_or_else(|_| panic!("replay with FUZZ_SEED={seed} FUZZ_CASES=1: {sql:?}")),
        )
    };
    let accepted: u64 = std::thread::scope(|scope| {
        // As large as those of the server's workers.
        let builder = std::thread::Builder::new().stack_size(8 << 20);
        builder.spawn_scoped(scope, || (first..first + cases).map(run_case).sum()).unwrap().join().unwrap()
    });
    println!("{cases} cases, {accepted} accepted");
    // Mutants that all fail early, or all pass, would test little.
    assert!(cases < 1_000 || (cases / 50..cases * 19 / 20).contains(&accepted), "{accepted} of {cases}");
}

/// What holds for every error about `sql`.
fn check_error(sql: &str, error: &Error) {
    assert_ne!(error.code().kind(), ErrorKind::Internal, "{error}");
    assert!(!error.message().is_empty());
    if let Some(Place { line, column }) = error.place() {
        let text = sql.replace("\r\n", "\n");
        let line = text.split(['\n', '\r']).nth(line as usize - 1).expect("the line exists");
        assert!((1..=line.chars().count() + 1).contains(&(column as usize)), "{error}");
    }
}
