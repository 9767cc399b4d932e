//! The tabs and the small parts that these pages share.

use axum::response::Response;
use maud::{Html, html};
use model::{Code, Result};

use crate::ui::{self, Section, Tone, format};
use crate::web::{Navigation, Operator};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::pages) enum Tab {
    Devices,
    Registered,
    Mappings,
    Connections,
    Sessions,
    Sources,
    Rejected,
}

impl Tab {
    const ALL: [Self; 7] = [
        Self::Devices,
        Self::Registered,
        Self::Mappings,
        Self::Connections,
        Self::Sessions,
        Self::Sources,
        Self::Rejected,
    ];

    pub const fn path(self) -> &'static str {
        match self {
            Self::Devices => Section::Devices.path(),
            Self::Registered => "/console/devices/registered",
            Self::Mappings => "/console/mappings",
            Self::Connections => "/console/connections",
            Self::Sessions => "/console/sessions",
            Self::Sources => Section::Sources.path(),
            Self::Rejected => Section::Rejected.path(),
        }
    }

    const fn label(self) -> &'static str {
        match self {
            Self::Devices => "All devices",
            Self::Registered => "Registered",
            Self::Mappings => "Mappings",
            Self::Connections => "Connections",
            Self::Sessions => "Sessions",
            Self::Sources => "Sources",
            Self::Rejected => "Rejected values",
        }
    }

    /// Whether the tab has anything for this user.
    const fn is_offered(self, user: Navigation) -> bool {
        match self {
            Self::Devices => true,
            Self::Registered | Self::Mappings | Self::Connections | Self::Sessions => user.is_super,
            Self::Sources => user.integrates,
            Self::Rejected => user.has_database,
        }
    }

    /// The title with the page's `actions`, and the user's tabs if she has several.
    pub fn heading(self, operator: &Operator, actions: &Html) -> Html {
        let user = Navigation::of(operator);
        let tabs = Vec::from_iter(Self::ALL.into_iter().filter(|tab| *tab == self || tab.is_offered(user)));
        html! {
            div.heading.devices-heading { h1 { "Devices" } div.actions { (actions) } }
            @if tabs.len() > 1 {
                nav.tabs aria-label="Devices" {
                    @for tab in tabs {
                        a href=(tab.path()) aria-current=[(tab == self).then_some("page")] { (tab.label()) }
                    }
                }
            }
        }
    }

    /// The page of a tab about the MQTT listener. It keeps `content` current.
    pub(super) async fn page(self, operator: &Operator, actions: Html, content: Result<Html>) -> Response {
        let content = match content {
            Ok(content) => {
                let listeners = operator.services.mqtt.relay().listeners().await;
                Ok(html! {
                    (self.heading(operator, &actions))
                    div #mqtt data-live { (listener_state(&listeners)) section.card { (content) } }
                })
            }
            Err(error) if error.code() == Code::NoPrivilege => Ok(html! {
                (self.heading(operator, &html! {}))
                section.card { (ui::empty("Only super users manage the MQTT listener", html! {
                    a href=(Self::Devices.path()) { "All devices" } " lists the tables that you may read."
                })) }
            }),
            Err(error) => Err(error),
        };
        operator.page(Section::Devices, self.label(), content)
    }

    /// Leads from the page of one entry back to this tab.
    pub(super) fn breadcrumb(self) -> Html {
        html! { nav.breadcrumb aria-label="Breadcrumb" { a href=(self.path()) { (self.label()) } } }
    }
}

/// Where devices connect, or how to turn the listener on.
pub(super) fn listener_state(listeners: &[String]) -> Html {
    if listeners.is_empty() {
        return ui::notice(
            Tone::Warning,
            html! {
                p { strong { "The MQTT listener is off." } " Start the server with it:" }
                pre { "tidemark serve --mqtt 127.0.0.1:1883" }
                p.listener-help {
                    "In a configuration file, set " code { "bind" } " under " code { "[executor.mqtt]" } ". "
                    "For devices on other machines, change root's password and use " code { "0.0.0.0:1883" } ". "
                    "To read from a broker that you already run, add a " a href=(Tab::Sources.path()) { "source" } " instead."
                }
            },
        );
    }
    html! {
        p.muted {
            "MQTT listens on "
            @for (index, address) in listeners.iter().enumerate() { @if index > 0 { ", " } code { (address) } }
        }
    }
}

/// A command that publishes to the first listener. `login` is text for a shell.
pub(super) fn publish_command(listeners: &[String], login: &str, topic: &str) -> String {
    let address = listeners.iter().find(|address| !address.starts_with('[')).map(String::as_str);
    let (host, port) = address.and_then(|address| address.rsplit_once(':')).unwrap_or(("127.0.0.1", "1883"));
    let host = if host == "0.0.0.0" { "HOST" } else { host };
    format!(r#"mosquitto_pub -h {host} -p {port} {login} -t {topic} -m '{{"temperature": 21.5}}'"#)
}

/// Whether other nodes can have connections and counts of their own.
pub(super) fn is_cluster(operator: &Operator) -> bool {
    !operator.services.mqtt.relay().peers().is_empty()
}

/// The search of a list, which reads the parameter `search`.
pub(super) struct Search(String);

impl Search {
    pub fn of(operator: &Operator) -> Self {
        Self(operator.params.get("search").unwrap_or_default().trim().to_lowercase())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn finds<'a>(&self, texts: impl IntoIterator<Item = &'a str>) -> bool {
        self.is_empty() || texts.into_iter().any(|text| text.to_lowercase().contains(&self.0))
    }

    /// The same search for LIKE.
    pub fn pattern(&self) -> String {
        format!("%{}%", self.0.replace('\\', r"\\").replace('%', r"\%").replace('_', r"\_"))
    }

    /// The number of entries that were found, and the search box.
    pub fn bar(operator: &Operator, count: usize, noun: &str, placeholder: &str) -> Html {
        html! {
            div.heading {
                h2 { (format::count(count as u64)) " " (noun) @if count != 1 { "s" } }
                form.actions.devices-search #search role="search" data-keep {
                    input type="search" name="search" value=[operator.params.get("search")]
                        aria-label="Search" placeholder=(placeholder) size="26";
                    button { "Search" }
                }
            }
        }
    }

    pub fn no_match() -> Html {
        ui::empty("Nothing matches", html! { a href="?" { "Show all" } })
    }
}

/// `3 min 20 s ago`, with the time as its tooltip.
pub(super) fn ago(operator: &Operator, unix_ms: Option<i64>) -> Html {
    let Some(unix_ms) = unix_ms else { return html! { span.muted { "–" } } };
    let age_ms = u64::try_from(operator.now_ms().saturating_sub(unix_ms)).ok();
    let time = format::time(unix_ms, operator.zone);
    html! {
        span.nowrap title=(time) {
            @match age_ms {
                Some(age_ms) if age_ms < 1_000 => { "just now" }
                Some(age_ms) => { (format::duration(age_ms)) " ago" }
                None => { (time) }
            }
        }
    }
}

/// The start of a text that a sender has chosen.
pub(super) fn clip(text: &str, chars_max: usize) -> String {
    let start = String::from_iter(text.chars().take(chars_max));
    if start.len() < text.len() { start + "…" } else { start }
}

pub(super) fn query_href(sql: &str) -> String {
    ui::href(Section::Query.path(), &[("sql", sql)])
}

/// The field for a database, which the form creates if it is missing.
pub(super) fn database_field(databases: &[String], value: &str) -> Html {
    html! {
        label {
            "Database"
            input name="database" value=(value) list="databases" required;
            small { "It is created if it does not exist." }
        }
        datalist #databases { @for name in databases { option value=(name) {} } }
    }
}
