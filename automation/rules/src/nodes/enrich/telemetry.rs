//! `originator telemetry`: adds the stored values of a time range to the metadata.

use async_trait::async_trait;
use model::Result;
use model::fields::Fields;
use model::rules::{Aggregation, HistoryQuery, Message};
use serde_json::Value;

use crate::nodes::common::config::{Part, duration_ns, flag, required_template, templates};
use crate::nodes::common::data::{self, NS_PER_MS, failed, render_keys};
use crate::nodes::common::storage;
use crate::{Context, Node, Output, Setup, Template};

const POINTS_MAX: u32 = 1_000;
const MODES: [(&str, Mode); 3] = [("FIRST", Mode::First), ("LAST", Mode::Last), ("ALL", Mode::All)];
const AGGREGATIONS: [(&str, Option<Aggregation>); 6] = [
    ("NONE", None),
    ("MIN", Some(Aggregation::Min)),
    ("MAX", Some(Aggregation::Max)),
    ("AVG", Some(Aggregation::Avg)),
    ("SUM", Some(Aggregation::Sum)),
    ("COUNT", Some(Aggregation::Count)),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    First,
    Last,
    All,
}

/// One end of the time range.
enum Bound {
    AgoNs(i64),
    EpochMs(Template),
}

struct Telemetry {
    keys: Vec<Template>,
    start: Bound,
    end: Bound,
    mode: Mode,
    is_descending: bool,
    limit: u32,
    aggregation: Option<Aggregation>,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    let keys = templates(config, "latestTsKeyNames")?;
    if keys.is_empty() {
        return Err(config.invalid("latestTsKeyNames", "must list a key"));
    }
    let mode = match config.choice("fetchMode", &MODES) {
        Err(_) if setup.version == 0 => {
            config.warn("fetchMode", "is not FIRST, LAST or ALL, and counts as LAST");
            Mode::Last
        }
        mode => mode?.unwrap_or(Mode::First),
    };
    let uses_patterns = flag(config, "useMetadataIntervalPatterns", false)?;
    let start = Bound::read(config, "startInterval", uses_patterns, 2)?;
    let end = Bound::read(config, "endInterval", uses_patterns, 1)?;
    if matches!((&start, &end), (Bound::AgoNs(start), Bound::AgoNs(end)) if start < end) {
        return Err(config.invalid("startInterval", "must be at least as long ago as endInterval"));
    }
    let mut node =
        Telemetry { keys, start, end, mode, is_descending: mode == Mode::Last, limit: 1, aggregation: None };
    if mode == Mode::All {
        node.is_descending =
            choice_or_blank(config, "orderBy", &[("ASC", false), ("DESC", true)])?.unwrap_or(false);
        node.aggregation = choice_or_blank(config, "aggregation", &AGGREGATIONS)?.flatten();
        // Old exports have 0 for the default.
        node.limit =
            config.integer("limit", 0..=POINTS_MAX)?.filter(|limit| *limit > 0).unwrap_or(POINTS_MAX);
    }
    config.ignore(&["orderBy", "aggregation", "limit"]);
    Ok(Box::new(node))
}

/// Old exports have an empty string for the default.
fn choice_or_blank<T: Copy>(config: &mut Fields, key: &str, choices: &[(&str, T)]) -> Result<Option<T>> {
    let Some(text) = config.text(key)? else { return Ok(None) };
    let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(&text));
    found.map(|(_, choice)| Some(*choice)).ok_or_else(|| {
        let names = Vec::from_iter(choices.iter().map(|(name, _)| *name));
        config.invalid(key, format_args!("must be one of {}", names.join(", ")))
    })
}

impl Bound {
    fn read(config: &mut Fields, key: &str, uses_pattern: bool, default_minutes: u32) -> Result<Self> {
        let (pattern_key, unit_key) = (format!("{key}Pattern"), format!("{key}TimeUnit"));
        let bound = if uses_pattern {
            Self::EpochMs(required_template(config, &pattern_key)?)
        } else {
            Self::AgoNs(duration_ns(config, key, default_minutes)?)
        };
        config.ignore(&[key, &pattern_key, &unit_key]);
        Ok(bound)
    }

    fn ms(&self, message: &Message, now_ns: i64) -> Result<i64> {
        match self {
            Self::AgoNs(ago_ns) => Ok(now_ns.saturating_sub(*ago_ns).div_euclid(NS_PER_MS)),
            Self::EpochMs(pattern) => {
                let text = pattern.render(message)?;
                let ms = text.trim().strip_suffix(".0").unwrap_or(text.trim()).parse();
                ms.map_err(|_| pattern.unusable("is not an integer of milliseconds"))
            }
        }
    }
}

#[async_trait]
impl Node for Telemetry {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let now_ns = cx.services.now_ns();
        let (start_ms, end_ms) = (self.start.ms(&message, now_ns)?, self.end.ms(&message, now_ns)?);
        if start_ms > end_ms {
            return Err(failed(format_args!(
                "the interval ends before it starts: start={start_ms} end={end_ms}"
            )));
        }
        let Self { is_descending, limit, aggregation, .. } = *self;
        let keys = render_keys(&self.keys, &message)?;
        let (start_ns, end_ns) = (start_ms.saturating_mul(NS_PER_MS), end_ms.saturating_mul(NS_PER_MS));
        let query = HistoryQuery { keys, start_ns, end_ns, is_descending, limit, aggregation };
        let points = storage::history(cx, &message.originator, query).await?;
        let mut values = Vec::new();
        for series in points.chunk_by(|a, b| a.key == b.key) {
            let Some(first) = series.first() else { continue };
            let value = match self.mode {
                Mode::All => series.iter().map(storage::timed_value).collect::<Result<Value>>()?,
                Mode::First | Mode::Last => storage::stored_value(&first.value)?,
            };
            values.push((first.key.clone(), value));
        }
        data::add(message, Part::Metadata, values).map(Output::success)
    }
}
