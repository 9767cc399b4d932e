//! The page itself. `assets/query.js` fills its tree, history and output.

use axum::response::Response;
use maud::{Markup, html};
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
                    div.actions { button.quiet #reload-schema type="button" { "Reload" } }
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

fn editor(operator: &Operator) -> Markup {
    let modes = [(SqlDialect::Tdengine, "TDengine"), (SqlDialect::Standard, "Standard")];
    html! {
        section.card aria-label="Editor" {
            div.actions.toolbar {
                button.primary #run type="button" title="Ctrl+Enter runs the selection, or else everything" { "Run" }
                button #cancel type="button" disabled { "Cancel" }
                div.setting {
                    label for="database" { "Database" }
                    select #database {
                        option value="" { "(none)" }
                        @for name in schema::database_names(operator) { option value=(name) { (name) } }
                    }
                }
                div.setting {
                    label for="dialect" { "SQL mode" }
                    select #dialect { @for (mode, label) in modes { option value=(mode) { (label) } } }
                }
                span.muted #progress role="status" {}
                button.quiet #show-history type="button" aria-expanded="false" aria-controls="history" { "History" }
            }
            div.editor {
                pre #line-numbers aria-hidden="true" { "1" }
                textarea #sql aria-label="SQL" rows="6" wrap="off" spellcheck="false" autocapitalize="none"
                    autocomplete="off" autofocus placeholder="SHOW DATABASES;" {
                    // HTML drops a line break at the start.
                    "\n" (operator.params.get("sql").unwrap_or_default())
                }
            }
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
