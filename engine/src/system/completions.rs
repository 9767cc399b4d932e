//! Names for tab completion.

use futures::future::BoxFuture;
use model::Code;
use model::cold::ColdSort as _;

use crate::engine::Engine;
use crate::session::Session;

const NAMES_MAX: usize = 10_000;

impl Engine {
    /// The names that the user may see: all databases, and the tables, views and columns of `database`.
    #[inline(never)]
    pub fn completions<'a>(&'a self, session: &'a Session, database: &'a str) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let visible = self.listed_scopes(session, |_| true);
            let mut names = Vec::from_iter(visible.iter().map(|scope| scope.info().name.clone()));
            if let Ok(scope) = self.read_scope(session, database) {
                names.extend(scope.database().views.keys().cloned());
                for stable in scope.database().stables.values() {
                    names.push(stable.name.clone());
                    names.extend(
                        stable.schema.columns.iter().chain(&stable.schema.tags).map(|c| c.name.clone()),
                    );
                }
                'vgroups: for &vgroup in &scope.info().vgroups {
                    let (mut pages, enough) = (self.table_pages(&scope, vgroup), names.len() + NAMES_MAX);
                    while names.len() < enough && self.vnode(vgroup).is_ok() {
                        match pages.next().await {
                            Ok(Some(tables)) => names.extend(tables.iter().map(|table| table.name.clone())),
                            // Other vgroups may have no leader either, and each would take seconds to say so.
                            Err(error) if error.code() == Code::NotLeader => break 'vgroups,
                            Ok(None) | Err(_) => break,
                        }
                    }
                }
            }
            names.cold_sort();
            names.dedup();
            names.truncate(NAMES_MAX);
            names
        })
    }
}
