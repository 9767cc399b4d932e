//! Every pushdown and optimizer rule gives the same answer on and off, over real vnodes.
//!
//! The reference plan reads all rows and uses no cache. `SEED=n` replays one seed, `SEEDS=n` runs that many.

mod counters;
mod fixture;
mod parts;
mod probe;
mod queries;
mod restricted;

use std::collections::BTreeSet;

use arrow::util::display::{ArrayFormatter, FormatOptions};
use model::Result;
use query::engine::{Engine, EngineSettings, QueryStream};
use query::plan::plan;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use fixture::Fixture;

/// One for each degree of parallelism.
const SEEDS: u64 = 3;
const ROUNDS: usize = 5;
const QUERIES_PER_ROUND: usize = 10;

/// The first three are DataFusion's. They hand conditions and limits to our scans.
const RULES: [&str; 8] = [
    "push_down_filter",
    "push_down_limit",
    "LimitPushdown",
    "FinalizePerVnode",
    "PushAggregateBelowUnion",
    "PushAggregateIntoScan",
    "PushTopNIntoScan",
    "RunLengthAggregate",
];
const PLAN_CACHE: &str = "plan cache";
const PARAMETERS: &str = "plan parameters";

/// Optimizations that were seen to take effect.
type Fired = BTreeSet<&'static str>;

struct Engines {
    all_on: Engine,
    all_off: Engine,
    one_off: [Engine; RULES.len()],
    /// Statements that `all_on` has run.
    seen: BTreeSet<String>,
}

impl Engines {
    fn new(parallelism: usize) -> Self {
        let settings = EngineSettings { parallelism, memory_bytes: 1 << 28 };
        let without = |rules: &[&str]| Engine::without_rules(&settings, rules).unwrap();
        Self {
            all_on: without(&[]),
            all_off: without(&RULES),
            one_off: RULES.map(|rule| without(&[rule])),
            seen: BTreeSet::new(),
        }
    }

    /// Compares with the reference: all rules on through the plan cache, then each rule of `toggled` off.
    async fn compare(&mut self, fixture: &Fixture, sql: &str, toggled: &[&str], fired: &mut Fired) {
        let context = format!("SEED={}: {sql}", fixture.seed);
        let question = fixture.question(sql);
        let plan = plan(&question.query, &question.relations, &question.session).expect(&context);
        let expected = rows(self.all_off.execute(&plan).await, sql).await.expect(&context);
        assert!(fixture.probes.iter().all(|probe| probe.is_empty()), "pushdown in the reference, {context}");

        let hits = self.all_on.plan_cache_hits();
        let found = rows(self.all_on.answer(question).await, sql).await.expect(&context);
        if found != expected {
            let on = self.all_on.analyze(&plan).await.unwrap().join("\n");
            let off = self.all_off.analyze(&plan).await.unwrap().join("\n");
            panic!("{context}\non: {found:?}\noff: {expected:?}\n{on}\n\n{off}");
        }
        let is_new = self.seen.insert(sql.to_owned());
        if self.all_on.plan_cache_hits() > hits {
            fired.insert(if is_new { PARAMETERS } else { PLAN_CACHE });
        }
        for (rule, engine) in RULES.iter().zip(&self.one_off).filter(|(rule, _)| toggled.contains(rule)) {
            let context = format!("without {rule}, {context}");
            assert_eq!(rows(engine.execute(&plan).await, sql).await.expect(&context), expected, "{context}");
            if !fired.contains(rule)
                && engine.explain(&plan).await.unwrap() != self.all_on.explain(&plan).await.unwrap()
            {
                fired.insert(rule);
            }
        }
        for probe in &fixture.probes {
            probe.drain_into(fired).await;
        }
    }
}

/// The result as text, sorted unless the outermost query has an ORDER BY.
async fn rows(stream: Result<QueryStream>, sql: &str) -> Result<Vec<String>> {
    let options = FormatOptions::new().with_null("NULL");
    let mut rows = Vec::new();
    for batch in stream?.collect().await? {
        let columns: Vec<_> =
            batch.columns().iter().map(|column| ArrayFormatter::try_new(column, &options).unwrap()).collect();
        for row in 0..batch.num_rows() {
            // Of equal zeros, an aggregate may return either.
            let cells = columns.iter().map(|column| column.value(row).to_string());
            let cells = cells.map(|cell| if cell == "-0.0" { "0.0".to_owned() } else { cell });
            rows.push(cells.collect::<Vec<_>>().join(","));
        }
    }
    if sql.rsplit_once("ORDER BY").is_none_or(|(_, rest)| rest.contains(')')) {
        rows.sort();
    }
    Ok(rows)
}

async fn run(seed: u64, fired: &mut Fired) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut fixture = Fixture::new(seed, &mut rng).await;
    let mut engines = Engines::new([2, 3, 1][usize::try_from(seed % 3).unwrap()]);
    for _ in 0..ROUNDS {
        let templates: Vec<_> = (0..QUERIES_PER_ROUND).map(|_| queries::template(&mut rng)).collect();
        // The second pass finds its plans cached, but has other data, children and time ranges.
        for toggled in [&RULES[..], &[]] {
            for template in &templates {
                engines.compare(&fixture, &queries::bind(template, &mut rng), toggled, fired).await;
            }
            fixture.change(&mut rng).await;
        }
    }
    fixture.close().await;
}

#[tokio::test]
async fn optimizations_do_not_change_answers() {
    let variable = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let mut fired = Fired::new();
    if let Some(seed) = variable("SEED") {
        return run(seed, &mut fired).await;
    }
    for seed in 0..variable("SEEDS").unwrap_or(SEEDS).max(SEEDS) {
        run(seed, &mut fired).await;
    }
    let all: Fired =
        RULES.into_iter().chain([PLAN_CACHE, PARAMETERS]).chain(probe::optimizations()).collect();
    assert_eq!(fired, all, "some optimizations never took effect");
}
