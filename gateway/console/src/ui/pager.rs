//! Shows a long list one page at a time.

use gateway_http::Params;
use maud::{Html, html};

use super::{format, href};

const PAGE_ROWS: usize = 50;

/// The page of a list that the URL parameter `name` selects, counted from 1.
pub(crate) struct Pager<'a> {
    params: &'a Params,
    name: &'a str,
    index: usize,
    total: usize,
    has_total: bool,
}

impl<'a> Pager<'a> {
    /// A page number outside the list selects the nearest page, because a list can shrink while it is shown.
    pub fn new(params: &'a Params, name: &'a str, total: usize) -> Self {
        let number: usize = params.get(name).and_then(|text| text.parse().ok()).unwrap_or(1);
        let index = number.saturating_sub(1).min(total.saturating_sub(1) / PAGE_ROWS);
        Self { params, name, index, total, has_total: true }
    }

    /// For a list of which only the start is known.
    pub const fn without_total(mut self) -> Self {
        self.has_total = false;
        self
    }

    /// The positions of the page's entries in the list.
    pub fn range(&self) -> std::ops::Range<usize> {
        let first = self.index * PAGE_ROWS;
        first..self.total.min(first.saturating_add(PAGE_ROWS))
    }

    pub fn select<'b, T>(&self, entries: &'b [T]) -> &'b [T] {
        entries.get(self.range()).unwrap_or_default()
    }

    /// Links to the neighbouring pages, which keep the URL's other parameters.
    pub fn links(&self) -> Html {
        let range = self.range();
        let link = |number: usize| {
            let number = number.to_string();
            let others = self.params.pairs().filter(|(name, _)| *name != self.name);
            href("", &others.chain([(self.name, number.as_str())]).collect::<Vec<_>>())
        };
        let [first, last, total] = [range.start + 1, range.end, self.total].map(|n| format::count(n as u64));
        html! {
            @if self.total > PAGE_ROWS {
                nav.pager aria-label="Pages" {
                    @if self.index > 0 { a rel="prev" href=(link(self.index)) { "Previous" } }
                    span.muted { (first) "–" (last) @if self.has_total { " of " (total) } }
                    @if range.end < self.total { a rel="next" href=(link(self.index + 2)) { "Next" } }
                }
            }
        }
    }
}
