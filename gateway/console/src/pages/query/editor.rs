//! The page itself. `assets/query.js` fills its tree, history and output.

use axum::response::Response;
use maud::{Html, html};
use model::SqlDialect;

use super::schema;
use crate::ui::{self, Section};
use crate::web::Operator;

pub(super) async fn page(operator: Operator) -> Response {
    let content = html! {
        h1.visually-hidden { "Query" }
        div.workbench data-user=(operator.session.user) {
            div.work {
                (editor(&operator))
                section.card #output aria-label="Results" {
                    (ui::empty("No results yet", html! {
                        "Write a statement and press Ctrl+Enter, or choose " b { "Query" } " beside a table."
                    }))
                }
            }
            aside.card.schema aria-label="Schema" {
                div.heading {
                    h2 { "Schema" }
                    div.actions {
                        a.button #upload href=(Section::Upload.path()) { "Upload file" }
                        button.quiet #reload-schema type="button" { "Reload" }
                    }
                }
                form #schema-search role="search" {
                    input name="search" type="search" maxlength=(model::limits::NAME_BYTES_MAX) aria-label="Find a table"
                        placeholder="Find a table" autocomplete="off";
                }
                ul.tree #tree data-source=(schema::PATH) {}
            }
        }
    };
    operator.page(Section::Query, "Query", Ok(content))
}

fn editor(operator: &Operator) -> Html {
    let modes = [(SqlDialect::Tdengine, "TDengine"), (SqlDialect::Standard, "Standard")];
    html! {
        section.card aria-label="Editor" {
            div.actions.toolbar {
                button.primary #run type="button" title="Ctrl+Enter runs the selection, or else everything" { "Run" }
                button #cancel type="button" disabled { "Cancel" }
                div.setting {
                    label for="database" { "Database" }
                    select #database { (database_options(operator)) }
                }
                div.setting {
                    label for="dialect" { "SQL mode" }
                    select #dialect { @for (mode, label) in modes { option value=(mode) { (label) } } }
                }
                span.muted #progress role="status" {}
                span #open-query hidden {}
            }
            div.editor {
                div.sheet {
                    div #colours aria-hidden="true" {}
                    textarea #sql aria-label="SQL" spellcheck="false" autocapitalize="none" autocorrect="off"
                        autocomplete="off" autofocus placeholder="SHOW DATABASES;" aria-autocomplete="list"
                        aria-controls="suggestions" {
                        // HTML drops a line break at the start.
                        "\n" (operator.params.get("sql").unwrap_or_default())
                    }
                }
            }
            div #completion hidden {
                ul #suggestions role="listbox" aria-label="Suggestions" tabindex="-1" {}
                small.muted { "Tab inserts · ↓ selects · Esc closes" }
            }
            div.actions.editor-actions {
                button.quiet #save type="button" title="Ctrl+S" { "Save" }
                button.quiet #show-saved type="button" aria-expanded="false" aria-controls="saved" { "Saved queries" }
                button.quiet #show-history type="button" aria-expanded="false" aria-controls="history" { "History" }
                button.quiet #add-panel type="button" hidden[!operator.engine.may_save_dashboards(&operator.session)]
                    title="The selection, or else the statement at the cursor" {
                    "Add to dashboard"
                }
                label { input #wrap type="checkbox" checked; "Wrap lines" }
            }
            section #saved aria-label="Saved queries" hidden { ol {} }
            (name_dialog())
            section #history aria-label="History" hidden {
                ol {}
                div.actions {
                    span.muted { "This browser keeps the last 100 scripts that you ran, except those with secrets." }
                    button.quiet #clear-history type="button" { "Clear history" }
                }
            }
        }
    }
}

fn name_dialog() -> Html {
    html! {
        dialog #name-query aria-labelledby="name-query-title" {
            form.stack {
                h2 #name-query-title {}
                label { "Name" input name="name" maxlength=(model::document::NAME_BYTES_MAX) required autocomplete="off"; }
                p.muted {}
                div data-output {}
                div.actions {
                    button type="button" { "Cancel" }
                    button.primary { "Save" }
                }
            }
        }
    }
}

/// The options of the database selector.
pub(super) fn database_options(operator: &Operator) -> Html {
    html! { option value="" { "(none)" } (ui::database_options(&schema::database_names(operator), None)) }
}
