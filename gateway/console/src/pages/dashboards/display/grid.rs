//! The first rows of a result as a table.

use arrow::array::ArrayRef;
use client::value_at;
use maud::{Html, html};
use model::Result;

use super::{Display, Roles, Setting, value_text};
use crate::ui::chart::Signal;

const ROWS_MAX: usize = 500;
/// A wide result has fewer rows.
const CELLS_MAX: usize = 10_000;
const DECIMALS: usize = 6;

pub(super) struct Grid<'a> {
    setting: Setting<'a>,
    rows: Vec<Html>,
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
        let setting = self.setting;
        let Setting { columns, shape, zone, .. } = setting;
        // A tag or a grouping key is a name, even if it is a number.
        let values = Roles::of(columns, shape).values;
        self.rows.extend((0..rows).map(|row| {
            html! { tr {
                @for (index, (array, column)) in arrays.iter().zip(columns).enumerate() {
                    @let value = value_at(array, row);
                    @let signal = setting.signal(&value, index).filter(|_| values.contains(&index));
                    @let text = setting.with_decimals(&value, index).filter(|_| values.contains(&index));
                    td.number[column.data_type.is_numeric()].muted[value.is_null()] data-signal=[Signal::attribute(signal)] {
                        @if let Some(signal) = signal { (signal) }
                        (text.unwrap_or_else(|| value_text(&value, column, zone, DECIMALS)))
                    }
                }
            } }
        }));
        Ok(())
    }

    fn finish(self: Box<Self>) -> Option<Html> {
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
