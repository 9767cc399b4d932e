//! Edits the configuration of a node: its scripts as text, and the rest as JSON.

use axum::response::IntoResponse as _;
use gateway_http::{Params, status_of};
use maud::{Markup, html};
use model::{Code, Error, Place, Result};
use serde_json::{Map, Value};
use services::NodeEdit;

use super::document::Node;
use super::layout::CHAIN;
use crate::ui::{self, Tone};
use crate::web::{Form, Operator, Reply, fragment, navigate};

pub(super) const PATH: &str = "/console/chain/node";
/// The field with the JSON. The field of a script has the name of its key.
const JSON: &str = "configuration";
/// No larger chain can be stored.
const JSON_BYTES_MAX: usize = 1 << 20;
/// The keys of a node's script in JavaScript and in TBEL.
const SCRIPT_KEYS: [[&str; 2]; 2] =
    [["jsScript", "tbelScript"], ["alarmDetailsBuildJs", "alarmDetailsBuildTbel"]];

type Object = Map<String, Value>;

/// The chain's page with this node in the editor.
pub(super) fn href(chain: &str, node: u64, more: &[(&str, &str)]) -> String {
    let node = node.to_string();
    ui::href(CHAIN, &[[("name", chain), ("node", node.as_str())].as_slice(), more].concat()) + "#node"
}

pub(super) fn form(chain: &str, revision: u64, node: &Node, may_save: bool) -> Markup {
    let (used, mut rest) = (used_script(&node.configuration), node.configuration.clone());
    let mut scripts = Vec::new();
    for &key in SCRIPT_KEYS.as_flattened() {
        // HTML cannot carry a NUL, so such a script stays in the JSON.
        if let Some(script) =
            node.configuration.get(key).and_then(Value::as_str).filter(|text| !text.contains('\0'))
        {
            rest.remove(key);
            scripts.push((key, script));
        }
    }
    scripts.sort_by_key(|(key, _)| Some(*key) != used);
    let json = format!("{:#}", Value::from(rest));
    let stale = "The chain has changed since this page was loaded. Copy your changes and reload it.";
    html! {
        form #node .card.stack method="post" action=(PATH) tabindex="-1" aria-labelledby="node-name" {
            div { h2 #node-name { (node.name) } div.muted.mono { (node.class) } }
            div #node-stale hidden { (ui::notice(Tone::Warning, stale)) }
            input type="hidden" name="name" value=(chain);
            input type="hidden" name="revision" value=(revision);
            input type="hidden" name="index" value=(node.index);
            input type="hidden" name="node" value=(node.id);
            @for (key, script) in scripts {
                label {
                    span { "Script " code { (key) } }
                    (text_area(key, script, may_save))
                    @if Some(key) != used { small { "Not used: scriptLang selects the other language." } }
                }
            }
            label {
                "Configuration (JSON)"
                (text_area(JSON, &json, may_save))
                @if json.contains("***") { small { "*** keeps the stored secret. Overwrite it to set a new one." } }
            }
            div data-output {}
            div.actions {
                @if may_save { button.primary { "Save" } } @else { span.muted { "Saving needs CREATE INTEGRATION." } }
                a.button href=(ui::href(CHAIN, &[("name", chain)])) { "Close" }
            }
        }
    }
}

fn text_area(name: &str, text: &str, is_editable: bool) -> Markup {
    let rows = (text.lines().count() + 1).clamp(4, 20);
    // Browsers drop the first line break of a text area.
    html! { textarea name=(name) rows=(rows) spellcheck="false" readonly[!is_editable] { "\n" (text) } }
}

pub(super) async fn save(operator: Operator, form: Form) -> Reply {
    let chain = form.required("name")?;
    let (revision, index, node) =
        (integer(&form, "revision")?, integer(&form, "index")?, integer(&form, "node")?);
    let refuse = |field: Option<&str>, error: &Error, place: Option<Place>| {
        let (line, column) = place.map(|place| (place.line, place.column)).unzip();
        let markup =
            html! { div data-field=[field] data-line=[line] data-column=[column] { (ui::error(error)) } };
        Ok((status_of(error), fragment(markup)).into_response())
    };
    let configuration = match read_configuration(&form) {
        Ok(configuration) => configuration,
        Err(error) => return refuse(Some(JSON), &error, error.place()),
    };
    let script = used_script(&configuration);
    let edit = NodeEdit { chain: chain.to_owned(), revision, index, configuration };
    // The compiler's errors and warnings name their node in this way.
    let is_own = |message: &str| message.contains(&format!("(nodes[{index}], "));
    match operator.services.rules.configure_node(&operator.session, edit).await {
        Ok(warnings) => {
            let warnings = warnings.iter().filter(|warning| is_own(warning));
            let notice =
                warnings.fold("Saved.".to_owned(), |text, warning| format!("{text} Warning: {warning}."));
            // The new parameter makes the browser load the page, and with it the new revision.
            Ok(navigate(Some(&href(chain, node, &[("saved", &revision.to_string())])), &notice))
        }
        Err(error) if error.code() == Code::Conflict => Err(error
            .hint("nothing was stored: copy your changes, reload the page and apply them again")
            .into()),
        Err(error) => {
            let found = locate(error.message(), script, form.get(JSON).unwrap_or_default());
            let (field, place) = found.filter(|_| is_own(error.message())).unzip();
            refuse(field, &error, place)
        }
    }
}

fn integer<T: std::str::FromStr>(form: &Params, name: &str) -> Result<T> {
    let invalid =
        |_| Error::with(Code::InvalidParameters, format!("{name} is not a number")).hint("reload the page");
    form.required(name)?.parse().map_err(invalid)
}

/// Joins the JSON and the scripts.
fn read_configuration(form: &Params) -> Result<Object> {
    let mut configuration = parse_object(form.get(JSON).unwrap_or_default())?;
    for (key, script) in form.pairs().filter(|(key, _)| SCRIPT_KEYS.as_flattened().contains(key)) {
        if configuration.insert(key.to_owned(), script.into()).is_some() {
            return Err(Error::with(Code::NodeConfig, format!("{key} is given twice"))
                .hint("remove it from the JSON, and edit the script in its own field"));
        }
    }
    Ok(configuration)
}

fn parse_object(text: &str) -> Result<Object> {
    if text.len() > JSON_BYTES_MAX {
        let detail = format!("the configuration has bytes={} bytes_max={JSON_BYTES_MAX}", text.len());
        return Err(Error::with(Code::RuleLimit, detail).hint("shorten it"));
    }
    serde_json::from_str(text).map_err(|cause| {
        // serde_json counts columns in bytes.
        let line_start: usize =
            text.split_inclusive('\n').take(cause.line().saturating_sub(1)).map(str::len).sum();
        let offset = text.floor_char_boundary(line_start + cause.column().saturating_sub(1));
        let cause = cause.to_string();
        let problem = cause.rsplit_once(" at line ").map_or(cause.as_str(), |(problem, _)| problem);
        Error::with(Code::NodeConfig, format!("not a valid JSON object: {problem}"))
            .at(Place::of(text, offset))
            .hint("correct the JSON; {} selects the defaults")
    })
}

/// The key of the script that the node runs.
fn used_script(configuration: &Object) -> Option<&'static str> {
    let has = |key: &str| configuration.get(key).is_some_and(Value::is_string);
    let [js, tbel] = SCRIPT_KEYS.into_iter().find(|keys| keys.iter().any(|key| has(key)))?;
    let language = configuration.get("scriptLang").and_then(Value::as_str);
    let is_tbel = language.map_or(!has(js), |language| language.eq_ignore_ascii_case("TBEL"));
    Some(if is_tbel { tbel } else { js })
}

/// The field and the place that a message of the compiler is about.
fn locate(message: &str, script: Option<&'static str>, json: &str) -> Option<(&'static str, Place)> {
    if let Some((_, problem)) = message.split_once(Code::ScriptSyntax.message()) {
        // The place is `line 2, column 8`, only a line, or missing.
        let place = problem.strip_prefix(": line ").and_then(|rest| rest.split(':').next()).unwrap_or("1");
        let (line, column) = place.split_once(", column ").unwrap_or((place, "1"));
        return Some((script?, Place { line: line.parse().ok()?, column: column.parse().ok()? }));
    }
    let path = message.split_once(" configuration.")?.1.split([' ', ':', '[']).next()?;
    let mut offset = None;
    for key in path.split('.') {
        let start = offset.unwrap_or(0);
        let Some(found) = json.get(start..)?.find(&format!("\"{key}\"")) else { break };
        offset = Some(start + found);
    }
    Some((JSON, Place::of(json, offset?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_syntax_error_is_placed_in_characters() {
        let place = |text| parse_object(text).unwrap_err().place().map(|place| (place.line, place.column));
        assert_eq!(place("{\n\"温度\": x}"), Some((2, 7)));
        assert_eq!([place(""), place("[]")], [Some((1, 1)); 2]);
    }

    #[test]
    fn a_message_leads_to_its_script_or_key() {
        let (json, script) = ("{\"b\": 1,\n \"a\": {\"b\": 2}}", Some("jsScript"));
        let at = |field, line, column| Some((field, Place { line, column }));
        assert_eq!(
            locate("script does not compile: line 3, column 4: x", script, json),
            at("jsScript", 3, 4)
        );
        assert_eq!(locate("invalid: configuration.a.b must be text", script, json), at(JSON, 2, 8));
        assert_eq!(locate("invalid: configuration.c is required", script, json), None);
    }
}
