//! A dashboard's page: its controls and the frames of its panels.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use axum::response::Response;
use maud::{Html, html};
use model::document::Document;
use model::{Precision, Result, format_timestamp};

use super::definition::{Definition, Kind, PANELS_MAX, Panel, Width};
use super::selection::Selection;
use super::stored::{self, Stored, link};
use super::{ARRANGE, CSV, DATA, EDITOR, EXPORT, SETTINGS, TAGS, VIEW, invalid, settings};
use crate::ui::{self, Section};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) async fn page(operator: Operator) -> Response {
    match stored::find_document(&operator, &operator.params).await {
        Ok(document) => operator.page(Section::Dashboards, &document.name, render(&operator, &document)),
        Err(error) => operator.page(Section::Dashboards, "Dashboard", Err(error)),
    }
}

fn render(operator: &Operator, document: &Document) -> Result<Html> {
    let may_change = operator.engine.may_change_document(&operator.session, document);
    let definition = match Definition::parse(&document.body) {
        Ok(definition) => definition,
        // CREATE DASHBOARD stores any JSON object.
        Err(error) => {
            return Ok(html! {
                (stored::breadcrumb(None, &[]))
                (heading(document, &html! { @if may_change { (settings::delete_button(document)) } }))
                (ui::error(&error))
                p { "Export it, correct the file, and import that in its place." }
            });
        }
    };
    let selection = Selection::of(&operator.params, &definition, operator.zone)?;
    let (params, panels) = (selection.params(), &definition.panels);
    let add = html! { a.button.primary href=(link(EDITOR, document, &params)) { "Add panel" } };
    let actions = html! {
        button #copy-link type="button" { "Copy link" }
        @if may_change {
            a.button href=(link(SETTINGS, document, &params)) { "Settings" }
            @if panels.len() < PANELS_MAX { (add) }
        }
    };
    Ok(html! {
        div #dashboard data-link=(link(VIEW, document, &params)) data-tags=(link(TAGS, document, &params))
            data-refresh-ms=(selection.refresh.ms()) {
            (stored::breadcrumb(None, &[]))
            (heading(document, &actions))
            (controls(document, &selection, operator.now_ms()))
            @if panels.is_empty() {
                section.card #no-panels {
                    (ui::empty("No panels yet", match may_change {
                        true => "Choose Add panel, or Add to dashboard on the Query page.".to_owned(),
                        false => format!("Its owner, {}, can add some.", document.owner),
                    }))
                }
            }
            div.panels #panels {
                @for (index, panel) in panels.iter().enumerate() {
                    (Frame { document, panels, index, panel, params: &params }.render(may_change))
                }
            }
        }
    })
}

fn heading(document: &Document, actions: &Html) -> Html {
    html! {
        div.heading {
            h1 { (document.name) }
            div.actions { a.button href=(link(EXPORT, document, &[])) download { "Export" } (actions) }
        }
    }
}

fn controls(document: &Document, selection: &Selection, now_ms: i64) -> Html {
    let zone = selection.zone;
    let period = selection.range.period(now_ms, zone);
    let local = |ms: i64| format_timestamp(ms, Precision::Ms, zone).split('.').next().map(str::to_owned);
    html! {
        form.actions.dashboard-controls #controls action=(VIEW) aria-label="View" {
            input type="hidden" name="id" value=(document.id);
            select #range name="range" aria-label="Time range" {
                (selection.range_options())
                option value="" { "Custom range…" }
            }
            div.actions #custom-range hidden {
                input name="from" type="datetime-local" step="1" aria-label="From" value=[local(period.first_ms)];
                input name="to" type="datetime-local" step="1" aria-label="To" value=[local(period.end_ms)];
                button { "Apply" }
            }
            @if let Some(zone) = selection.time_zone { span.muted #dashboard-zone { "Time zone: " (zone) } }
            div.actions #tag-selector data-keep {}
            div.actions.refresh {
                button #refresh-now type="button" { "Refresh" }
                select #refresh name="refresh" aria-label="Refresh interval" { (selection.refresh_options()) }
            }
        }
    }
}

struct Frame<'a> {
    document: &'a Document,
    panels: &'a [Panel],
    index: usize,
    panel: &'a Panel,
    params: &'a [(&'static str, String)],
}

impl Frame<'_> {
    fn render(&self, may_change: bool) -> Html {
        let panel = self.panel;
        html! {
            section.card.panel.(panel.width.name()) aria-label=(panel.title) data-kind=(panel.kind.name()) data-key=(self.key())
                data-source=(self.link(DATA)) {
                div.panel-head {
                    h2 {
                        (panel.title)
                        @if panel.kind != Kind::Value && !panel.unit.is_empty() { " " span.muted { (panel.unit) } }
                    }
                    details.panel-menu {
                        summary aria-label={ "Options of " (panel.title) } { "⋯" }
                        div.panel-options {
                            a href=(self.link(CSV)) { "Download CSV" }
                            @if may_change { (self.options()) } @else if panel.kind != Kind::Alarms { pre { (panel.sql) } }
                        }
                    }
                }
                div.panel-body data-keep { p.muted.loading { "Loading…" } }
            }
        }
    }

    fn options(&self) -> Html {
        // Only a single value fits a narrow panel.
        let is_offered = |width: Width| {
            width != self.panel.width && (width != Width::Narrow || self.panel.kind == Kind::Value)
        };
        html! {
            a href=(self.link(EDITOR)) { "Edit" }
            form method="post" action=(ARRANGE) {
                (stored::identity(self.document))
                input type="hidden" name="panel" value=(self.index);
                button name="change" value="earlier" disabled[self.index == 0] { "Move up" }
                button name="change" value="later" disabled[self.index + 1 == self.panels.len()] { "Move down" }
                @for (width, label) in Width::ALL {
                    @if is_offered(width) { button name="change" value=(width.name()) { (label) " width" } }
                }
                button name="change" value="duplicate" { "Duplicate" }
                button.danger name="change" value="remove" data-confirm={ "Remove the panel " (self.panel.title) "?" } {
                    "Remove"
                }
            }
        }
    }

    fn link(&self, path: &str) -> String {
        let own = [("revision", self.document.revision.to_string()), ("panel", self.index.to_string())];
        link(path, self.document, &[&own[..], self.params].concat())
    }

    /// Stays the same while the panel does, so that the page keeps its content when others change.
    fn key(&self) -> u64 {
        let twins = self.panels.iter().take(self.index).filter(|other| *other == self.panel).count();
        let mut hasher = DefaultHasher::new();
        (self.panel, twins).hash(&mut hasher);
        hasher.finish()
    }
}

/// Moves, resizes, duplicates or removes a panel.
pub(super) async fn arrange(operator: Operator, form: Form) -> Reply {
    let mut stored = Stored::find_unchanged(&operator, &form).await?;
    let index = stored.panel_index(&form)?.ok_or_else(|| invalid("panel is missing", "reload the page"))?;
    let panels = &mut stored.definition.panels;
    let mut panel = panels.remove(index);
    let (position, done) = match form.required("change")? {
        "earlier" => (Some(index.saturating_sub(1)), "Moved"),
        "later" => (Some(panels.len().min(index + 1)), "Moved"),
        "duplicate" => {
            panels.insert(index, panel.clone());
            (Some(index), "Duplicated")
        }
        "remove" => (None, "Removed"),
        other => {
            panel.width = Width::parse(other)
                .ok_or_else(|| invalid(format_args!("change={other}"), "reload the page"))?;
            (Some(index), "Resized")
        }
    };
    let notice = format!("{done} the panel {}.", panel.title);
    if let Some(position) = position {
        panels.insert(position, panel);
    }
    stored.save(&operator).await?;
    Ok(navigate(None, &notice))
}
