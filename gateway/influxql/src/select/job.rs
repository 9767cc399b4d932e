//! Plans a statement with its subqueries, and decides what each of them reads.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use model::{Code, Error, Result};

use super::budget::{Budget, plan_bytes};
use super::store::Store;
use crate::eval::window::Windows;
use crate::plan::{Aggregate, Call, Checked, Plan, Schema, TimeRange};
use crate::scalar::{Key, Kind};
use crate::syntax::ast::{Fill, Select, Source};

/// How often a statement may run subqueries. One runs once for each time range that the outer calls read.
const SUBQUERY_RUNS_MAX: usize = 1_000;

/// A SELECT, ready to run.
pub(super) struct Job {
    pub plan: Plan,
    /// In the order of the result.
    pub measurements: Arc<[Named]>,
    /// One for each time range. Empty if the result is.
    pub inputs: Vec<Input>,
}

/// A measurement, with its number in the store.
pub(super) struct Named {
    pub name: Arc<str>,
    pub id: usize,
}

/// What a job reads from each of its sources in one time range.
pub(super) struct Input {
    pub time: TimeRange,
    /// The values of a point: the arguments of the calls, the plan's keys, and the tags of `top` or `bottom`.
    pub keys: Vec<Key>,
    /// The same for a measurement, where a tag as the argument of a call has no values.
    pub stored_keys: Vec<Key>,
    /// How many of the keys are arguments of calls.
    pub arguments: usize,
    /// How many of the keys are the tags of `top` or `bottom`.
    pub grouped: usize,
    /// Indexes into the plan's calls, each with the position of its argument.
    pub calls: Vec<(usize, usize)>,
    /// The same calls, if the store may aggregate all of them. Otherwise it is empty.
    pub aggregates: Vec<Call>,
    pub subqueries: Vec<Job>,
}

/// A statement whose names are resolved.
struct Resolved {
    plan: Plan,
    measurements: Arc<[Named]>,
    subqueries: Vec<Resolved>,
}

impl Job {
    pub async fn new(store: &mut dyn Store, budget: &Budget, select: &Select, now_ns: i64) -> Result<Self> {
        let resolved = resolve(store, budget, select, now_ns, None).await?;
        Self::of(&resolved, resolved.plan.clone(), budget, &mut 0)
    }

    /// Whether it or a subquery may fill empty windows. A series with one window has a point in it.
    pub fn may_fill(&self) -> bool {
        let windows = Windows::of_plan(&self.plan).filter(|_| self.plan.fill != Fill::None);
        self.inputs.iter().any(|Input { time, subqueries, .. }| {
            windows.is_some_and(|windows| !windows.of(time.first).contains(time.last))
                || subqueries.iter().any(Self::may_fill)
        })
    }

    fn of(resolved: &Resolved, plan: Plan, budget: &Budget, runs: &mut usize) -> Result<Self> {
        budget.keep(plan_bytes(&plan))?;
        let mut inputs = inputs(&plan);
        for input in &mut inputs {
            for subquery in &resolved.subqueries {
                *runs += 1;
                if *runs > SUBQUERY_RUNS_MAX {
                    let detail = format!("the statement runs more than {SUBQUERY_RUNS_MAX} subqueries");
                    return Err(
                        Error::with(Code::RequestTooLarge, detail).hint("split it into several statements")
                    );
                }
                let mut inner = subquery.plan.within(&plan, input.time);
                inner.dimensions.extend(input.tags().iter().map(|tag| tag.name.clone()));
                inner.dimensions.sort_unstable();
                inner.dimensions.dedup();
                let job = Self::of(subquery, inner, budget, runs)?;
                input.subqueries.push(job);
            }
        }
        Ok(Self { plan, measurements: Arc::clone(&resolved.measurements), inputs })
    }
}

fn resolve<'a>(
    store: &'a mut dyn Store,
    budget: &'a Budget,
    select: &'a Select,
    now_ns: i64,
    outer: Option<&'a Checked>,
) -> BoxFuture<'a, Result<Resolved>> {
    Box::pin(async move {
        let checked = Checked::new(select, now_ns, outer)?;
        let (mut from, mut subqueries) = (Vec::new(), Vec::new());
        for source in &select.sources {
            match source {
                Source::Measurement(measurement) => from.push(measurement.clone()),
                Source::Subquery(inner) => {
                    subqueries.push(resolve(&mut *store, budget, inner, now_ns, Some(&checked)).await?);
                }
            }
        }
        let mut schema = Schema::default();
        let mut measurements =
            if from.is_empty() { Vec::new() } else { store.find(&from, &checked, &mut schema).await? };
        let plan = {
            let plans: Vec<&Plan> = subqueries.iter().map(|subquery| &subquery.plan).collect();
            checked.resolve(&schema, &plans, store.regexes())?
        };
        if let Some(warning) = &plan.warning {
            store.warn(warning);
        }
        measurements.sort_by(|a, b| if plan.descending { b.name.cmp(&a.name) } else { a.name.cmp(&b.name) });
        let bytes = plan_bytes(&plan);
        budget.keep(bytes)?;
        budget.worked(bytes / 16).await;
        Ok(Resolved { plan, measurements: measurements.into(), subqueries })
    })
}

fn inputs(plan: &Plan) -> Vec<Input> {
    let is_known = |key: &Key| key.kind != Kind::Unknown;
    if plan.time.is_empty() || plan.columns.is_empty() {
        return Vec::new();
    }
    if plan.calls.is_empty() {
        return plan
            .keys
            .iter()
            .any(is_known)
            .then(|| Input::new(plan, plan.time, &[]))
            .into_iter()
            .collect();
    }
    // A call reads further windows for its transformations. That also completes the first window, so other calls cannot share it.
    let mut by_range: BTreeMap<(i64, i64), Vec<(usize, &Call)>> = BTreeMap::new();
    for (index, call) in plan.calls.iter().enumerate().filter(|(_, call)| is_known(&call.key)) {
        let TimeRange { first, last } = extended_range(plan, call.extra_windows());
        by_range.entry((first, last)).or_default().push((index, call));
    }
    by_range
        .into_iter()
        .map(|((first, last), calls)| Input::new(plan, TimeRange { first, last }, &calls))
        .collect()
}

/// The plan's range with further windows before its first row.
fn extended_range(plan: &Plan, windows: usize) -> TimeRange {
    let Some(interval) = plan.interval.filter(|_| windows > 0) else { return plan.time };
    let extra = interval.length.saturating_mul(i64::try_from(windows).unwrap_or(i64::MAX));
    let TimeRange { first, last } = plan.time;
    let extended = match plan.descending {
        true => TimeRange { first, last: last.saturating_add(extra) },
        false => TimeRange { first: first.saturating_sub(extra), last },
    };
    extended.intersect(TimeRange::ALL)
}

impl Input {
    fn new(plan: &Plan, time: TimeRange, calls: &[(usize, &Call)]) -> Self {
        let mut keys: Vec<Key> = Vec::new();
        let mut positions = BTreeMap::new();
        let mut placed = Vec::new();
        for &(index, call) in calls {
            let position = *positions.entry(&call.key).or_insert_with(|| {
                keys.push(call.key.clone());
                keys.len() - 1
            });
            placed.push((index, position));
        }
        let arguments = keys.len();
        let tags: &[String] = match plan.calls.first().and_then(|call| call.aggregate.as_ref()) {
            Some(Aggregate::Top { by, .. } | Aggregate::Bottom { by, .. }) => by,
            _ => &[],
        };
        keys.extend(plan.keys.iter().cloned());
        keys.extend(tags.iter().map(|name| Key { name: name.clone(), kind: Kind::Tag }));
        let mut stored_keys = keys.clone();
        for key in stored_keys.iter_mut().take(arguments).filter(|key| key.kind == Kind::Tag) {
            *key = Key { name: String::new(), kind: Kind::Unknown };
        }
        // A wildcard can put several selectors beside the keys, as in `max(*), host`.
        let is_pushable = (plan.keys.is_empty() || plan.is_lone_selector())
            && calls.iter().all(|(_, call)| has_one_value_per_window(call));
        let aggregates = calls.iter().filter(|_| is_pushable).map(|&(_, call)| call.clone()).collect();
        Self {
            time,
            keys,
            stored_keys,
            arguments,
            grouped: tags.len(),
            calls: placed,
            aggregates,
            subqueries: Vec::new(),
        }
    }

    /// A stored point is read if it has a field among this many leading keys.
    pub fn required(&self) -> usize {
        if self.calls.is_empty() { self.keys.len() } else { self.arguments }
    }

    fn tags(&self) -> &[Key] {
        self.keys.split_at(self.keys.len() - self.grouped).1
    }
}

fn has_one_value_per_window(call: &Call) -> bool {
    use Aggregate::{Bottom, Distinct, Integral, Top};
    !matches!(call.aggregate, None | Some(Distinct | Integral { .. } | Top { .. } | Bottom { .. }))
}
