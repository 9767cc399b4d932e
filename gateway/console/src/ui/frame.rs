//! The document around every page.

use maud::{DOCTYPE, Html, html};

/// Leads to the page at which the user starts.
pub(crate) const HOME: &str = "/console";

/// A group of pages with the same assets. Most are entries of the navigation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Section {
    Overview,
    Dashboards,
    Query,
    Upload,
    Devices,
    Sources,
    Rejected,
    Topics,
    Integrations,
    Alerts,
    Alarms,
    Streams,
    Rules,
}

impl Section {
    pub const fn path(self) -> &'static str {
        match self {
            Self::Overview => "/console/",
            Self::Dashboards => "/console/dashboards",
            Self::Query => "/console/query",
            Self::Upload => "/console/query/upload",
            Self::Devices => "/console/devices",
            Self::Sources => "/console/sources",
            Self::Rejected => "/console/rejected",
            Self::Topics => "/console/topics",
            Self::Integrations => "/console/integrations",
            Self::Alerts => "/console/alerts",
            Self::Alarms => "/console/alarms",
            Self::Streams => "/console/streams",
            Self::Rules => "/console/rules",
        }
    }

    /// The entry of the navigation that leads to it.
    const fn entry(self) -> Self {
        match self {
            Self::Sources | Self::Rejected => Self::Devices,
            Self::Upload => Self::Query,
            Self::Alarms => Self::Alerts,
            _ => self,
        }
    }

    const fn assets(self) -> &'static [&'static str] {
        match self {
            Self::Overview => &["chart.css", "chart.js", "overview.css"],
            Self::Query => &["chart.css", "chart.js", "query.css", "query-editor.css", "query.js"],
            Self::Upload => &["query.css", "upload.css", "upload.js"],
            Self::Topics => &["chart.css", "chart.js", "topics.css", "topics.js"],
            Self::Sources | Self::Integrations => {
                &["chart.css", "chart.js", "devices.css", "integrations.css", "integrations.js"]
            }
            Self::Rules => &[
                "chart.css",
                "chart.js",
                "graph.css",
                "graph.js",
                "rules.css",
                "rules.js",
                "chain-editor.css",
                "chain-editor.js",
            ],
            Self::Rejected => &["devices.css", "rejected.css"],
            Self::Dashboards => &["chart.css", "chart.js", "dashboards.css", "dashboards.js"],
            Self::Devices => &[
                "chart.css",
                "chart.js",
                "alerts.css",
                "rejected.css",
                "devices.css",
                "devices.js",
                "series.css",
            ],
            Self::Streams => &["rules.css"],
            Self::Alerts | Self::Alarms => &["alerts.css", "alerts.js"],
        }
    }
}

/// The navigation of a logged-in user.
pub(crate) struct Frame<'a> {
    /// The page to which each entry leads, and its label.
    pub entries: &'a [(Section, &'a str)],
    pub section: Section,
    pub title: &'a str,
    pub user: &'a str,
    pub csrf_token: &'a str,
    pub theme: Option<&'a str>,
}

impl Frame<'_> {
    pub fn around(&self, content: &Html) -> Html {
        let head = html! {
            meta name="csrf-token" content=(self.csrf_token);
            @for name in self.section.assets() { (asset(name)) }
        };
        let body = html! {
            a.skip href="#main" { "Skip to content" }
            header.top {
                a.brand href=(HOME) aria-label="Tidemark" {
                    img src="/console/assets/icon.svg" alt="" width="22" height="22";
                    span { "Tidemark" }
                }
                nav aria-label="Main" {
                    @for (section, label) in self.entries {
                        @let is_current = section.entry() == self.section.entry();
                        a href=(section.path()) aria-current=[is_current.then_some("page")] { (label) }
                    }
                }
                button.quiet #open-menu type="button" popovertarget="menu" aria-label="Menu" {
                    svg viewBox="0 0 18 18" width="18" height="18" aria-hidden="true" { path d="M2 4h14M2 9h14M2 14h14" {} }
                }
                div #menu popover {
                    button.quiet #pause type="button" aria-pressed="false" aria-label="Pause updates" hidden { "Pause" }
                    button.quiet #zone type="button" title="Switch between your time zone and UTC" { "UTC" }
                    button.quiet #theme type="button" aria-label="Switch theme" { "Theme" }
                    form method="post" action="/console/logout" {
                        span.muted { (self.user) }
                        button.quiet { "Log out" }
                    }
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
pub(crate) fn document(title: &str, theme: Option<&str>, head: &Html, body: &Html) -> Html {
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

fn asset(name: &str) -> Html {
    let path = format!("/console/assets/{name}");
    html! {
        @if name.ends_with(".css") { link rel="stylesheet" href=(path); } @else { script type="module" src=(path) {} }
    }
}
