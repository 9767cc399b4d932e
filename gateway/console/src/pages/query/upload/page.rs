//! The form. `assets/upload.js` sends the file, and fills the lists of its columns.

use axum::response::Response;
use maud::{Html, html};

use super::files::{FILE_BYTES_MAX, too_large};
use crate::internal;
use crate::ui::{self, Section};
use crate::web::Operator;

/// A byte order mark overrides the choice.
const ENCODINGS: &[(&str, &str)] = &[
    ("", "UTF-8"),
    ("windows-1252", "Western European (windows-1252)"),
    ("iso-8859-15", "Western European (iso-8859-15)"),
    ("macintosh", "Western European (macintosh)"),
    ("windows-1250", "Central European (windows-1250)"),
    ("iso-8859-2", "Central European (iso-8859-2)"),
    ("windows-1257", "Baltic (windows-1257)"),
    ("windows-1251", "Cyrillic (windows-1251)"),
    ("koi8-r", "Cyrillic (koi8-r)"),
    ("windows-1253", "Greek (windows-1253)"),
    ("windows-1254", "Turkish (windows-1254)"),
    ("windows-1255", "Hebrew (windows-1255)"),
    ("windows-1256", "Arabic (windows-1256)"),
    ("windows-874", "Thai (windows-874)"),
    ("windows-1258", "Vietnamese (windows-1258)"),
    ("gb18030", "Simplified Chinese (gb18030)"),
    ("big5", "Traditional Chinese (big5)"),
    ("shift_jis", "Japanese (shift_jis)"),
    ("euc-jp", "Japanese (euc-jp)"),
    ("euc-kr", "Korean (euc-kr)"),
    ("utf-16le", "UTF-16LE"),
    ("utf-16be", "UTF-16BE"),
];

pub(super) async fn page(operator: Operator) -> Response {
    let content = html! {
        div.breadcrumb { a href=(Section::Query.path()) { "Query" } }
        h1 { "Upload a file" }
        label.card #drop {
            span { "Choose a file, or drop it here" }
            input #file type="file" data-bytes-max=(FILE_BYTES_MAX) data-too-large=(too_large().to_string());
            small {
                "CSV, Excel (xlsx), JSON or Parquet, plain or gzip, up to " (FILE_BYTES_MAX >> 20)
                " MiB. Nothing is written until you choose Import."
            }
        }
        div #upload-error {}
        div.upload {
            (form(&operator))
            section.card #report aria-label="Report" hidden {}
        }
    };
    operator.page(Section::Upload, "Upload a file", Ok(content))
}

/// The importer's messages name its flags, so each field shows its flag.
fn form(operator: &Operator) -> Html {
    let mut databases = operator.engine.database_names(&operator.session);
    databases.retain(|name| !internal::is_database(name));
    let chosen = operator.params.get("database").filter(|name| !internal::is_database(name));
    let database = chosen.or(databases.first().map(String::as_str)).unwrap_or("uploads");
    html! {
        form.card.stack #settings hidden {
            label {
                "Database"
                input name="database" value=(database) list="databases" required autocomplete="off" autocapitalize="none";
            }
            datalist #databases { @for name in &databases { option value=(name) {} } }
            label { "Table" input name="table" required autocomplete="off" autocapitalize="none"; }
            (choice("Encoding", "encoding", ENCODINGS))
            (time_column("Time column", "Detected"))
            label {
                (title("Time zone", "tz"))
                input name="tz" list="zones" placeholder=(query::zone_text(operator.zone)) autocomplete="off";
                small { "For times without an offset" }
            }
            datalist #zones {}
            fieldset {
                legend { (title("Tags", "tags")) }
                p.muted { "The columns that identify a device" }
                div #tags {}
            }
            (ui::fold("more-options", "More options", more_options()))
            div.actions {
                button.primary #import type="button" disabled { "Import" }
                span.muted #upload-status role="status" {}
            }
        }
    }
}

fn more_options() -> Html {
    html! {
        div.stack {
            (text("Time format", "time-format", "Detected, or such as %d/%m/%Y %H:%M"))
            (time_column("Column with the time of day", "None"))
            (choice("Repeated hour", "repeated-hour", &[("", "By the order of lines"), ("first", "Before the clock change"), ("second", "After the clock change")]))
            (text("Delimiter", "delimiter", "Detected, or a character, or tab"))
            (choice("Decimal mark", "decimal", &[("", "Detected"), (".", "Point"), (",", "Comma")]))
            (text("Header line", "header-line", "Detected, or its number; 0 for none"))
            (text("Excel sheet", "sheet", "The first"))
            (text("Text for NULL", "null", "Such as -999"))
            (text("Child table names", "name", "Such as h_{host}"))
            (choice("Precision of a new database", "precision", &[("", "Detected"), ("ms", "ms"), ("us", "us"), ("ns", "ns")]))
            (choice("Invalid lines", "on-error", &[("skip", "Skip and list them"), ("stop", "Stop at the first")]))
            label {
                input type="checkbox" name="allow-repeats" value="true";
                (title("Allow most rows to collide", "allow-repeats"))
            }
        }
    }
}

fn title(label: &str, flag: &str) -> Html {
    html! { span { (label) " " code.flag aria-hidden="true" { "--" (flag) } } }
}

fn text(label: &str, flag: &str, placeholder: &str) -> Html {
    html! { label { (title(label, flag)) input name=(flag) placeholder=(placeholder) autocomplete="off" autocapitalize="none"; } }
}

fn choice(label: &str, flag: &str, options: &[(&str, &str)]) -> Html {
    html! {
        label {
            (title(label, flag))
            select name=(flag) { @for (value, text) in options { option value=(value) { (text) } } }
        }
    }
}

fn time_column(label: &str, default: &str) -> Html {
    choice(label, "ts", &[("", default)])
}
