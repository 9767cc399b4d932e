//! Draws with plotters. It is given only numbers, and writes no `style` attributes, which the CSP would refuse.
//!
//! Coordinates are fractions from 0 to 1. plotters does not check them, and its own axes loop on extreme ranges.

use maud::{Html, html};
use plotters::coord::types::RangedCoordf64;
use plotters::prelude::{
    AreaSeries, BLACK, Cartesian2d, ChartBuilder, ChartContext, IntoDrawingArea as _, LineSeries, SVGBackend,
};

/// plotters rounds to whole units, so the canvas has several for each pixel.
const CANVAS: (u32, u32) = (4_001, 2_001);
/// A series of at most this many points has a dot on each.
const DOTS_MAX: usize = 12;

type Canvas<'a, 'b> = ChartContext<'a, SVGBackend<'b>, Cartesian2d<RangedCoordf64, RangedCoordf64>>;

/// Horizontal lines that divide the height into equal `intervals`.
pub(super) fn grid(intervals: u8) -> Html {
    let lines = draw(|canvas| {
        (0..=intervals).try_for_each(|index| {
            let y = f64::from(index) / f64::from(intervals);
            canvas.draw_series(LineSeries::new([(0.0, y), (1.0, y)], BLACK)).ok().map(drop)
        })
    });
    html! { g.chart-grid { (lines) } }
}

/// A line for each run, filled to the `baseline` if there is one. A run without a length is a dot.
pub(super) fn series(runs: &[Vec<(f64, f64)>], baseline: Option<f64>) -> Html {
    let is_sparse = runs.iter().map(Vec::len).sum::<usize>() <= DOTS_MAX;
    let is_short = |run: &[(f64, f64)]| run.first().zip(run.last()).is_some_and(|(a, b)| b.0 - a.0 < 0.002);
    let lines = draw(|canvas| {
        for run in runs.iter().filter(|run| run.len() > 1) {
            if let Some(baseline) = baseline {
                canvas.draw_series(AreaSeries::new(run.iter().copied(), baseline, BLACK)).ok()?;
            }
            canvas.draw_series(LineSeries::new(run.iter().copied(), BLACK)).ok()?;
        }
        Some(())
    });
    html! {
        (lines)
        @for run in runs.iter().filter(|run| is_sparse || is_short(run)) {
            @for &(x, y) in run.iter().take(if is_sparse { DOTS_MAX } else { 1 }) {
                circle cx=(percent(x)) cy=(percent(1.0 - y)) r="2.5" {}
            }
        }
    }
}

pub(super) fn percent(fraction: f64) -> String {
    format!("{:.2}%", fraction * 100.0)
}

/// An SVG that stretches over its parent. Drawing to a string has no errors to report.
fn draw(paint: impl FnOnce(&mut Canvas<'_, '_>) -> Option<()>) -> Html {
    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, CANVAS).into_drawing_area();
        let canvas = ChartBuilder::on(&area).build_cartesian_2d(0.0..1.0, 0.0..1.0).ok();
        if canvas.and_then(|mut canvas| paint(&mut canvas)).is_none() || area.present().is_err() {
            return html! {};
        }
    }
    html! {
        svg viewBox={ "0 0 " (CANVAS.0 - 1) " " (CANVAS.1 - 1) } preserveAspectRatio="none" { (Html::from_already_escaped(svg)) }
    }
}
