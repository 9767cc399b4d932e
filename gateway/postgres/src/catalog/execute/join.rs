//! Joins the items of FROM.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use super::{Executor, Kept, values_at};
use crate::catalog::datum::{Datum, Row, check_size, row_bytes};
use crate::catalog::plan::{Join, SetCall, SetFunction, Source, Step};
use crate::catalog::{rows, types};
use crate::errors::{PgError, PgResult};

/// The rows of a range of slots.
pub(super) type Tuple = Vec<Row>;

type Index = BTreeMap<Vec<Datum>, Rc<Relation>>;

/// The rows of a source. Those of a join hold the row of each slot as an array.
#[derive(Default)]
pub(super) struct Relation {
    rows: Vec<Row>,
    /// By the columns of their keys. Each is built when it is first needed.
    indexes: RefCell<BTreeMap<Vec<usize>, Index>>,
}

impl Relation {
    fn new(rows: Vec<Row>) -> Rc<Self> {
        Rc::new(Self { rows, indexes: RefCell::default() })
    }
}

impl Executor<'_> {
    pub(super) fn save(&mut self, slots: &Range<usize>) -> PgResult<Tuple> {
        self.budget.allocate(size_of::<Tuple>() + slots.len() * size_of::<Row>())?;
        Ok(self.slots.get(slots.clone()).unwrap_or_default().to_vec())
    }

    pub(super) fn load(&mut self, first_slot: usize, tuple: &[Row]) {
        self.slots.iter_mut().skip(first_slot).zip(tuple).for_each(|(slot, row)| slot.clone_from(row));
    }

    /// A tuple in which every column is NULL.
    pub(super) fn nulls(&self, slots: &Range<usize>) -> Tuple {
        vec![self.empty.clone(); slots.len()]
    }

    pub(super) fn join(&mut self, join: &Join) -> PgResult<Vec<Tuple>> {
        let mut tuples = vec![self.nulls(&join.slots)];
        for step in &join.steps {
            for tuple in std::mem::take(&mut tuples) {
                self.load(join.slots.start, &tuple);
                self.extend(step, &join.slots, &mut tuples)?;
            }
        }
        Ok(tuples)
    }

    /// Adds a tuple for each row of the step that belongs to the current rows.
    fn extend(&mut self, step: &Step, slots: &Range<usize>, tuples: &mut Vec<Tuple>) -> PgResult<()> {
        let mut has_match = false;
        for row in &self.candidates(step)?.rows {
            self.budget.step(1)?;
            match step.source {
                Source::Join { .. } => self.load(step.slots.start, &nested_rows(row)),
                _ => self.load(step.slots.start, std::slice::from_ref(row)),
            }
            if self.holds(step.on.as_deref().unwrap_or_default())? {
                has_match = true;
                if self.holds(&step.filters)? {
                    tuples.push(self.save(slots)?);
                }
            }
        }
        if step.on.is_some() && !has_match {
            self.load(step.slots.start, &self.nulls(&step.slots));
            if self.holds(&step.filters)? {
                tuples.push(self.save(slots)?);
            }
        }
        Ok(())
    }

    /// The rows of the step that have its key.
    fn candidates(&mut self, step: &Step) -> PgResult<Rc<Relation>> {
        let relation = self.relation(&step.source)?;
        if step.key.is_empty() || relation.rows.is_empty() {
            return Ok(relation);
        }
        let key = self.values_of(&step.key)?;
        let mut indexes = relation.indexes.borrow_mut();
        if !indexes.contains_key(&step.key_columns) {
            let mark = self.budget.mark();
            self.budget
                .allocate(relation.rows.len() * (size_of::<Relation>() + size_of_val(key.as_slice())))?;
            self.budget.keep(mark);
            let mut groups = BTreeMap::<Vec<Datum>, Vec<Row>>::new();
            for row in &relation.rows {
                groups.entry(values_at(row, &step.key_columns)).or_default().push(row.clone());
            }
            let index = groups.into_iter().map(|(key, rows)| (key, Relation::new(rows))).collect();
            indexes.insert(step.key_columns.clone(), index);
        }
        Ok(indexes.get(&step.key_columns).and_then(|index| index.get(&key)).cloned().unwrap_or_default())
    }

    fn relation(&mut self, source: &Source) -> PgResult<Rc<Relation>> {
        let key = match source {
            Source::Table(definition) => Some(Kept::Table(definition.oid)),
            Source::Query(query) if query.outer == 0 => Some(Kept::Id(query.id)),
            Source::Join { id, outer: 0, .. } => Some(Kept::Id(*id)),
            _ => None,
        };
        if let Some(relation) = key.and_then(|key| self.kept.get(&key)) {
            return Ok(Rc::clone(relation));
        }
        let mark = self.budget.mark();
        let relation = Relation::new(self.source_rows(source)?);
        if let Some(key) = key {
            self.budget.keep(mark);
            self.kept.insert(key, Rc::clone(&relation));
        }
        Ok(relation)
    }

    fn source_rows(&mut self, source: &Source) -> PgResult<Vec<Row>> {
        Ok(match source {
            Source::Single => vec![self.empty.clone()],
            Source::Table(definition) => {
                let rows = rows::rows(definition, self.snapshot);
                self.budget.allocate(rows.iter().map(|row| row_bytes(row)).sum())?;
                rows
            }
            Source::Query(query) => self.query(query)?,
            Source::Work(slot) => self.slots.get(*slot).map(|rows| nested_rows(rows)).unwrap_or_default(),
            Source::Functions { calls, has_ordinality } => {
                let rows = self.side_by_side(calls)?.into_iter().zip(1_usize..).map(|(values, number)| {
                    let mut row = Vec::new();
                    for (value, call) in values.into_iter().zip(calls) {
                        match call.function {
                            SetFunction::Expand => row.extend_from_slice(value.elements()),
                            _ => row.push(value),
                        }
                    }
                    row.extend(has_ordinality.then(|| Datum::from(number)));
                    Row::from(row)
                });
                rows.collect()
            }
            Source::Join { join, .. } => self
                .join(join)?
                .into_iter()
                .map(|tuple| tuple.into_iter().map(Datum::Array).collect())
                .collect(),
        })
    }

    /// The first values of all `calls`, then the second ones, and so on. A call that has ended gives NULL.
    pub(super) fn side_by_side(&mut self, calls: &[SetCall]) -> PgResult<Vec<Vec<Datum>>> {
        let sets = calls.iter().map(|call| self.set_values(call)).collect::<PgResult<Vec<_>>>()?;
        let length = sets.iter().map(Vec::len).max().unwrap_or(0);
        self.budget.allocate(length * (1 + sets.len()) * size_of::<Datum>())?;
        let row = |index: usize| sets.iter().map(|set| set.get(index).cloned().unwrap_or_default()).collect();
        Ok((0..length).map(row).collect())
    }

    fn set_values(&mut self, call: &SetCall) -> PgResult<Vec<Datum>> {
        let arguments = self.values_of(&call.arguments)?;
        let elements = arguments.first().map(Datum::elements).unwrap_or_default();
        let values = match call.function {
            SetFunction::Single => arguments.clone(),
            SetFunction::Empty => Vec::new(),
            SetFunction::Series => series(&arguments)?,
            SetFunction::Unnest => elements.to_vec(),
            SetFunction::Subscripts if arguments.get(1) != Some(&Datum::Int(1)) => Vec::new(),
            SetFunction::Subscripts => {
                let first = call.arguments.first().map_or(1, |array| types::lower_bound(array.ty));
                (first..).take(elements.len()).map(Datum::Int).collect()
            }
            SetFunction::Expand => {
                let numbered = elements.iter().zip(1_i64..);
                numbered.map(|(element, number)| Datum::from_iter([element.clone(), number.into()])).collect()
            }
        };
        self.budget.allocate(size_of_val(values.as_slice()))?;
        Ok(values)
    }
}

/// The rows that are held as the arrays of another row.
fn nested_rows(row: &[Datum]) -> Vec<Row> {
    let rows =
        row.iter().filter_map(|value| if let Datum::Array(row) = value { Some(row.clone()) } else { None });
    rows.collect()
}

fn series(arguments: &[Datum]) -> PgResult<Vec<Datum>> {
    let integers: Option<Vec<i64>> = arguments.iter().map(Datum::as_int).collect();
    let (first, last, step) = match integers.as_deref() {
        Some(&[first, last]) => (first, last, 1),
        Some(&[_, _, 0]) => return Err(PgError::new("22023", "step size cannot equal zero")),
        Some(&[first, last, step]) => (first, last, step),
        _ => return Ok(Vec::new()),
    };
    let mut values = Vec::new();
    let numbers = std::iter::successors(Some(first), |number| number.checked_add(step));
    for number in numbers.take_while(|number| if step > 0 { *number <= last } else { *number >= last }) {
        values.push(Datum::Int(number));
        check_size(size_of_val(values.as_slice()))?;
    }
    Ok(values)
}
