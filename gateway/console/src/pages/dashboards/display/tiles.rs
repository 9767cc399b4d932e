//! Single values: a tile for each row and value, or the newest value of each series if the rows have a time.

use std::collections::BTreeMap;

use arrow::array::ArrayRef;
use client::value_at;
use maud::{Html, html};
use model::cold::ColdSort as _;
use model::{DataType, Result, Value};

use super::{Display, Roles, Setting, VALUES_MAX, milliseconds, value_text};
use crate::ui::chart::Signal;
use crate::ui::format;

const TILES_MAX: usize = 60;
const DECIMALS: usize = 2;

pub(super) struct Tiles<'a> {
    setting: Setting<'a>,
    roles: Roles,
    /// By label, and by arrival if rows without a time share a label.
    tiles: BTreeMap<(String, usize), Tile>,
    arrivals: usize,
    has_more: bool,
}

struct Tile {
    arrival: usize,
    column: usize,
    value: Value,
    ticks: Option<i64>,
    /// Whether its series has another value at the same time.
    has_twin: bool,
}

impl<'a> Tiles<'a> {
    pub fn new(setting: Setting<'a>) -> Self {
        let mut roles = Roles::of(setting.columns, setting.shape);
        if roles.values.is_empty() {
            // Without a number, a text such as a state is the value, or else a time.
            let others = || setting.columns.iter().enumerate().rev();
            let others = || others().filter(|(_, column)| !setting.shape.keys.contains(&column.name));
            let value = others().find(|(_, column)| column.data_type != DataType::Timestamp);
            let value = value.or_else(|| others().next()).map_or(0, |(index, _)| index);
            roles.keys.retain(|key| *key != value);
            roles.time = roles.time.filter(|time| *time != value);
            roles.values.push(value);
        }
        Self { setting, roles, tiles: BTreeMap::new(), arrivals: 0, has_more: false }
    }

    fn add(&mut self, label: &str, tile: Tile) {
        let key = (label.to_owned(), if self.roles.time.is_some() { 0 } else { tile.arrival });
        if let Some(known) = self.tiles.get_mut(&key) {
            if tile.ticks >= known.ticks {
                *known = Tile { arrival: known.arrival, has_twin: tile.ticks == known.ticks, ..tile };
            }
            return;
        }
        let is_full = self.tiles.len() == TILES_MAX;
        self.has_more |= is_full;
        if !is_full {
            self.tiles.insert(key, tile);
        } else if !self.setting.shape.is_ordered {
            self.tiles.insert(key, tile);
            self.tiles.pop_last();
        }
    }
}

impl Display for Tiles<'_> {
    fn rows_max(&self) -> usize {
        VALUES_MAX / self.roles.values.len().max(1)
    }

    fn push(&mut self, arrays: &[ArrayRef], rows: usize) -> Result<()> {
        let columns = self.setting.columns;
        let column = |index: usize| Some((index, columns.get(index)?, arrays.get(index)?));
        let values = Vec::from_iter(self.roles.values.iter().copied().filter_map(column));
        let (time, mut label) = (self.roles.time.and_then(column), String::new());
        for row in 0..rows {
            let ticks = time.and_then(|(_, _, array)| match value_at(array, row) {
                Value::Timestamp(ticks) => Some(ticks),
                _ => None,
            });
            self.roles.write_keys(&mut label, arrays, row);
            let keys_end = label.len();
            for &(index, column, array) in &values {
                let value = value_at(array, row);
                if !value.is_null() {
                    label.truncate(keys_end);
                    self.roles.write_column(&mut label, &column.name, arrays, row);
                    self.arrivals += 1;
                    self.add(
                        &label,
                        Tile { arrival: self.arrivals, column: index, value, ticks, has_twin: false },
                    );
                }
            }
        }
        Ok(())
    }

    fn finish(self: Box<Self>) -> Option<Html> {
        let Setting { panel, columns, shape, zone, .. } = self.setting;
        let labels = self.roles.shown(&Vec::from_iter(self.tiles.keys().map(|(label, _)| label.as_str())));
        let mut tiles = Vec::from_iter(labels.into_iter().zip(self.tiles.values()));
        if shape.is_ordered {
            tiles.cold_sort_by_key(|(_, tile)| tile.arrival);
        }
        // The panel's title names a lone value.
        let has_labels = !self.roles.keys.is_empty() || self.roles.values.len() > 1;
        let text = |tile: &Tile| match tile.value {
            Value::Int(value) => {
                format!("{}{}", if value < 0 { "-" } else { "" }, format::count(value.unsigned_abs()))
            }
            Value::UInt(value) => format::count(value),
            _ => self
                .setting
                .with_decimals(&tile.value, tile.column)
                .or_else(|| Some(value_text(&tile.value, columns.get(tile.column)?, zone, DECIMALS)))
                .unwrap_or_default(),
        };
        let time = self.roles.time.and_then(|time| columns.get(time));
        let time_ms =
            |tile: &Tile| tile.ticks.zip(time).map(|(ticks, time)| milliseconds(ticks, time.precision));
        let earliest_ms = self.tiles.values().filter_map(time_ms).min();
        let partial = self.setting.partial_note("A value", earliest_ms.filter(|_| shape.has_windows));
        let has_twins = self.tiles.values().any(|tile| tile.has_twin);
        (!tiles.is_empty()).then(|| {
            html! {
                div.tiles {
                    @for (label, tile) in &tiles {
                        @let signal = self.setting.signal(&tile.value, tile.column);
                        div.tile data-signal=[Signal::attribute(signal)] {
                            @if has_labels { div.tile-label { (label) } }
                            div.tile-value {
                                @if let Some(signal) = signal { (signal) }
                                (text(tile)) @if !panel.unit.is_empty() { " " small { (panel.unit) } }
                            }
                            @if let Some(ms) = time_ms(tile) { div.tile-time { (format::time(ms, zone)) } }
                        }
                    }
                }
                (partial)
                @if has_twins {
                    p.panel-note.warning {
                        "Some rows share their time and series, and only one of them is shown. "
                        "Aggregate them, or select what tells them apart."
                    }
                }
                @if self.has_more {
                    p.panel-note.warning { "Only the first " (TILES_MAX) " values are shown. Choose a tag value." }
                }
            }
        })
    }
}
