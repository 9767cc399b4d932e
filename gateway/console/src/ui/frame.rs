//! The document around every page.

use maud::{DOCTYPE, Markup, html};

/// An entry of the navigation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Overview,
    Query,
    Topics,
    Sources,
    Integrations,
    Rules,
    Rejected,
}

impl Section {
    const ALL: [Self; 7] = [
        Self::Overview,
        Self::Query,
        Self::Topics,
        Self::Sources,
        Self::Integrations,
        Self::Rules,
        Self::Rejected,
    ];

    pub const fn path(self) -> &'static str {
        match self {
            Self::Overview => "/console/",
            Self::Query => "/console/query",
            Self::Topics => "/console/topics",
            Self::Sources => "/console/sources",
            Self::Integrations => "/console/integrations",
            Self::Rules => "/console/rules",
            Self::Rejected => "/console/rejected",
        }
    }

    const fn label(self) -> &'static str {
        match self {
            Self::Overview => "Overview",
            Self::Query => "Query",
            Self::Topics => "Topics",
            Self::Sources => "Sources",
            Self::Integrations => "Integrations",
            Self::Rules => "Rules and streams",
            Self::Rejected => "Rejected values",
        }
    }

    const fn assets(self) -> &'static [&'static str] {
        match self {
            Self::Overview => &["chart.css", "chart.js", "overview.css"],
            Self::Query => &["chart.css", "chart.js", "query.css", "query.js"],
            Self::Topics => &["chart.css", "chart.js", "topics.css", "topics.js"],
            Self::Sources | Self::Integrations => {
                &["chart.css", "chart.js", "integrations.css", "integrations.js"]
            }
            Self::Rules => &["chart.css", "chart.js", "graph.css", "graph.js", "rules.css", "rules.js"],
            Self::Rejected => &["rejected.css"],
        }
    }
}

/// The navigation of a logged-in user.
pub(crate) struct Frame<'a> {
    pub section: Section,
    pub title: &'a str,
    pub user: &'a str,
    pub csrf_token: &'a str,
    pub theme: Option<&'a str>,
}

impl Frame<'_> {
    pub fn around(&self, content: &Markup) -> Markup {
        let head = html! {
            meta name="csrf-token" content=(self.csrf_token);
            @for name in self.section.assets() { (asset(name)) }
        };
        let body = html! {
            a.skip href="#main" { "Skip to content" }
            header.top {
                a.brand href=(Section::Overview.path()) {
                    img src="/console/assets/icon.svg" alt="" width="22" height="22";
                    "Tidemark"
                }
                nav aria-label="Main" {
                    @for section in Section::ALL {
                        a href=(section.path()) aria-current=[(section == self.section).then_some("page")] {
                            (section.label())
                        }
                    }
                }
                button.quiet #pause type="button" aria-pressed="false" hidden { "Pause updates" }
                button.quiet #zone type="button" title="Switch between your time zone and UTC" { "UTC" }
                button.quiet #theme type="button" { "Switch theme" }
                form method="post" action="/console/logout" {
                    span.muted { (self.user) }
                    button.quiet { "Log out" }
                }
            }
            div #connection .notice.bad role="alert" hidden {}
            main #main tabindex="-1" { (content) }
            dialog #confirm aria-labelledby="confirm-text" {
                form method="dialog" {
                    p #confirm-text {}
                    div.actions {
                        button value="cancel" autofocus { "Cancel" }
                        button.danger value="confirm" { "Confirm" }
                    }
                }
            }
        };
        document(self.title, self.theme, &head, &body)
    }
}

/// A document with the common assets. Without a `theme`, it follows the system's.
pub(crate) fn document(title: &str, theme: Option<&str>, head: &Markup, body: &Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" data-theme=[theme] {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Tidemark" }
                link rel="icon" href="/console/assets/icon.svg";
                (asset("console.css"))
                (asset("console.js"))
                (head)
            }
            body {
                noscript { p.notice.bad { "The console needs JavaScript. Enable it for this address." } }
                (body)
                div #toast role="status" {}
            }
        }
    }
}

fn asset(name: &str) -> Markup {
    let path = format!("/console/assets/{name}");
    html! {
        @if name.ends_with(".css") { link rel="stylesheet" href=(path); } @else { script type="module" src=(path) {} }
    }
}
