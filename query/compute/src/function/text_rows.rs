//! Evaluates functions of strings and integers row by row, and limits the text that they produce.

use std::sync::Arc;

use arrow::array::{AsArray as _, StringBuilder};
use arrow::datatypes::Int64Type;
use datafusion::common::{Result as DfResult, internal_err, resources_err};

use super::kernel::{Args, Output};

/// Bytes of text that a function may produce from one batch. This memory is not reserved, and nested calls multiply it.
const TEXT_BYTES_MAX: usize = 256 << 20;

/// The string and the integer arguments of a row. `None` if any is NULL.
type Row<'r> = Option<(&'r [&'r str], &'r [i64])>;

/// The fewest arguments that a function takes. They are counted once for each batch, so the function may index them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Required {
    strings: usize,
    integers: usize,
}

impl Required {
    pub(super) const fn strings(strings: usize) -> Self {
        Self { strings, integers: 0 }
    }

    pub(super) const fn integers(self, integers: usize) -> Self {
        Self { integers, ..self }
    }
}

/// The strings come first among the arguments.
fn for_each_row(args: &Args<'_>, required: Required, mut f: impl FnMut(Row<'_>)) -> DfResult<()> {
    let (mut texts, mut integers) = (Vec::new(), Vec::new());
    for (index, operand) in args.operands.iter().enumerate() {
        match operand.array.as_string_opt::<i32>().filter(|_| integers.is_empty()) {
            Some(array) => texts.push((operand, array)),
            None => integers.push((operand, args.values::<Int64Type>(index)?)),
        }
    }
    if texts.len() < required.strings || integers.len() < required.integers {
        return internal_err!("missing or mistyped argument: function={}", args.name);
    }
    let (mut strings, mut numbers, nulls) = (vec![""; texts.len()], vec![0; integers.len()], args.nulls());
    for row in 0..args.rows {
        if nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
            f(None);
            continue;
        }
        for (string, (operand, array)) in strings.iter_mut().zip(&texts) {
            *string = array.value(operand.index(row));
        }
        for (number, (operand, values)) in numbers.iter_mut().zip(&integers) {
            *number = values[operand.index(row)];
        }
        f(Some((&strings, &numbers)));
    }
    Ok(())
}

/// Calls `f` with the string and integer arguments of each row. Rows with a NULL give NULL.
pub(super) fn map_rows<R>(
    args: &Args<'_>,
    required: Required,
    mut f: impl FnMut(&[&str], &[i64]) -> Option<R>,
) -> DfResult<Vec<Option<R>>> {
    let mut results = Vec::with_capacity(args.rows);
    for_each_row(args, required, |row| results.push(row.and_then(|(strings, numbers)| f(strings, numbers))))?;
    Ok(results)
}

/// Evaluates a function that returns text, within [`TEXT_BYTES_MAX`].
pub(super) fn texts(
    args: &Args<'_>,
    required: Required,
    mut f: impl FnMut(&[&str], &[i64]) -> Option<String>,
) -> Output {
    write_texts(args, required, |strings, numbers, out| f(strings, numbers).map(|text| *out = text))
}

/// Like [`texts`], without an allocation for each row: `f` appends to an empty string.
pub(super) fn write_texts(
    args: &Args<'_>,
    required: Required,
    mut f: impl FnMut(&[&str], &[i64], &mut String) -> Option<()>,
) -> Output {
    let (mut texts, mut text) = (StringBuilder::with_capacity(args.rows, 16 * args.rows), String::new());
    let mut budget = TextBudget::default();
    for_each_row(args, required, |row| {
        text.clear();
        let row = row.filter(|_| budget.has_room());
        let is_valid = row.and_then(|(strings, numbers)| f(strings, numbers, &mut text)).is_some();
        budget.bytes = budget.bytes.saturating_add(text.len());
        texts.append_option((is_valid && budget.has_room()).then_some(&text));
    })?;
    budget.check(args)?;
    Ok(Arc::new(texts.finish()))
}

/// Counts the text produced from one batch against [`TEXT_BYTES_MAX`].
#[derive(Default)]
pub(super) struct TextBudget {
    bytes: usize,
}

impl TextBudget {
    fn has_room(&self) -> bool {
        self.bytes <= TEXT_BYTES_MAX
    }

    /// Calls `produce` unless the limit is exceeded already.
    pub(super) fn spend(&mut self, produce: impl FnOnce() -> Option<String>) -> Option<String> {
        if !self.has_room() {
            return None;
        }
        produce().inspect(|text| self.bytes = self.bytes.saturating_add(text.len()))
    }

    pub(super) fn check(self, Args { name, rows, .. }: &Args<'_>) -> DfResult<()> {
        if !self.has_room() {
            return resources_err!(
                "{name} produced more than {TEXT_BYTES_MAX} bytes of text from {rows} rows"
            );
        }
        Ok(())
    }
}
