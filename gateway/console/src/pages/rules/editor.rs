//! Edits the configuration of a node: its scripts as text, and the rest as JSON.

use axum::response::{IntoResponse as _, Response};
use gateway_http::{Params, status_of};
use maud::{Html, html};
use model::cold::ColdSort as _;
use model::{Code, Error, Place, Result};
use serde_json::{Map, Value};
use services::ChainChange;

use super::revision::{self, integer};
use crate::ui;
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
    revision::href(chain, &[[("node", node.as_str())].as_slice(), more].concat())
}

/// The fields that [`submit`] reads.
pub(super) fn fields(configuration: &Object, may_save: bool) -> Html {
    let (used, mut rest) = (used_script(configuration), configuration.clone());
    let mut scripts = Vec::new();
    for &key in SCRIPT_KEYS.as_flattened() {
        // HTML cannot carry a NUL, so such a script stays in the JSON.
        if let Some(script) =
            configuration.get(key).and_then(Value::as_str).filter(|text| !text.contains('\0'))
        {
            rest.remove(key);
            scripts.push((key, script));
        }
    }
    scripts.cold_sort_by_key(|(key, _)| Some(*key) != used);
    let json = format!("{:#}", Value::from(rest));
    html! {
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
    }
}

fn text_area(name: &str, text: &str, is_editable: bool) -> Html {
    let rows = (text.lines().count() + 1).clamp(3, 20);
    // Browsers drop the first line break of a text area.
    html! { textarea name=(name) rows=(rows) spellcheck="false" readonly[!is_editable] { "\n" (text) } }
}

pub(super) async fn save(operator: Operator, form: Form) -> Reply {
    let index = integer(&form, "index")?;
    let change = Box::new(move |configuration| ChainChange::Configure { index, configuration });
    submit(&operator, &form, index, "Saved.", change).await
}

/// Saves the change that gives the form's configuration to the node at `index`. An error names its field and place.
pub(super) async fn submit(
    operator: &Operator,
    form: &Params,
    index: usize,
    done: &str,
    change: Box<dyn FnOnce(Object) -> ChainChange + Send>,
) -> Reply {
    let configuration = match read_configuration(form) {
        Ok(configuration) => configuration,
        Err(error) => return Ok(refusal(Some(JSON), &error, error.place())),
    };
    let script = used_script(&configuration);
    match revision::save(operator, form, change(configuration)).await {
        Ok(warnings) => {
            let page = revision::next_page(operator, form, Some(index)).await?;
            Ok(navigate(Some(&page), &revision::notice(done, &warnings, index)))
        }
        Err(error) => {
            let found = locate(error.message(), script, form.get(JSON).unwrap_or_default());
            let (field, place) = found.filter(|_| revision::about(error.message(), index).is_some()).unzip();
            Ok(refusal(field, &error, place))
        }
    }
}

fn refusal(field: Option<&str>, error: &Error, place: Option<Place>) -> Response {
    let (line, column) = place.map(|place| (place.line, place.column)).unzip();
    let markup =
        html! { div data-field=[field] data-line=[line] data-column=[column] { (ui::error(error)) } };
    (status_of(error), fragment(markup)).into_response()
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
pub(super) fn used_script(configuration: &Object) -> Option<&'static str> {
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
