//! The colours that a panel gives to ranges of values.

use maud::{Html, html};
use model::{Code, Error, Result};
use query::plan::OutputColumn;
use serde::{Deserialize, Serialize};
use serde_json::Number;

use crate::ui::chart::{Guide, Signal, number};

pub(super) const STEPS_MAX: usize = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "thresholds with base and steps")]
pub(super) struct Thresholds {
    /// Of the values below the first step.
    pub base: Colour,
    /// In ascending order.
    pub steps: Vec<Step>,
    /// The names of the result columns that get colours, in any case. Without any, all do.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a step with from and colour")]
pub(super) struct Step {
    /// The lowest value that has the colour.
    pub from: Number,
    pub colour: Colour,
}

impl Step {
    pub fn value(&self) -> f64 {
        self.from.as_f64().unwrap_or(f64::INFINITY)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Colour {
    #[default]
    None,
    Green,
    Amber,
    Red,
    Blue,
}

impl Colour {
    pub const ALL: [(Self, &str); 5] = [
        (Self::None, "No colour"),
        (Self::Green, "Green"),
        (Self::Amber, "Amber"),
        (Self::Red, "Red"),
        (Self::Blue, "Blue"),
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Green => "green",
            Self::Amber => "amber",
            Self::Red => "red",
            Self::Blue => "blue",
        }
    }

    pub const fn signal(self) -> Option<Signal> {
        let mark = match self {
            Self::None => return None,
            Self::Green => "✓",
            Self::Amber => "▲",
            Self::Red => "✕",
            Self::Blue => "●",
        };
        Some(Signal { colour: self.name(), mark })
    }
}

impl Thresholds {
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty() && self.base == Colour::None
    }

    pub fn check(&self) -> Result<()> {
        let refusal =
            |problem: String, remedy: &str| Error::text(Code::DocumentInvalid, problem).hint(remedy);
        if self.steps.len() > STEPS_MAX {
            return Err(refusal(format!("a panel has at most {STEPS_MAX} thresholds"), "remove some"));
        }
        if self.steps.iter().any(|step| step.value().is_infinite()) {
            return Err(refusal("a threshold is too large".to_owned(), "give a number that fits a DOUBLE"));
        }
        if !self.steps.is_sorted_by(|a, b| a.value() < b.value()) {
            return Err(refusal(
                "the thresholds do not ascend".to_owned(),
                "give each value once, the lowest first",
            ));
        }
        Ok(())
    }

    pub fn apply_to(&self, column: &str) -> bool {
        self.columns.is_empty() || self.columns.iter().any(|chosen| chosen.eq_ignore_ascii_case(column))
    }

    /// Names the chosen columns that a result lacks, because their values would look unremarkable.
    pub fn missing_note(&self, result: &[OutputColumn]) -> Html {
        let is_missing =
            |chosen: &&str| !result.iter().any(|column| column.name.eq_ignore_ascii_case(chosen));
        let missing = Vec::from_iter(self.columns.iter().map(String::as_str).filter(is_missing));
        html! {
            @if !missing.is_empty() {
                p.panel-note.warning {
                    "The thresholds are for " (missing.join(", ")) ", but the query returns "
                    (Vec::from_iter(result.iter().map(|column| column.name.as_str())).join(", ")) "."
                }
            }
        }
    }

    pub fn signal(&self, value: f64) -> Option<Signal> {
        let step = self.steps.iter().rfind(|step| value >= step.value());
        step.map_or(self.base, |step| step.colour).signal().filter(|_| !value.is_nan())
    }

    /// A line at each step. Where a colour ends and no other starts, the line has the colour that ends.
    pub fn guides(&self) -> Vec<Guide> {
        let below = std::iter::once(self.base).chain(self.steps.iter().map(|step| step.colour));
        let guides = self.steps.iter().zip(below).map(|(step, below)| Guide {
            value: step.value(),
            signal: step.colour.signal().or(below.signal()),
        });
        guides.collect()
    }

    /// Says which values each colour and its mark stand for.
    pub fn key(&self) -> Html {
        let bounds = || self.steps.iter().map(|step| Some(number(step.value())));
        let colours = std::iter::once(self.base).chain(self.steps.iter().map(|step| step.colour));
        let ranges = std::iter::once(None).chain(bounds()).zip(bounds().chain([None]));
        let entries = Vec::from_iter(colours.zip(ranges).filter_map(|(colour, range)| {
            let text = match range {
                (Some(from), Some(to)) => format!("{from} to under {to}"),
                (Some(from), None) => format!("{from} or more"),
                (None, Some(to)) => format!("under {to}"),
                (None, None) => return None,
            };
            Some((colour.signal()?, text))
        }));
        html! {
            @if !entries.is_empty() {
                p.panel-note.threshold-key {
                    @if !self.columns.is_empty() { span { (self.columns.join(", ")) ":" } " " }
                    @for (signal, text) in &entries { span { (signal) (text) } " " }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(steps: &str) -> Thresholds {
        serde_json::from_str(&format!(r#"{{"base": "red", "steps": [{steps}]}}"#)).unwrap()
    }

    #[test]
    fn a_value_has_the_colour_of_the_last_step_that_it_reaches() {
        let low_is_bad = parse(r#"{"from": -0.5, "colour": "amber"}, {"from": 50, "colour": "none"}"#);
        let colours = [f64::NEG_INFINITY, -0.6, -0.5, 49.9, 50.0, f64::NAN]
            .map(|value| low_is_bad.signal(value).map_or("", |signal| signal.colour));
        assert_eq!(colours, ["red", "red", "amber", "amber", "", ""]);
        let key = low_is_bad.key().into_string();
        assert!(key.contains(">under -0.5<") && key.contains(">-0.5 to under 50<"), "{key}");
        assert!(!key.contains("or more"), "{key}");
        assert_eq!(low_is_bad.guides()[1].signal, Colour::Amber.signal());
        assert_eq!(Thresholds::default().key().into_string(), "");
    }

    #[test]
    fn steps_must_ascend_and_be_few() {
        let check = |values: &[&str]| {
            let steps = values.iter().map(|value| format!(r#"{{"from": {value}, "colour": "blue"}}"#));
            parse(&Vec::from_iter(steps).join(",")).check().is_ok()
        };
        assert!(check(&[]) && check(&["-1", "0.5", "2", "3", "1e300"]));
        assert!(!check(&["1e999"]));
        assert!(!check(&["2", "1"]) && !check(&["1", "1.0"]) && !check(&["1", "2", "3", "4", "5", "6"]));
    }
}
