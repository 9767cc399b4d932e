//! The revision of a chain that a page shows. Its forms change only that revision, so no other change is lost.

use gateway_http::Params;
use maud::{Html, html};
use model::{Code, Error, Result};
use services::{ChainChange, ChainEdit};

use super::catalog::Catalog;
use super::document::{Document, Node};
use super::layout::CHAIN;
use crate::ui::{self, Tone};
use crate::web::Operator;

/// What the forms of a chain's page are made from.
pub(super) struct Revision<'a> {
    pub catalog: &'a Catalog,
    pub chain: &'a str,
    pub number: u64,
    pub document: &'a Document,
}

impl Revision<'_> {
    /// The fields that [`save`] reads, and those that name `node`.
    pub fn fields(&self, node: Option<&Node>) -> Html {
        html! {
            input type="hidden" name="name" value=(self.chain);
            input type="hidden" name="revision" value=(self.number);
            @if let Some(node) = node {
                input type="hidden" name="index" value=(node.index);
                input type="hidden" name="node" value=(node.id);
            }
        }
    }

    /// The chain's page with `params`, at its panel.
    pub fn href(&self, params: &[(&str, &str)]) -> String {
        href(self.chain, params)
    }

    /// The card in which a node is edited or added. `assets/rules.js` shows its warning.
    pub fn panel(&self, title: &str, subtitle: &str, content: &Html) -> Html {
        let stale = "The chain has changed since this page was loaded. Copy your changes and reload it.";
        html! {
            section #panel .card.stack tabindex="-1" aria-labelledby="panel-title" data-revision=(self.number) {
                div.chain-title {
                    div { h2 #panel-title { (title) } div.muted { (subtitle) } }
                    a.button href=(ui::href(CHAIN, &[("name", self.chain)])) { "Close" }
                }
                div #node-stale hidden { (ui::notice(Tone::Warning, stale)) }
                (content)
            }
        }
    }
}

pub(super) fn href(chain: &str, params: &[(&str, &str)]) -> String {
    ui::href(CHAIN, &[[("name", chain)].as_slice(), params].concat()) + "#panel"
}

/// Changes the revision that `form` names. Returns the chain's warnings.
pub(super) async fn save(operator: &Operator, form: &Params, change: ChainChange) -> Result<Vec<String>> {
    let edit =
        ChainEdit { chain: form.required("name")?.to_owned(), revision: integer(form, "revision")?, change };
    operator.services.rules.edit_chain(&operator.session, edit).await.map_err(|error| match error.code() {
        Code::Conflict => {
            error.hint("nothing was stored: copy your changes, reload the page and apply them again")
        }
        _ => error,
    })
}

/// The page after [`save`], with the node at `index` selected.
pub(super) async fn next_page(operator: &Operator, form: &Params, index: Option<usize>) -> Result<String> {
    let chain = form.required("name")?;
    // This parameter makes the browser load the page, and with it the new revision.
    let saved = ("saved", form.required("revision")?);
    let snapshot = operator.services.rules.chain_snapshot(&operator.session, chain).await?;
    Ok(match index.and_then(|index| snapshot.nodes.get(index)) {
        Some(id) => href(chain, &[("node", &id.node.to_string()), saved]),
        None => ui::href(CHAIN, &[("name", chain), saved]),
    })
}

/// What a message of the compiler says after it has named the node at `index`.
pub(super) fn about(message: &str, index: usize) -> Option<&str> {
    let (_, rest) = message.split_once(&format!("(nodes[{index}], "))?;
    Some(rest.split_once(')')?.1.trim_start_matches([':', ' ']))
}

/// `done`, and the warnings about the node at `index`.
pub(super) fn notice(done: &str, warnings: &[String], index: usize) -> String {
    let own = warnings.iter().filter_map(|warning| about(warning, index));
    own.fold(done.to_owned(), |text, warning| format!("{text} Warning: {warning}."))
}

pub(super) fn integer<T: std::str::FromStr>(form: &Params, name: &str) -> Result<T> {
    let invalid =
        |_| Error::with(Code::InvalidParameters, format!("{name} is not a number")).hint("reload the page");
    form.required(name)?.parse().map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notice_has_only_the_warnings_of_its_node() {
        let warnings =
            ["rule node \"a\" (nodes[1], log): x is unknown", "rule node \"b\" (nodes[11], log): y"];
        assert_eq!(notice("Saved.", &warnings.map(str::to_owned), 1), "Saved. Warning: x is unknown.");
    }
}
