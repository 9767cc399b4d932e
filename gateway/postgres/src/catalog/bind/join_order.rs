//! Orders the items of FROM so that each is looked up by a key where the conditions allow it.

use std::ops::Range;

use crate::catalog::plan::{Expr, Join, Kind, Operator, Slots, Source, Step, Test, slots_in, slots_of};
use crate::catalog::rows;

/// Items in the order in which they are written, and the conditions of WHERE and of their inner joins.
#[derive(Default)]
pub(super) struct Joined {
    pub steps: Vec<Step>,
    pub conditions: Vec<Expr>,
}

impl Joined {
    pub fn append(&mut self, other: Self) {
        self.steps.extend(other.steps);
        self.conditions.extend(other.conditions);
    }

    pub fn add_condition(&mut self, condition: Expr) {
        match &*condition.kind {
            Kind::And(operands) => operands.iter().for_each(|operand| self.add_condition(operand.clone())),
            _ => self.conditions.push(condition.clone()),
        }
    }

    /// All of it as the source of one step.
    pub fn into_source(mut self, id: usize, slots: Range<usize>) -> Source {
        if self.steps.len() == 1
            && self.conditions.is_empty()
            && let Some(only) = self.steps.pop()
        {
            return only.source;
        }
        let reads =
            self.steps.iter().fold(slots_of(&self.conditions), |reads, step| reads | requirements(step));
        Source::Join { id, outer: reads & !slots_in(&slots), join: self.ordered(slots) }
    }

    pub fn ordered(self, slots: Range<usize>) -> Join {
        let Self { steps: mut waiting, mut conditions } = self;
        let mut steps = Vec::new();
        while !waiting.is_empty() {
            let missing = waiting.iter().fold(0, |missing, step| missing | slots_in(&step.slots));
            let ready = waiting.iter().enumerate().filter(|(_, step)| requirements(step) & missing == 0);
            let best = ready.min_by_key(|(_, step)| rank(step, &conditions, missing));
            let best = best.map_or(0, |(index, _)| index);
            let mut step = waiting.remove(best);
            (step.key_columns, step.key) = keys(&step, &conditions, missing).into_iter().unzip();
            let later = missing & !slots_in(&step.slots);
            (step.filters, conditions) =
                conditions.into_iter().partition(|condition| condition.slots & later == 0);
            steps.push(step);
        }
        Join { slots, steps }
    }
}

impl Source {
    /// The slots of other items that it reads.
    pub(in crate::catalog) fn reads(&self) -> Slots {
        match self {
            Self::Single | Self::Table(_) => 0,
            Self::Query(query) => query.outer,
            Self::Work(slot) => 1 << *slot,
            Self::Functions { calls, .. } => {
                calls.iter().fold(0, |slots, call| slots | slots_of(&call.arguments))
            }
            Self::Join { outer, .. } => *outer,
        }
    }
}

/// The slots that must be filled before the step.
fn requirements(step: &Step) -> Slots {
    (step.source.reads() | slots_of(step.on.as_deref().unwrap_or_default())) & !slots_in(&step.slots)
}

/// Lower ranks come first. A table that is always empty ends the join before anything is evaluated.
fn rank(step: &Step, conditions: &[Expr], missing: Slots) -> u8 {
    let keys = keys(step, conditions, missing);
    match &step.source {
        Source::Table(definition) if step.on.is_none() && rows::reads(definition).is_none() => 0,
        _ if keys.iter().any(|(_, key)| key.slots != 0) => 1,
        _ if !keys.is_empty() => 2,
        _ => 3,
    }
}

/// The columns of the step that must equal a value which reads no `missing` slot.
fn keys(step: &Step, conditions: &[Expr], missing: Slots) -> Vec<(usize, Expr)> {
    if !matches!(step.source, Source::Table(_) | Source::Query(_)) || step.source.reads() != 0 {
        return Vec::new();
    }
    let key = |column: &Expr, value: &Expr| match *column.kind {
        Kind::Column { slot, index } if slot == step.slots.start && value.slots & missing == 0 => {
            Some((index, value.clone()))
        }
        _ => None,
    };
    let found =
        step.on.as_deref().unwrap_or(conditions).iter().filter_map(|condition| match &*condition.kind {
            Kind::Compare(
                Test { operator: Operator::Equal, is_negated: false, is_schema: false },
                [a, b],
            ) => key(a, b).or_else(|| key(b, a)),
            _ => None,
        });
    found.collect()
}
