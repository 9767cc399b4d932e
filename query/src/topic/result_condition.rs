//! WHEN and CLEAR WHEN of an alert on a query, over the rows of its result.

use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array};
use compute::source::ScanColumn;
use model::invariant::Invariant as _;
use model::{Code, ColumnId, DataType, Error, Precision, Result};

use crate::plan::OutputColumn;
use crate::topic::{AlertCondition, AlertInput, TopicColumn, TopicDefinition, TopicTable, Verdict};

/// A table begins with its timestamp, and a result need not have one. This column stands in for it.
const NO_TIME: ColumnId = ColumnId(u16::MAX - 1);

/// The conditions, ready to evaluate.
#[derive(Clone, Debug)]
pub struct ResultCondition {
    condition: AlertCondition,
    /// The index of the result's column `tbname`.
    tbname: Option<usize>,
    precision: Precision,
}

impl ResultCondition {
    /// Compiles `raise` and `clear` in the SQL mode and time zone of `alert`.
    ///
    /// # Errors
    /// If one is invalid, or reads anything but the `columns` that have a name of their own.
    pub fn compile(
        alert: &TopicDefinition,
        columns: &[OutputColumn],
        raise: &str,
        clear: Option<&str>,
    ) -> Result<Self> {
        let (name, data_type) = ("\u{1}time".to_owned(), DataType::Timestamp);
        let (mut known, mut tbname) =
            (vec![TopicColumn { name, id: NO_TIME, data_type, is_tag: false }], None);
        for (id, column) in (0..NO_TIME.0).zip(columns) {
            let OutputColumn { name, data_type, .. } = column.clone();
            match columns.iter().filter(|other| other.name == name).count() {
                1 if name == "tbname" => tbname = Some(id.into()),
                // As a tag, it has only the value of its row.
                1 => known.push(TopicColumn { name, id: ColumnId(id), data_type, is_tag: true }),
                _ => {}
            }
        }
        let definition = TopicDefinition { columns: known, kind: TopicTable::Stable, ..alert.clone() };
        let select = |text: &str| format!("SELECT 1 FROM t WHERE {text}");
        let explained = |error: Error| {
            let names = Vec::from_iter(columns.iter().map(|column| column.name.as_str())).join(", ");
            error.hint(format!("use the result's columns, which are {names}; AS gives one a name"))
        };
        let refusal = || {
            explained(Error::text(
                Code::InvalidTopicQuery,
                "the condition must depend on one row of the result",
            ))
        };
        let condition = AlertCondition::of(&definition, &select(raise), clear.map(select).as_deref());
        let condition = condition.map_err(|error| match error.code() {
            Code::InvalidTopicQuery | Code::NoAggregation => refusal(),
            Code::InvalidColumn => explained(error),
            _ => error,
        })?;
        let compiled = Self { condition, tbname, precision: alert.precision };
        let is_known = |input: &AlertInput| *input == AlertInput::Now || compiled.index(*input).is_some();
        if compiled.condition.inputs().iter().all(is_known) { Ok(compiled) } else { Err(refusal()) }
    }

    /// The verdict on each of the `rows` of a result's `arrays`. NOW is `now_ns`.
    pub fn verdicts(&self, arrays: &[ArrayRef], rows: usize, now_ns: i64) -> Result<Vec<Option<Verdict>>> {
        let batch = self.condition.batch(rows, &mut |input, _| match input {
            AlertInput::Now => {
                Ok(Arc::new(Int64Array::from_value(self.precision.ticks_from_ns(now_ns), rows)) as ArrayRef)
            }
            _ => self
                .index(input)
                .and_then(|index| arrays.get(index))
                .cloned()
                .invariant("a result has its columns"),
        })?;
        self.condition.verdicts(&batch)
    }

    fn index(&self, input: AlertInput) -> Option<usize> {
        match input.scanned()? {
            ScanColumn::Tag(id) => Some(id.0.into()),
            ScanColumn::Tbname => self.tbname,
            ScanColumn::Column(_) => None,
        }
    }
}
