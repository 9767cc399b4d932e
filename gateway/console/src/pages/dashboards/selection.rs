//! What a viewer has chosen. It is kept in the URL, so that a link shows the same.

use gateway_http::Params;
use maud::{Markup, html};
use model::{Result, Zone};

use super::definition::Definition;
use super::invalid;
use super::range::{Period, Range, Refresh};

pub(super) struct Selection {
    pub range: Range,
    pub refresh: Refresh,
    pub tag: Option<String>,
    /// `None` stands for all values.
    pub value: Option<String>,
}

impl Selection {
    /// Reads `range` or `from` and `to`, `refresh`, `tag` and `value`. Those that are absent come from `defaults`.
    pub fn of(params: &Params, defaults: &Definition, zone: Zone) -> Result<Self> {
        let range = match (params.get("from"), params.get("to")) {
            (None, None) => params.parse("range", Range::EXPECTED, Range::parse)?.unwrap_or(defaults.range),
            (from, to) => {
                let (from, to) = (from.unwrap_or_default(), to.unwrap_or_default());
                Range::Between(Period::parse(from, to, zone).ok_or_else(|| {
                    let remedy = "give a start before the end, both between the years 1900 and 2200";
                    invalid(format_args!("from={from} to={to}"), remedy)
                })?)
            }
        };
        let tag = params.get("tag").or(defaults.tag.as_deref()).map(str::to_owned);
        let value = params.get("value").map(str::to_owned);
        if value.is_some() && tag.is_none() {
            return Err(invalid("value is given without tag", "add tag=NAME to the link"));
        }
        let refresh = params.parse("refresh", Refresh::EXPECTED, Refresh::parse)?.unwrap_or(defaults.refresh);
        Ok(Self { range, refresh, tag, value })
    }

    /// The parameters from which [`Self::of`] reads the same in every zone.
    pub fn params(&self) -> Vec<(&'static str, String)> {
        let mut params = match self.range {
            Range::Last(_) => vec![("range", self.range.to_string())],
            Range::Between(period) => {
                vec![("from", period.first_ms.to_string()), ("to", period.end_ms.to_string())]
            }
        };
        params.extend(self.tag.clone().map(|tag| ("tag", tag)));
        params.extend(self.value.clone().map(|value| ("value", value)));
        params.push(("refresh", self.refresh.to_string()));
        params
    }

    pub fn range_options(&self, zone: Zone) -> Markup {
        html! {
            @for range in self.range.choices() {
                option value=(range) selected[range == self.range] { (range.label(zone)) }
            }
        }
    }

    pub fn refresh_options(&self) -> Markup {
        html! {
            @for refresh in self.refresh.choices() {
                option value=(refresh) selected[refresh == self.refresh] { (refresh.label()) }
            }
        }
    }
}
