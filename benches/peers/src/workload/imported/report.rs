//! The times of all rounds, and the rows of the table that they give.

use super::dataset::Dataset;
use super::queries::Query;
use crate::figures::{Line, Ratio, count, float, median, thousands};

/// Times by round, and then by system. Tidemark is system 0.
#[derive(Clone, Debug, Default)]
pub(super) struct Samples(pub(super) Vec<Vec<f64>>);

impl Samples {
    fn median(&self, system: usize) -> f64 {
        median(self.0.iter().filter_map(|round| round.get(system).copied()))
    }

    /// The median of Tidemark's time divided by that of `system` in the same round.
    fn ratio(&self, system: usize) -> f64 {
        median(self.0.iter().filter_map(|round| Some(round.first()? / round.get(system)?)))
    }
}

pub(super) struct Report {
    peers: Vec<&'static str>,
    /// In seconds.
    pub(super) import: Samples,
    /// In milliseconds, by state and then by query.
    pub(super) states: Vec<Vec<Samples>>,
}

impl Report {
    pub(super) fn new(peers: Vec<&'static str>, states: usize, queries: usize) -> Self {
        Self { peers, import: Samples::default(), states: vec![vec![Samples::default(); queries]; states] }
    }

    /// The import, each query in all states, and each state's summary.
    pub(super) fn lines(&self, dataset: &Dataset, rows: u64, queries: &[Query]) -> Vec<Line> {
        let (rows, series) = (thousands(float(rows)), thousands(float(dataset.series)));
        let mut lines =
            vec![self.line(format!("CSV import of {rows} rows of {series} series, s"), &[&self.import])];
        let states = Vec::from_iter(dataset.states.iter().map(|state| state.name()));
        lines.extend(self.query_lines(&states, queries));
        lines
    }

    /// Each query in all of the named states, and each state's summary.
    pub(super) fn query_lines(&self, names: &[&str], queries: &[Query]) -> Vec<Line> {
        let (mut lines, states) = (Vec::new(), names.join(" / "));
        for (number, query) in queries.iter().enumerate() {
            let samples = Vec::from_iter(self.states.iter().filter_map(|queries| queries.get(number)));
            let legend = if number == 0 { format!(", ms {states}") } else { String::new() };
            lines.push(self.line(format!("{}{legend}", query.name), &samples));
        }
        for (state, samples) in names.iter().zip(&self.states) {
            lines.push(Line {
                work: format!("{} queries, {state}", queries.len()),
                ours: format!(
                    "{:.1} ms in the geometric mean",
                    geometric_mean(samples, &|times| times.median(0))
                ),
                reference: self
                    .of_peers(&|peer| format!("{:.1}", geometric_mean(samples, &|times| times.median(peer)))),
                ratio: Ratio::LowerIsBetter(self.of_peers(&|peer| summary(queries, samples, peer))),
            });
        }
        lines
    }

    pub(super) fn line(&self, work: String, samples: &[&Samples]) -> Line {
        let joined = |text: &dyn Fn(&Samples) -> String| {
            Vec::from_iter(samples.iter().map(|times| text(times))).join(" / ")
        };
        let times = |system: usize| joined(&|times| format!("{:.1}", times.median(system)));
        let ratios = |peer: usize| joined(&|times| format!("{:.2}", times.ratio(peer)));
        Line {
            work,
            ours: times(0),
            reference: self.of_peers(&times),
            ratio: Ratio::LowerIsBetter(self.of_peers(&ratios)),
        }
    }

    /// Each peer's name, with the text for its number as a system.
    fn of_peers(&self, text: &dyn Fn(usize) -> String) -> String {
        let texts =
            self.peers.iter().enumerate().map(|(number, name)| format!("{name} {}", text(number + 1)));
        Vec::from_iter(texts).join("; ")
    }
}

fn summary(queries: &[Query], samples: &[Samples], peer: usize) -> String {
    let ratios = queries.iter().zip(samples).map(|(query, times)| (times.ratio(peer), query.name.as_str()));
    let (worst, name) = ratios.max_by(|one, other| one.0.total_cmp(&other.0)).unwrap_or((f64::NAN, ""));
    format!("{:.2}, worst {worst:.2} ({name})", geometric_mean(samples, &|times| times.ratio(peer)))
}

fn geometric_mean(samples: &[Samples], figure: &dyn Fn(&Samples) -> f64) -> f64 {
    (samples.iter().map(|times| figure(times).ln()).sum::<f64>() / float(count(samples.len()))).exp()
}

#[cfg(test)]
mod tests {
    use super::super::queries;
    use super::*;

    #[test]
    fn a_summary_has_the_geometric_mean_and_the_worst_of_ratios_within_rounds() {
        let queries =
            queries::parse("query = [{ name = 'fast', sql = '' }, { name = 'slow', sql = '' }]").unwrap();
        let fast = Samples(vec![vec![1.0, 8.0], vec![10.0, 80.0], vec![1.0, 1.0]]);
        let slow = Samples(vec![vec![4.0, 2.0]]);
        assert_eq!(summary(&queries, &[fast, slow], 1), "0.50, worst 2.00 (slow)");
    }
}
