//! The form that adds or edits a panel, with its preview.

use std::sync::Arc;

use axum::Extension;
use axum::response::Response;
use gateway_http::{Departure, Params};
use maud::{Html, html};
use model::cold::ColdSort as _;
use model::document::NAME_BYTES_MAX;
use model::{Result, SqlDialect, Zone};
use serde_json::Number;

use super::definition::{DECIMALS_MAX, Definition, Kind, Panel, TITLE_CHARS_MAX, UNIT_CHARS_MAX, Width};
use super::range::Range;
use super::selection::Selection;
use super::slots::Slots;
use super::stored::{self, KIND, Stored, link};
use super::thresholds::{Colour, STEPS_MAX, Step, Thresholds};
use super::{BUILDER, EDITOR, PREVIEW, VIEW, filter, invalid, panel};
use crate::ui::{self, Section};
use crate::web::{Form, Operator, Reply, fragment, navigate};

/// The parts of the viewer's selection that the form has no control for.
const KEPT: [&str; 3] = ["tag", "value", "refresh"];

/// With `id` and `panel` it edits that panel, and with `id` alone it adds one. Without both, it asks for the dashboard.
/// `sql`, `database` and `dialect` fill a new panel.
pub(super) async fn page(operator: Operator) -> Response {
    let title = if operator.params.get("panel").is_some() { "Edit panel" } else { "Add panel" };
    let content = render(&operator, title).await;
    operator.page(Section::Dashboards, title, content)
}

async fn render(operator: &Operator, title: &str) -> Result<Html> {
    let params = &operator.params;
    let stored = match params.get("id") {
        Some(_) => Some(Stored::find(operator, params).await?),
        None => None,
    };
    let (mut panel, mut index) = (read(params)?, None);
    let (target, selection) = match &stored {
        Some(stored) => {
            index = stored.panel_index(params)?;
            if let Some(edited) = index.and_then(|index| stored.definition.panels.get(index)) {
                panel = edited.clone();
            }
            let target = html! {
                (stored::identity(&stored.document))
                input type="hidden" name="panel" value=[index];
            };
            (target, Selection::of(params, &stored.definition, operator.zone)?)
        }
        None => {
            (target_choice(operator).await?, Selection::of(params, &Definition::default(), operator.zone)?)
        }
    };
    let (document, viewed) = (stored.as_ref().map(|stored| &*stored.document), selection.params());
    let back =
        document.map_or_else(|| Section::Query.path().to_owned(), |document| link(VIEW, document, &viewed));
    Ok(html! {
        (stored::breadcrumb(document, &viewed))
        h1 { (title) }
        form.panel-editor #panel-editor method="post" action=(EDITOR) data-preview=(PREVIEW) data-new[index.is_none()]
            data-zone=[selection.time_zone] {
            @for (name, value) in viewed.iter().filter(|(name, _)| document.is_some() && KEPT.contains(name)) {
                input type="hidden" name=(name) value=(value);
            }
            div.card.stack {
                (target)
                (query_fields(operator, &panel))
                (display_fields(&panel))
                (threshold_fields(&panel.thresholds))
                div data-output {}
                div.actions { button.primary { "Save panel" } a.button href=(back) { "Cancel" } }
            }
            section.card.panel aria-label="Preview" {
                div.panel-head {
                    h2 { "Preview" }
                    @if let (Some(tag), Some(value)) = (&selection.tag, &selection.value) {
                        span.muted { (tag) " = " (value) }
                    }
                    select #range name="range" aria-label="Time range" { (selection.range_options()) }
                }
                div.panel-body #preview {}
            }
        }
    })
}

/// Offers the dashboards that the user may change, the last changed one first.
async fn target_choice(operator: &Operator) -> Result<Html> {
    let Operator { engine, session, .. } = operator;
    let mut documents = engine.documents(session, KIND).await?;
    documents.retain(|document| engine.may_change_document(session, document));
    documents.cold_sort_by_key(|document| {
        (document.owner != *session.user, std::cmp::Reverse(document.updated_ms))
    });
    Ok(html! {
        div.fields {
            label {
                "Dashboard"
                select name="id" {
                    @for document in &documents { option value=(document.id) { (document.name) } }
                    option value="" { "New dashboard" }
                }
            }
            label #new-name hidden[!documents.is_empty()] {
                "Its name" input name="new_name" maxlength=(NAME_BYTES_MAX) autocomplete="off";
            }
        }
    })
}

fn query_fields(operator: &Operator, panel: &Panel) -> Html {
    let mut databases = operator.engine.database_names(&operator.session);
    databases.extend(panel.database.clone().filter(|name| !databases.contains(name)));
    let modes = [(SqlDialect::Tdengine, "TDengine"), (SqlDialect::Standard, "Standard")];
    html! {
        div.actions role="radiogroup" aria-label="Type" {
            @for (kind, label) in Kind::ALL {
                label.choice { input type="radio" name="type" value=(kind.name()) checked[kind == panel.kind]; (label) }
            }
        }
        div.fields.needs-query #builder data-source=(BUILDER) role="group" aria-label="Choose data" {}
        div.stack.sql-field.needs-query {
            label for="panel-sql" { "SQL" }
            // HTML drops a line break at the start.
            textarea #panel-sql name="sql" rows="5" required[panel.kind != Kind::Alarms] spellcheck="false" autocapitalize="none" { "\n" (panel.sql) }
            small.muted {
                "The dashboard adds its time range and tag. " code { "$interval" } " is a window that suits the range."
            }
        }
        div.fields.needs-query {
            label {
                "Database"
                select name="database" {
                    option value="" { "(none)" }
                    (ui::database_options(&databases, panel.database.as_deref()))
                }
            }
            label {
                "SQL mode"
                select name="dialect" {
                    @for (mode, label) in modes { option value=(mode) selected[mode == panel.dialect] { (label) } }
                }
            }
        }
    }
}

fn display_fields(panel: &Panel) -> Html {
    html! {
        div.fields {
            label { "Title" input name="title" value=(panel.title) maxlength=(TITLE_CHARS_MAX) autocomplete="off"; }
            label.needs-query { "Unit" input name="unit" value=(panel.unit) maxlength=(UNIT_CHARS_MAX) autocomplete="off"; }
            label {
                "Width"
                select name="width" {
                    @for (width, label) in Width::ALL { option value=(width.name()) selected[width == panel.width] { (label) } }
                }
            }
            label.needs-query {
                "Decimals"
                input name="decimals" type="number" min="0" max=(DECIMALS_MAX) value=[panel.decimals] placeholder="Automatic";
            }
        }
        div.actions.switches {
            label.needs-bars { input type="checkbox" name="stacked" value="true" checked[panel.stacked]; "Stack the bars" }
            label.needs-query { input type="checkbox" name="ignore_range" value="true" checked[panel.ignore_range]; "Ignore the time range" }
        }
    }
}

/// Has a row for each possible step. One without a value is not used.
fn threshold_fields(thresholds: &Thresholds) -> Html {
    let options = |chosen: Colour| {
        html! {
            @for (colour, label) in Colour::ALL { option value=(colour.name()) selected[colour == chosen] { (label) } }
        }
    };
    html! {
        details.thresholds.needs-query open[!thresholds.is_empty()] {
            summary { "Colours by threshold" }
            div.fields {
                label for="threshold-columns" { "Only for the columns" }
                input #threshold-columns name="threshold_columns" value=(thresholds.columns.join(", "))
                    placeholder="All numbers" autocomplete="off" autocapitalize="none";
                label for="base-colour" { "Below the lowest threshold" }
                select #base-colour name="base_colour" { (options(thresholds.base)) }
                @for index in 0..STEPS_MAX {
                    @let step = thresholds.steps.get(index);
                    input type="number" step="any" name={ "threshold_" (index) } placeholder="From this value"
                        value=[step.map(|step| step.from.to_string())] aria-label={ "Threshold " (index + 1) };
                    select name={ "colour_" (index) } aria-label={ "Colour " (index + 1) } {
                        (options(step.map_or(Colour::Red, |step| step.colour)))
                    }
                }
            }
        }
    }
}

/// The steps may be entered in any order.
fn read_thresholds(fields: &Params) -> Result<Thresholds> {
    let colour = |name: &str| {
        let named = |text: &str| {
            Colour::ALL.into_iter().map(|(colour, _)| colour).find(|colour| colour.name() == text)
        };
        fields.parse(name, "none, green, amber, red or blue", named).map(Option::unwrap_or_default)
    };
    // A browser also sends numbers that are not JSON, such as `.5`.
    let number = |text: &str| text.parse::<Number>().ok().or_else(|| Number::from_f64(text.parse().ok()?));
    let mut steps = Vec::new();
    for index in 0..STEPS_MAX {
        if let Some(from) = fields.parse(&format!("threshold_{index}"), "a number", number)? {
            steps.push(Step { from, colour: colour(&format!("colour_{index}"))? });
        }
    }
    steps.cold_sort_by(|a, b| a.value().total_cmp(&b.value()));
    let columns = column_names(fields.get("threshold_columns").unwrap_or_default());
    Ok(Thresholds { base: colour("base_colour")?, steps, columns })
}

/// Splits a list at its commas, except for those in a name such as `round(v, 1)`.
fn column_names(list: &str) -> Vec<String> {
    let mut depth = 0;
    let names = list.split(|character| {
        depth += i32::from(character == '(') - i32::from(character == ')');
        character == ',' && depth <= 0
    });
    names.map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// The panel that the fields of the form describe.
fn read(fields: &Params) -> Result<Panel> {
    let (kind, none) = (Kind::of(fields)?.unwrap_or_default(), Params::of_form(&[])?);
    let title = fields.get("title").unwrap_or_default().trim().to_owned();
    let width = fields.parse("width", "narrow, half or full", Width::parse)?.unwrap_or_default();
    // The form hides the other fields of an alarm panel.
    let fields = if kind == Kind::Alarms { &none } else { fields };
    let text = |name| fields.get(name).unwrap_or_default();
    let panel = Panel {
        title,
        kind,
        sql: text("sql").trim_end().replace("\r\n", "\n"),
        database: fields.get("database").map(str::to_owned),
        dialect: fields.get("dialect").map(SqlDialect::parse).transpose()?.unwrap_or_default(),
        unit: text("unit").trim().to_owned(),
        decimals: fields.parse("decimals", "a whole number from 0 to 10", |text| text.parse().ok())?,
        width,
        stacked: kind == Kind::Bar && fields.flag("stacked")?,
        ignore_range: fields.flag("ignore_range")?,
        thresholds: read_thresholds(fields)?,
    };
    panel.check()?;
    Ok(panel)
}

/// Without `type`, the answer's `data-type` is the one that suits the result.
pub(super) async fn preview(
    operator: Operator,
    Extension(slots): Extension<Arc<Slots>>,
    departure: Departure,
    form: Form,
) -> Reply {
    departure.allow_cancel();
    // A new dashboard has no zone, and saving reports one that cannot be read.
    let time_zone = Stored::find(&operator, &form).await.ok().and_then(|stored| stored.definition.time_zone);
    let defaults = Definition { time_zone, ..Definition::default() };
    let (edited, selection) = (read(&form)?, Selection::of(&form, &defaults, operator.zone)?);
    let shown =
        slots.run(&operator, Box::pin(panel::show(&operator, &edited, Kind::of(&form)?, &selection))).await?;
    Ok(fragment(html! {
        (shown.markup)
        p.panel-note data-type=(shown.kind.name()) hidden[!shown.replaces_bounds] {
            "To keep those, choose Ignore the time range."
        }
    }))
}

/// The title of a panel that was given none. Fails unless its SQL is one query.
fn subject(panel: &Panel) -> Result<String> {
    if panel.kind == Kind::Alarms {
        return Ok("Alarms".to_owned());
    }
    let query = filter::parse(&panel.sql, panel.dialect, Range::default().period(0, Zone::UTC).interval())?;
    Ok(query.tables().first().map_or("Panel", |table| table.name.as_str()).to_owned())
}

pub(super) async fn save(operator: Operator, form: Form) -> Reply {
    let mut edited = read(&form)?;
    let subject = subject(&edited)?;
    if edited.title.is_empty() {
        edited.title = subject;
    }
    let notice = format!("Saved the panel {}.", edited.title);
    if form.get("id").is_none() {
        let name = form
            .get("new_name")
            .ok_or_else(|| invalid("the new dashboard has no name", "fill in its name"))?;
        let range = Selection::of(&form, &Definition::default(), operator.zone)?.range;
        let definition = Definition { range, panels: vec![edited], ..Definition::default() };
        let document = stored::create(&operator, name, &definition).await?;
        return Ok(navigate(Some(&link(VIEW, &document, &[])), &notice));
    }
    // A new panel goes at the end of whatever the dashboard has by now.
    let mut stored = match form.get("panel") {
        Some(_) => Stored::find_unchanged(&operator, &form).await?,
        None => Stored::find(&operator, &form).await?,
    };
    let (index, selection) =
        (stored.panel_index(&form)?, Selection::of(&form, &stored.definition, operator.zone)?);
    let definition = &mut stored.definition;
    if definition.panels.is_empty() {
        definition.range = selection.range;
    }
    match index.and_then(|index| definition.panels.get_mut(index)) {
        Some(old) => *old = edited,
        None => definition.panels.push(edited),
    }
    let document = stored.save(&operator).await?;
    Ok(navigate(Some(&link(VIEW, &document, &selection.params())), &notice))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn panel(form: &str) -> Result<Panel> {
        read(&Params::of_form(form.as_bytes()).unwrap())
    }

    #[test]
    fn thresholds_are_sorted_and_empty_rows_are_skipped() {
        let form = "base_colour=red&threshold_0=50&colour_0=green&threshold_1=&colour_1=red&threshold_3=.5&colour_3=amber";
        let Thresholds { base, steps, .. } = panel(form).unwrap().thresholds;
        let steps = Vec::from_iter(steps.iter().map(|step| (step.value(), step.colour)));
        assert_eq!((base, steps), (Colour::Red, vec![(0.5, Colour::Amber), (50.0, Colour::Green)]));
        assert!(panel("base_colour=none&colour_0=red").unwrap().thresholds.is_empty());
        for form in ["threshold_0=NaN", "threshold_0=1&threshold_1=1.0", "base_colour=pink"] {
            assert!(panel(form).is_err(), "{form}");
        }
    }

    #[test]
    fn an_alarm_panel_keeps_none_of_the_hidden_fields() {
        let alarms = panel("type=alarms&title=A&width=full&sql=SELECT+1&unit=V&base_colour=red").unwrap();
        assert_eq!((alarms.title.as_str(), alarms.width), ("A", Width::Full));
        assert!(alarms.sql.is_empty() && alarms.unit.is_empty() && alarms.thresholds.is_empty());
    }

    #[test]
    fn the_options_of_the_display_are_read() {
        let bars =
            panel("type=bar&stacked=true&decimals=0&width=narrow&threshold_columns=a,+round(v,+1),").unwrap();
        assert_eq!((bars.stacked, bars.decimals, bars.width), (true, Some(0), Width::Narrow));
        assert_eq!(bars.thresholds.columns, ["a", "round(v, 1)"]);
        assert!(!panel("type=table&stacked=true&decimals=").unwrap().stacked);
        for form in ["decimals=11", "decimals=-1", "width=wide"] {
            assert!(panel(form).is_err(), "{form}");
        }
    }
}
