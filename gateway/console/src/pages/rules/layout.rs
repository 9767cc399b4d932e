//! The tabs, links and small parts that these pages share.

use axum::response::Response;
use maud::{Html, html};

use crate::ui::{self, Section, Tone, format};
use crate::web::Operator;

pub(super) const CHAIN: &str = "/console/chain";
pub(super) const QUEUE: &str = "/console/queue";
/// Stands for a number that is not known.
pub(super) const UNKNOWN: &str = "–";
/// The characters of a long text that a table shows before it is expanded.
const SUMMARY_CHARS: usize = 90;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tab {
    Chains,
    Queues,
}

impl Tab {
    pub const fn path(self) -> &'static str {
        match self {
            Self::Chains => Section::Rules.path(),
            Self::Queues => "/console/queues",
        }
    }

    const fn label(self) -> &'static str {
        match self {
            Self::Chains => "Chains",
            Self::Queues => "Queues",
        }
    }

    /// The page of this tab.
    pub fn page(self, operator: &Operator, content: Html) -> Response {
        let content = html! {
            h1 { "Rules" }
            nav.tabs aria-label="Rules" {
                @for tab in [Self::Chains, Self::Queues] {
                    a href=(tab.path()) aria-current=[(tab == self).then_some("page")] { (tab.label()) }
                }
            }
            (content)
        };
        operator.page(Section::Rules, self.label(), Ok(content))
    }

    /// Leads from the page of one entry back to this tab.
    pub fn breadcrumb(self, name: &str) -> Html {
        html! { nav.breadcrumb aria-label="Breadcrumb" { a href=(self.path()) { (self.label()) } " / " (name) } }
    }
}

pub(super) fn chain_href(name: &str) -> String {
    ui::href(CHAIN, &[("name", name)])
}

pub(super) fn queue_href(name: &str) -> String {
    ui::href(QUEUE, &[("name", name)])
}

pub(super) fn topic_href(name: &str) -> String {
    ui::href("/console/topic", &[("name", name)])
}

pub(in crate::pages) fn query_href(sql: &str) -> String {
    ui::href(Section::Query.path(), &[("sql", sql)])
}

/// A link for each name, separated by commas.
pub(super) fn links<'a>(names: impl IntoIterator<Item = &'a str>, href: fn(&str) -> String) -> Html {
    html! {
        @for (index, name) in names.into_iter().enumerate() {
            @if index > 0 { ", " }
            a href=(href(name)) { (name) }
        }
    }
}

pub(in crate::pages) fn number(count: Option<u64>) -> String {
    count.map_or_else(|| UNKNOWN.to_owned(), format::count)
}

/// A text that is expanded on demand if it is long.
pub(in crate::pages) fn expandable(text: &str) -> Html {
    html! {
        @match text.char_indices().nth(SUMMARY_CHARS).and_then(|(end, _)| text.get(..end)) {
            Some(start) => { details { summary { (start) "…" } pre { (text) } } }
            None => { (text) }
        }
    }
}

/// The form for [`matches_filter`].
pub(in crate::pages) fn name_filter(operator: &Operator) -> Html {
    html! {
        form.actions method="get" role="search" {
            input type="search" name="filter" value=[operator.params.get("filter")]
                aria-label="Filter by name" placeholder="Filter by name";
            button { "Filter" }
        }
    }
}

pub(in crate::pages) fn matches_filter(operator: &Operator, name: &str) -> bool {
    operator.params.get("filter").is_none_or(|part| name.to_lowercase().contains(&part.to_lowercase()))
}

pub(in crate::pages) fn no_match() -> Html {
    ui::empty("No name matches", "Change or empty the filter.")
}

/// Says how the user gets the privilege that chains and queues need.
pub(super) fn needs_privilege(operator: &Operator, purpose: &str) -> Html {
    let text = html! {
        "To " (purpose) ", ask root to run " code { "GRANT CREATE INTEGRATION TO " (operator.session.user) } "."
    };
    ui::notice(Tone::Neutral, text)
}
