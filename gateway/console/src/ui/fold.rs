//! What lists hide until the user asks for it.

use maud::{Html, ToHtml, html};

use super::format;
use crate::internal;

/// `content` behind `summary`, closed at first. `id` is unique in the page, and the browser tab remembers its state.
pub(crate) fn fold(id: &str, summary: impl ToHtml, content: impl ToHtml) -> Html {
    html! { details.fold id=(id) { summary { (summary) } (content) } }
}

/// A [`fold`] with the summary "3 internal topics", for the `noun` "topic". It is empty if `count` is 0.
pub(crate) fn internal_fold(id: &str, count: usize, noun: &str, content: impl ToHtml) -> Html {
    let summary =
        format!("{} internal {noun}{}", format::count(count as u64), if count == 1 { "" } else { "s" });
    html! { @if count > 0 { (fold(id, summary, content)) } }
}

/// The options of a `select` of databases. The internal ones come last, in a group of their own.
pub(crate) fn database_options(names: &[String], selected: Option<&str>) -> Html {
    let (internal, own): (Vec<_>, Vec<_>) = names.iter().partition(|name| internal::is_database(name));
    let options = |names: &[&String]| {
        html! { @for name in names { option value=(name) selected[selected == Some(name.as_str())] { (name) } } }
    };
    html! { (options(&own)) @if !internal.is_empty() { optgroup label="Internal" { (options(&internal)) } } }
}
