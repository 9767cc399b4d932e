//! Thresholds: the colours and marks of values, and the lines that show them in a chart.

use maud::{Html, Output, ToHtml, html};

use super::lines::percent;
use super::value_axis::{ValueAxis, number};

/// A colour of `chart.css`, and a mark that says the same without colour. It is rendered as that mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Signal {
    pub colour: &'static str,
    pub mark: &'static str,
}

impl Signal {
    /// The attribute `data-signal` of an element that has the colour.
    pub fn attribute(signal: Option<Self>) -> Option<&'static str> {
        signal.map(|signal| signal.colour)
    }
}

impl ToHtml for Signal {
    fn append_html_to(&self, output: &mut Output) {
        output.push(html! { span.signal-mark data-signal=(self.colour) role="img" aria-label=(self.colour) { (self.mark) } });
    }
}

/// A line across a chart.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Guide {
    pub value: f64,
    pub signal: Option<Signal>,
}

/// Horizontal lines with their values. Those outside the axis are left out, so that they do not flatten the data.
pub(super) fn draw(guides: &[Guide], axis: &ValueAxis) -> Html {
    html! {
        @for guide in guides.iter().filter(|guide| axis.holds(guide.value)) {
            @let y = percent(1.0 - axis.position(guide.value));
            g.chart-guide data-signal=[Signal::attribute(guide.signal)] {
                line x1="0" x2="100%" y1=(y) y2=(y) {}
                text x="100%" y=(y) dy="-3" { (number(guide.value)) }
            }
        }
    }
}
