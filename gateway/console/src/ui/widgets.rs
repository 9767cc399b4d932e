//! The parts that pages are built from. `assets/console.css` styles them.

use maud::{Html, Output, ToHtml, html};
use model::Error;

/// A URL of the console. Names go into parameters, where any text is safe; a path could not hold `..`.
pub(crate) fn href(path: &str, params: &[(&str, &str)]) -> String {
    match form_urlencoded::Serializer::new(String::new()).extend_pairs(params).finish() {
        query if query.is_empty() => path.to_owned(),
        query => format!("{path}?{query}"),
    }
}

/// What a colour says. The text next to it must say the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    Bad,
    Warning,
    Neutral,
    Good,
}

impl Tone {
    pub const fn class(self) -> &'static str {
        match self {
            Self::Bad => "bad",
            Self::Warning => "warning",
            Self::Neutral => "neutral",
            Self::Good => "good",
        }
    }
}

/// A state in one or two words.
pub(crate) fn badge(tone: Tone, text: &str) -> Html {
    html! { span.badge.(tone.class()) { (text) } }
}

pub(crate) fn notice(tone: Tone, content: impl ToHtml) -> Html {
    html! { div.notice.(tone.class()) { (content) } }
}

/// An error with its code, place and remedy. A script can read the place from `data-line` and `data-column`.
pub(crate) fn error(error: &Error) -> Html {
    let place = error.place();
    html! {
        div.notice.bad.error role="alert" data-line=[place.map(|at| at.line)] data-column=[place.map(|at| at.column)] {
            (error.to_string())
        }
    }
}

/// Stands for a page that could not be rendered. It is live, so the page appears once the error has passed.
pub(crate) fn failed_page(title: &str, cause: &Error) -> Html {
    html! { h1 { (title) } div #failure data-live { (error(cause)) } }
}

/// Stands for a list without entries, and says what to do next.
pub(crate) fn empty(title: &str, next_step: impl ToHtml) -> Html {
    html! { div.empty { strong { (title) } div { (next_step) } } }
}

/// One figure of a `div.stats`.
pub(crate) fn stat(label: &str, value: impl ToHtml, detail: impl ToHtml) -> Html {
    html! { dl.stat { dt { (label) } dd.value { (value) } dd.muted { (detail) } } }
}

/// The second line of a cell that shows a lag in versions: the same lag in rows, if it is known.
pub(crate) fn rows_line(rows: Option<String>) -> Html {
    html! { @if let Some(rows) = rows { div.muted { (rows) (if rows == "1" { " row" } else { " rows" }) } } }
}

/// A further line of a cell that shows a lag: the WAL that is kept only for this reader, if there is any.
pub(crate) fn held_line(bytes: u64) -> Html {
    html! { @if bytes > 0 { div.muted { (super::format::bytes(bytes)) " held" } } }
}

/// A table of `rows`. A heading that starts with `#` is aligned for numbers, whose cells are `td.number`.
///
/// On a phone, each row of three or more columns becomes a block of labelled values.
pub(crate) fn table(label: &str, headings: &[&str], rows: Html) -> Html {
    html! {
        div.scroll role="region" aria-label=(label) tabindex="0" {
            table.records[headings.len() > 2] {
                thead { tr {
                    @for heading in headings {
                        th.number[heading.starts_with('#')] scope="col" { (heading.trim_start_matches('#')) }
                    }
                } }
                tbody { (rows) }
            }
        }
    }
}

/// A button that posts fixed fields.
pub(crate) struct Action<'a> {
    pub label: &'a str,
    pub path: &'a str,
    pub fields: &'a [(&'a str, &'a str)],
    /// The question to ask first. Every destructive action has one.
    pub confirm: Option<&'a str>,
}

impl ToHtml for Action<'_> {
    fn append_html_to(&self, output: &mut Output) {
        output.push(html! {
            form.inline method="post" action=(self.path) data-confirm=[self.confirm] {
                @for (name, value) in self.fields { input type="hidden" name=(name) value=(value); }
                button.danger[self.confirm.is_some()] { (self.label) }
            }
        });
    }
}
