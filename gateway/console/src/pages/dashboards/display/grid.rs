//! The first rows of a result as a table.

use arrow::array::ArrayRef;
use client::value_at;
use maud::{Markup, html};
use model::Result;

use super::{Display, Setting, value_text};

const ROWS_MAX: usize = 500;
/// A wide result has fewer rows.
const CELLS_MAX: usize = 10_000;
const DECIMALS: usize = 6;

pub(super) struct Grid<'a> {
    setting: Setting<'a>,
    rows: Vec<Markup>,
}

impl<'a> Grid<'a> {
    pub const fn new(setting: Setting<'a>) -> Self {
        Self { setting, rows: Vec::new() }
    }
}

impl Display for Grid<'_> {
    fn rows_max(&self) -> usize {
        (CELLS_MAX / self.setting.columns.len().max(1)).clamp(1, ROWS_MAX)
    }

    fn push(&mut self, arrays: &[ArrayRef], rows: usize) -> Result<()> {
        let Setting { columns, zone, .. } = self.setting;
        self.rows.extend((0..rows).map(|row| {
            html! { tr {
                @for (array, column) in arrays.iter().zip(columns) {
                    @let value = value_at(array, row);
                    td.number[column.data_type.is_numeric()].muted[value.is_null()] {
                        (value_text(&value, column, zone, DECIMALS))
                    }
                }
            } }
        }));
        Ok(())
    }

    fn finish(self: Box<Self>) -> Option<Markup> {
        let Setting { panel, columns, .. } = self.setting;
        (!self.rows.is_empty()).then(|| {
            html! {
                div.scroll.panel-rows role="region" aria-label={ "Rows of " (panel.title) } tabindex="0" {
                    table {
                        thead { tr {
                            @for column in columns { th.number[column.data_type.is_numeric()] scope="col" { (column.name) } }
                        } }
                        tbody { @for row in &self.rows { (row) } }
                    }
                }
            }
        })
    }
}
