//! Imports chain files. `assets/rules.js` decodes the chosen files into the form's text.

use std::collections::BTreeMap;

use maud::{Html, html};
use model::{Code, Error, Result};
use serde::Deserialize;
use services::{ImportOptions, ImportedChain};

use super::catalog::Catalog;
use super::input;
use super::layout::{chain_href, links};
use crate::ui::{self, Tone};
use crate::web::{Form, Operator, Reply, fragment, navigate};

pub(super) const PATH: &str = "/console/rules/import";
/// The engine refuses a larger file.
const FILE_BYTES_MAX: usize = 8 << 20;
/// The engine refuses a file with more chains.
const CHAINS_MAX: usize = 1_000;

pub(super) fn form(catalog: &Catalog) -> Html {
    html! {
        section.card {
            h2 { "Import a chain" }
            form #import .stack method="post" action=(PATH) {
                label {
                    "File"
                    input type="file" multiple accept=".json,application/json" data-bytes-max=(FILE_BYTES_MAX);
                    small { "Exports of Tidemark or ThingsBoard. Choose chains that call each other together." }
                }
                label {
                    "Or paste its JSON"
                    textarea name="text" rows="8" required spellcheck="false"
                        placeholder=r#"{"ruleChain": {"name": ..}, "metadata": {"nodes": [..]}}"# {}
                }
                div.rules-fields {
                    label { "Chain name" input name="name" placeholder="As in the file"; }
                    @if catalog.is_admin {
                        label {
                            "Make it the root chain of"
                            select name="queue" {
                                option value="" { "No queue" }
                                @for queue in catalog.queues() { option { (queue.name) } }
                            }
                        }
                    }
                }
                label {
                    "Links"
                    textarea name="links" rows="2" spellcheck="false" placeholder="ID=NAME" {}
                    small { "One on each line. They map an id that a warning names to a chain, or to DATABASE.TABLE." }
                }
                label {
                    input type="checkbox" name="strict" value="true";
                    span { "Refuse unsupported nodes and unresolved links (" code { "--unsupported error" } ")" }
                }
                div { button.primary { "Import" } }
                div data-output aria-live="polite" {}
            }
        }
    }
}

/// If the import replaces something, the first request returns a question and the second one carries it as `agreed`.
pub(super) async fn import(operator: Operator, form: Form) -> Reply {
    let missing =
        || Error::with(Code::ChainFile, "the text is empty").hint("choose a file, or paste its JSON");
    let file = form.get("text").ok_or_else(missing)?.to_owned();
    let (name, queue) = (form.get("name").map(str::to_owned), form.get("queue"));
    let mapped = parse_links(form.get("links").unwrap_or_default())?;
    let read = move || (chain_names(&file), file);
    let (names, file) = tokio::task::spawn_blocking(read).await.map_err(Error::internal)?;
    let names = match (&name, names.as_slice()) {
        (Some(name), [_]) => vec![name.clone()],
        _ => names,
    };
    let catalog = Catalog::read(&operator);
    let stored = catalog.chains.iter().map(|chain| &chain.name).filter(|name| names.contains(name));
    let mut effects =
        Vec::from_iter(stored.map(|name| format!("The stored chain {name} is replaced for good.")));
    let overwrites = !effects.is_empty();
    let rerouted =
        queue.and_then(|name| catalog.queue(name)).filter(|_| catalog.is_admin && !names.is_empty());
    let rerouted =
        rerouted.filter(|queue| catalog.root_of(queue).is_some_and(|root| !names.contains(&root.name)));
    effects.extend(rerouted.map(|queue| input::root_effect(&catalog, queue)));
    let question = effects.join(" ");
    if !effects.is_empty() && form.get("agreed") != Some(question.as_str()) {
        return Ok(fragment(ask(&question)));
    }
    let options = ImportOptions {
        name,
        overwrites,
        is_strict: form.flag("strict")?,
        links: mapped,
        root_of: queue.map(str::to_owned),
    };
    let chains = operator.services.rules.import_chains(&operator.session, file, options).await?;
    Ok(match chains.as_slice() {
        [only] if only.warnings.is_empty() => {
            navigate(Some(&chain_href(&only.name)), &format!("Imported {}.", only.name))
        }
        _ => fragment(report(&chains)),
    })
}

fn parse_links(text: &str) -> Result<BTreeMap<String, String>> {
    let link = |line: &str| {
        let (id, name) = line.split_once('=').ok_or_else(|| {
            Error::with(Code::InvalidParameters, format_args!("link={line:.255}"))
                .hint("write ID=NAME on each line")
        })?;
        Ok((id.trim().to_owned(), name.trim().to_owned()))
    };
    text.lines().filter(|line| !line.trim().is_empty()).map(link).collect()
}

fn ask(question: &str) -> Html {
    let content = html! {
        p { strong { "Nothing is imported yet. " } (question) }
        button.danger name="agreed" value=(question) { "Replace and import" }
    };
    ui::notice(Tone::Warning, content)
}

fn report(chains: &[ImportedChain]) -> Html {
    let names = links(chains.iter().map(|chain| chain.name.as_str()), chain_href);
    html! {
        (ui::notice(Tone::Good, html! { "Imported " (names) "." }))
        @for warning in chains.iter().flat_map(|chain| &chain.warnings) {
            (ui::notice(Tone::Warning, html! { "Warning: " (warning) }))
        }
    }
}

/// The names of the chains in a file, or in an array of files. A malformed file has none, and the import then reports its problems.
fn chain_names(file: &str) -> Vec<String> {
    #[derive(Deserialize)]
    struct Header {
        name: Option<String>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Outline {
        rule_chains: Option<Vec<Header>>,
        rule_chain: Option<Header>,
        entity: Option<Header>,
    }
    let file = Some(file.trim_start_matches('\u{feff}')).filter(|file| file.len() <= FILE_BYTES_MAX);
    let outlines = file.and_then(|file| {
        if file.trim_start().starts_with('[') {
            serde_json::from_str::<Vec<Outline>>(file).ok()
        } else {
            serde_json::from_str::<Outline>(file).ok().map(|outline| vec![outline])
        }
    });
    let headers = outlines.into_iter().flatten().flat_map(|outline| {
        outline.rule_chains.unwrap_or_else(|| Vec::from_iter(outline.rule_chain.or(outline.entity)))
    });
    headers.take(CHAINS_MAX).map(|header| header.name.unwrap_or_default()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_in_every_shape_of_file() {
        assert_eq!(chain_names("\u{feff}{\"ruleChain\": {\"name\": \"a\"}}"), ["a"]);
        assert_eq!(chain_names(r#"{"entity": {"name": "a"}, "metaData": {}}"#), ["a"]);
        assert_eq!(chain_names(r#"{"ruleChains": [{"name": "a"}, {}]}"#), ["a", ""]);
        assert_eq!(
            chain_names(r#" [{"entity": {"name": "a"}}, {"ruleChains": [{"name": "b"}]}]"#),
            ["a", "b"]
        );
        assert!(chain_names("{").is_empty());
    }

    #[test]
    fn each_line_is_a_link() {
        let links = parse_links("1 = a=b\r\n\r\n2=c").unwrap();
        assert_eq!(links, [("1".to_owned(), "a=b".to_owned()), ("2".to_owned(), "c".to_owned())].into());
        assert!(parse_links("1=a\nb").unwrap_err().message().contains("link=b"));
    }
}
