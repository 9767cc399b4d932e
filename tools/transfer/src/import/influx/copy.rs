//! Copies each part in time windows. A window is recorded once all its rows are acknowledged.

use std::collections::BTreeMap;

use import::{Observer as _, Reporter as _, Summary, excerpt};
use model::cold::ColdCollect as _;
use model::{Code, Error, Precision, Result, Value, Zone, format_timestamp};

use super::catalog::Part;
use super::http::TOO_LARGE;
use super::job::Job;
use super::select::{Point, Reader, Span};
use super::sink::{Sink, is_about_data};
use super::state::{Copied, Counts, State};

const HOUR_NS: u64 = 3_600_000_000_000;
/// Four shards of the default length.
const WINDOW_NS_MAX: u64 = 28 * 24 * HOUR_NS;
/// Some seconds of work, which is what a resumed copy repeats.
const WINDOW_VALUES: u64 = 4_000_000;
const WINDOW_GROWTH_MAX: u64 = 8;
const WRITTEN: Counts = Counts { written: 1, skipped: 0 };
const SKIPPED: Counts = Counts { written: 0, skipped: 1 };

impl Job<'_> {
    /// Copies what `state` lacks, and adds its rows to `summary`.
    pub async fn copy(&self, parts: &[Part], state: &mut State, summary: &mut Summary) -> Result<()> {
        self.progress.note(&format!("counting the points of {}", self.source.address.shown));
        // InfluxDB counts only values. If fields are sparse, there are more points.
        let mut expected = summary.rows;
        for part in parts {
            let counts = Reader::new(self.source, part).counts(Span::after(state.of(part).last_ns)).await?;
            expected += counts.into_iter().max().unwrap_or(0);
        }
        self.progress.loading(expected);
        for part in parts {
            let (reader, sink) = (Reader::new(self.source, part), Sink::new(self, part));
            PartCopy { job: self, part, reader, sink }.run(state, summary).await?;
            let rows = state.of(part).rows.written;
            if rows > 0 {
                self.progress.line(&format!("copied {} points={rows}", part.label()));
            }
        }
        Ok(())
    }
}

struct PartCopy<'a> {
    job: &'a Job<'a>,
    part: &'a Part,
    reader: Reader<'a>,
    sink: Sink<'a>,
}

impl PartCopy<'_> {
    async fn run(mut self, state: &mut State, summary: &mut Summary) -> Result<()> {
        let mut next = self.reader.first_time(Span::after(state.of(self.part).last_ns)).await?;
        let mut width = Width { ns: HOUR_NS, ns_max: WINDOW_NS_MAX };
        while let Some(first) = next {
            let span = Span { first, last: first.saturating_add_unsigned(width.ns - 1).min(Span::ALL.last) };
            let mut tally =
                Tally { copied: Copied::default(), fields: vec![Counts::default(); self.part.fields.len()] };
            let read = self.window(span, &mut tally, summary.rows).await?;
            self.sink.flush().await?;
            if read.as_ref().is_err_and(|error| error.code() == TOO_LARGE) && width.shrink() {
                continue;
            }
            tally.copied.rows.add_to(summary);
            read?;
            let values: u64 = tally.fields.iter().map(|counts| counts.read()).sum();
            if values == 0 {
                next = self.reader.first_time(Span::after(Some(span.last))).await?;
                continue;
            }
            let names = self.part.fields.iter().map(|field| field.name.clone());
            state
                .add(self.part, Copied { fields: names.zip(tally.fields).cold_collect(), ..tally.copied })?;
            width.adapt(values);
            next = (span.last < Span::ALL.last).then(|| span.last + 1);
        }
        Ok(())
    }

    /// The inner error is about the source or a point, so the points before it can still be written.
    async fn window(&mut self, span: Span, tally: &mut Tally, rows_before: u64) -> Result<Result<()>> {
        let mut answer = match self.reader.rows(span).await {
            Ok(answer) => answer,
            Err(error) => return Ok(Err(error)),
        };
        loop {
            let series = match answer.next_series().await {
                Ok(Some(series)) => series,
                end => return Ok(end.map(drop)),
            };
            let points = self.reader.points(series.values)?;
            if points.is_empty() {
                continue;
            }
            let started = self.sink.start_series(&series.tags, &points).await?;
            if let Err(error) = self.add(&series.tags, &points, &started, tally) {
                return Ok(Err(error));
            }
            self.job.progress.progress(rows_before + tally.copied.rows.read());
        }
    }

    /// `started` tells whether the series can be stored.
    fn add(
        &mut self,
        tags: &BTreeMap<String, String>,
        points: &[Point],
        started: &Result<()>,
        tally: &mut Tally,
    ) -> Result<()> {
        let has_replaced_tag = tags.values().any(|value| value.contains(char::REPLACEMENT_CHARACTER));
        for point in points {
            let is_rounded = point.time_ns % self.job.precision.ns_per_tick() != 0;
            let pushed = match started {
                Err(error) => Err(error.clone()),
                Ok(()) if is_rounded && !self.job.rounds_times => Err(too_precise(self.job.precision)),
                Ok(()) => self.sink.push(point),
            };
            match pushed.map_err(|error| self.located(error, tags, point)) {
                Ok(nulls) => tally.add(point, WRITTEN, &nulls)?,
                Err(error) if self.job.skips_errors && is_about_data(&error) => {
                    self.job.progress.skipped(&error);
                    tally.add(point, SKIPPED, &[])?;
                    continue;
                }
                Err(error) => return Err(error),
            }
            let copied = &mut tally.copied;
            copied.first_ns = Some(copied.first_ns.map_or(point.time_ns, |first| first.min(point.time_ns)));
            copied.rounded += u64::from(is_rounded);
            copied.replaced += u64::from(has_replaced_tag || has_replaced_text(point));
        }
        Ok(())
    }

    fn located(&self, error: Error, tags: &BTreeMap<String, String>, point: &Point) -> Error {
        let given = tags.iter().filter(|(_, value)| !value.is_empty());
        let tags = Vec::from_iter(given.map(|(name, value)| format!("{name}={value}"))).join(",");
        let time = format_timestamp(point.time_ns, Precision::Ns, Zone::UTC);
        error.about(format_args!("{} tags={} time={time}", self.part.label(), excerpt(&tags)))
    }
}

fn has_replaced_text(point: &Point) -> bool {
    let mut values = point.values.iter();
    values.any(|(_, value)| matches!(value, Value::Text(text) if text.contains(char::REPLACEMENT_CHARACTER)))
}

fn too_precise(precision: Precision) -> Error {
    Error::text(Code::CsvCell, format!("the time has more digits than the database's precision {precision}"))
        .hint(format!("copy into a new database, or pass --precision {precision} to round times down"))
}

/// What has been read of one window.
struct Tally {
    /// Without its fields.
    copied: Copied,
    /// By position.
    fields: Vec<Counts>,
}

impl Tally {
    /// The fields at `nulls` have no value in the target.
    fn add(&mut self, point: &Point, one: Counts, nulls: &[usize]) -> Result<()> {
        self.copied.rows.add(one);
        self.copied.last_ns = self.copied.last_ns.max(Some(point.time_ns));
        for (at, _) in &point.values {
            let counts =
                self.fields.get_mut(*at).ok_or_else(|| Error::internal("a value without a field"))?;
            counts.add(if nulls.contains(at) { SKIPPED } else { one });
        }
        Ok(())
    }
}

/// The length of the next window.
struct Width {
    ns: u64,
    /// Falls at each limit of InfluxDB, and recovers slowly.
    ns_max: u64,
}

impl Width {
    /// After a window with this many values, which is not 0.
    fn adapt(&mut self, values: u64) {
        let fitting = u128::from(self.ns) * u128::from(WINDOW_VALUES) / u128::from(values);
        let longest = self.ns_max.min(self.ns * WINDOW_GROWTH_MAX);
        self.ns = u64::try_from(fitting).map_or(longest, |fitting| fitting.clamp(1, longest));
        self.ns_max = WINDOW_NS_MAX.min(self.ns_max + self.ns_max.div_ceil(16));
    }

    /// Returns whether it could.
    fn shrink(&mut self) -> bool {
        if self.ns == 1 {
            return false;
        }
        self.ns = self.ns.div_ceil(4);
        self.ns_max = self.ns;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_follow_the_density_of_the_points() {
        let mut width = Width { ns: HOUR_NS, ns_max: WINDOW_NS_MAX };
        width.adapt(2 * WINDOW_VALUES);
        assert_eq!(width.ns, HOUR_NS / 2);
        width.adapt(1);
        assert_eq!(width.ns, 4 * HOUR_NS);
        (0..3).for_each(|_| width.adapt(1));
        assert_eq!(width.ns, WINDOW_NS_MAX);
    }

    #[test]
    fn a_window_stays_short_after_a_limit_and_never_becomes_empty() {
        let mut width = Width { ns: 8, ns_max: WINDOW_NS_MAX };
        assert!(width.shrink());
        width.adapt(1);
        assert_eq!(width.ns, 2);
        assert!(width.shrink());
        assert!(!width.shrink());
        width.adapt(u64::MAX);
        assert_eq!(width.ns, 1);
    }
}
