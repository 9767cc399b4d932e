//! What a viewer has chosen. It is kept in the URL, so that a link shows the same.

use gateway_http::Params;
use maud::{Html, html};
use model::{Result, Zone};

use super::definition::Definition;
use super::invalid;
use super::range::{Period, Range, Refresh, TimeZone};

pub(super) struct Selection {
    pub range: Range,
    pub refresh: Refresh,
    pub tag: Option<String>,
    /// `None` stands for all values.
    pub value: Option<String>,
    /// The dashboard's own zone. A link cannot change it.
    pub time_zone: Option<TimeZone>,
    /// That zone, or else the viewer's.
    pub zone: Zone,
}

impl Selection {
    /// Reads `range` or `from` and `to`, `refresh`, `tag` and `value`. Those that are absent come from `defaults`.
    pub fn of(params: &Params, defaults: &Definition, viewer_zone: Zone) -> Result<Self> {
        let time_zone = defaults.time_zone;
        let zone = time_zone.map_or(viewer_zone, |own| own.0);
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
        Ok(Self { range, refresh, tag, value, time_zone, zone })
    }

    /// The parameters from which [`Self::of`] reads the same range in every zone.
    pub fn params(&self) -> Vec<(&'static str, String)> {
        let mut params = match self.range {
            Range::Last(_) | Range::Calendar(_) => vec![("range", self.range.to_string())],
            Range::Between(period) => {
                vec![("from", period.first_ms.to_string()), ("to", period.end_ms.to_string())]
            }
        };
        params.extend(self.tag.clone().map(|tag| ("tag", tag)));
        params.extend(self.value.clone().map(|value| ("value", value)));
        params.push(("refresh", self.refresh.to_string()));
        params
    }

    pub fn range_options(&self) -> Html {
        html! {
            @for range in self.range.choices() {
                option value=(range) selected[range == self.range] { (range.label(self.zone)) }
            }
        }
    }

    pub fn refresh_options(&self) -> Html {
        html! {
            @for refresh in self.refresh.choices() {
                option value=(refresh) selected[refresh == self.refresh] { (refresh.label()) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_read_in_the_zone_of_the_dashboard_or_else_of_the_viewer() {
        let read = |json: &str, link: &str| {
            let params = Params::of(&link.parse().unwrap());
            Selection::of(&params, &Definition::parse(json).unwrap(), Zone::Fixed(-3_600))
                .unwrap()
                .params()
                .remove(0)
        };
        let (zoned, link) =
            (r#"{"time_zone": "+02:00", "range": "today"}"#, "/?from=1970-01-01&to=1970-01-02");
        assert_eq!(read(zoned, link), ("from", "-7200000".to_owned()));
        assert_eq!(read("{}", link), ("from", "3600000".to_owned()));
        assert_eq!(read(zoned, "/"), ("range", "today".to_owned()));
    }
}
