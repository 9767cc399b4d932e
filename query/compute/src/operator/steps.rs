//! Gives each reading of a counter its step, for INCREASE, RATE and CONSUMPTION, or its COUNTER_EVENT.
//!
//! The input only filters and projects one scan, which delivers table by table in time order. Each partition is
//! processed by itself, and keeps its order. `history` finds the readings before the scan's time range.
//! `difference` and `consumption` have the two rules. `last_readings` finds the state that a stream stores.
//! Each table is one counter: `mixtures` reports a table that has several, and `edges` a counter that goes on in another.

mod consumption;
mod difference;
mod edges;
mod exec;
mod findings;
mod history;
mod last_readings;
mod meter;
mod mixtures;
mod node;
mod number;
mod readings;
mod replay;
mod rows;
mod run;
mod search;

use arrow_schema::{DataType, Field};
use serde::{Deserialize, Serialize};

use crate::function::counter::{Counter, CounterFunction, Rule};

pub use exec::StepsExec;
pub use findings::{Findings, ReportedEdge};
pub use last_readings::ReadingSearch;
pub use node::{StepsNode, plan_steps};

/// The parameters of the operator, which finds its columns by name. They travel in plans.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Steps {
    /// Makes the names of the columns unique in the plan.
    pub id: usize,
    /// Whether the scan reads several tables.
    pub has_tables: bool,
    /// The counters of each table.
    pub series: Vec<Series>,
    /// Release 0.5.0 lacks it, so it travels beside the others.
    #[serde(skip)]
    pub grouping: Grouping,
}

/// What the query groups the steps by. No step depends on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Grouping {
    /// Whether it is the column of a composite key.
    pub by_key: bool,
    /// Whether it is any data column other than the time.
    pub by_data: bool,
    /// Whether it is the table.
    pub by_table: bool,
    /// The number of tags, unless `by_table` is set.
    pub tags: usize,
}

/// One counter of each table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Series {
    /// The arithmetic of its steps.
    pub counter: Counter,
    /// The function that reads them.
    pub function: CounterFunction,
}

impl Series {
    /// Whether the time that each step spans is needed too.
    pub fn has_spans(self) -> bool {
        self.function == CounterFunction::Rate
    }

    fn rule(self) -> Rule {
        self.function.rule(self.counter.has_bound())
    }
}

impl Steps {
    /// The input column with the primary timestamp.
    pub fn time_name(&self) -> String {
        format!("steps#{}#time", self.id)
    }

    /// The input column with `tbname` as the scan gives it, if there are several tables.
    pub fn table_name(&self) -> String {
        format!("steps#{}#table", self.id)
    }

    /// The input column with one of the tags of [`Grouping`].
    pub fn tag_name(&self, tag: usize) -> String {
        format!("steps#{}#tag{tag}", self.id)
    }

    /// The input column with the readings of a series.
    pub fn value_name(&self, series: usize) -> String {
        format!("steps#{}#value{series}", self.id)
    }

    /// The appended column with the steps or events of a series. It is NULL in rows without one.
    pub fn step_name(&self, series: usize) -> String {
        format!("steps#{}#step{series}", self.id)
    }

    /// The appended column with the nanoseconds that each step spans.
    pub fn span_name(&self, series: usize) -> String {
        format!("steps#{}#span{series}", self.id)
    }

    fn input_names(&self) -> Vec<String> {
        let values = (0..self.series.len()).map(|series| self.value_name(series));
        let tags = (0..self.grouping.tags).map(|tag| self.tag_name(tag));
        values
            .chain(tags)
            .chain([self.time_name()])
            .chain(self.has_tables.then(|| self.table_name()))
            .collect()
    }

    fn appended(&self) -> Vec<Field> {
        let mut fields = Vec::new();
        for (index, series) in self.series.iter().enumerate() {
            fields.push(Field::new(
                self.step_name(index),
                series.function.column_type(series.counter).arrow(),
                true,
            ));
            if series.has_spans() {
                fields.push(Field::new(self.span_name(index), DataType::Float64, true));
            }
        }
        fields
    }
}
