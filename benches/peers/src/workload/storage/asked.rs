//! Queries, everybody's in turns.

use super::query::{About, Query, queries};
use super::{Setup, beside};
use crate::data::Amount;
use crate::error::{Error, Result};
use crate::figures::{Line, Ratio, median, note};
use crate::peer::database;
use crate::peer::driver::{Answer, Call, Params};
use crate::peer::tidemark::{DATABASE, run as run_sql};
use crate::workload::Bench;

/// Parts of the data that a turn asks about, where a query is about a part.
const PARTS: u64 = 10;
/// Answers may differ by this share: some average floats as floats.
const ALIKE: f64 = 1e-5;

/// Median times of a turn, in milliseconds.
#[derive(Clone, Copy, Debug)]
struct Times {
    first: f64,
    /// The same asked once more.
    again: f64,
}

impl Times {
    /// Of answers to each question twice.
    fn of(answer: &Answer) -> Self {
        let every_other = |skipped| median(answer.ms.iter().skip(skipped).step_by(2).copied());
        Self { first: every_other(0), again: every_other(1) }
    }

    fn median(turns: &[Self]) -> Self {
        Self { first: median(turns.iter().map(|t| t.first)), again: median(turns.iter().map(|t| t.again)) }
    }

    fn told(self) -> String {
        format!("{:.3} ({:.3})", self.first, self.again)
    }
}

/// A query's turns.
struct Asked {
    query: Query,
    ours: Vec<Times>,
    peers: Vec<(database::Kind, Vec<Times>)>,
}

/// Measures.
pub(super) async fn run(setup: &mut Setup, bench: &Bench) -> Result<Vec<Line>> {
    let mut lines = Vec::new();
    for query in queries(setup.ours.amount.kind) {
        if query.last_cache {
            let sql = format!("ALTER DATABASE {DATABASE} CACHEMODEL 'last_row'");
            run_sql(setup.ours.connection()?, &sql).await?;
        }
        let asked = take_turns(setup, bench, *query).await?;
        note(&format!("{}: {}; {}", query.title, Times::median(&asked.ours).told(), asked.beside()));
        lines.push(asked.line());
    }
    Ok(lines)
}

/// Each question twice.
fn questions(query: &Query, amount: &Amount, turn: u64) -> Vec<Params> {
    let parts = if query.about == About::All { 1 } else { PARTS };
    let of = |part| query.about.params(amount, turn * parts + part);
    (0..parts).flat_map(|part| [of(part), of(part)]).collect()
}

async fn take_turns(setup: &mut Setup, bench: &Bench, query: Query) -> Result<Asked> {
    let Setup { ours, peers, .. } = setup;
    let mut asked =
        Asked { query, ours: Vec::new(), peers: peers.iter().map(|peer| (peer.kind, Vec::new())).collect() };
    for turn in 0..u64::from(bench.rounds) {
        let params = questions(&query, &ours.amount, turn);
        let answer = ours.ask(&query, &params).await?;
        asked.ours.push(Times::of(&answer));
        for (peer, (kind, turns)) in peers.iter_mut().zip(&mut asked.peers) {
            let theirs = peer.call(&Call::Ask { query: query.name, params: &params }).await?;
            turns.push(Times::of(&theirs));
            let is_alike = (answer.sum - theirs.sum).abs() <= ALIKE * answer.sum.abs().max(1.0);
            if answer.rows != theirs.rows || !is_alike {
                return Err(Error::Odd(format!(
                    "{} answers {} rows that sum to {}, {} {} and {}",
                    query.title,
                    answer.rows,
                    answer.sum,
                    kind.name(),
                    theirs.rows,
                    theirs.sum
                )));
            }
        }
    }
    Ok(asked)
}

impl Asked {
    /// How many times as long as each peer's ours took: the median over the turns' pairs.
    fn ratios(&self) -> Vec<(database::Kind, f64)> {
        let ratio = |theirs: &[Times]| median(self.ours.iter().zip(theirs).map(|(a, b)| a.first / b.first));
        self.peers.iter().map(|(kind, theirs)| (*kind, ratio(theirs))).collect()
    }

    fn beside(&self) -> String {
        beside(self.peers.iter().map(|(kind, turns)| (*kind, Times::median(turns).told())))
    }

    fn line(&self) -> Line {
        let ours = Times::median(&self.ours);
        let ratios = self.ratios();
        Line {
            work: format!("{}, ms (asked again)", self.query.title),
            ours: ours.told(),
            reference: self.beside(),
            ratio: Ratio::LowerIsBetter(beside(
                ratios.iter().map(|(kind, ratio)| (*kind, format!("{ratio:.2}"))),
            )),
        }
    }
}
