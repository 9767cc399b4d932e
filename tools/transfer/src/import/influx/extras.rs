//! What the source has besides policies and points.

use import::excerpt;
use model::{Code, Result};
use serde_json::Value as Json;

use super::catalog::quote;
use super::http::{Influx, Series, unexpected};

#[derive(Default)]
pub(super) struct Extras {
    /// Those of the database, in the order in which InfluxDB runs them.
    pub queries: Vec<ContinuousQuery>,
    /// A note on each other thing.
    pub left_behind: Vec<String>,
}

pub(super) struct ContinuousQuery {
    pub name: String,
    /// Its CREATE statement, which names the database and policy of each measurement.
    pub text: String,
}

impl Extras {
    pub async fn read(source: &Influx) -> Result<Self> {
        let (mut extras, database) = (Self::default(), source.address.database.as_str());
        for series in extras.list(source, "CONTINUOUS QUERIES").await {
            for row in series.values {
                let [Json::String(name), Json::String(text), ..] = row.as_slice() else {
                    return Err(unexpected("a continuous query", &source.address.shown));
                };
                if series.name == database {
                    extras.queries.push(ContinuousQuery { name: name.clone(), text: text.clone() });
                } else if names_database(text, database) {
                    let (name, owner) = (excerpt(name), excerpt(&series.name));
                    extras.left_behind.push(format!(
                        "left behind: the continuous query {name}, which belongs to the database {owner}; import that one too"
                    ));
                }
            }
        }
        let mut subscriptions = extras.list(source, "SUBSCRIPTIONS").await;
        subscriptions.retain(|series| series.name == database);
        extras.leave("subscriptions", &subscriptions, 1, "their receivers can read a topic instead");
        let users = extras.list(source, "USERS").await;
        extras.leave("users", &users, 0, "create them in SQL, with CREATE USER and GRANT");
        Ok(extras)
    }

    /// The points can be copied without a list. Some need an admin, and other servers with InfluxQL lack them.
    async fn list(&mut self, source: &Influx, what: &str) -> Vec<Series> {
        source.all(&format!("SHOW {what}")).await.unwrap_or_else(|error| {
            let cause = if error.code() == Code::NoPrivilege {
                "the login may not list them"
            } else {
                error.message()
            };
            self.left_behind.push(format!("left behind: any {}: {cause}", what.to_lowercase()));
            Vec::new()
        })
    }

    fn leave(&mut self, what: &str, listed: &[Series], name_column: usize, remedy: &str) {
        let rows = listed.iter().flat_map(|series| &series.values);
        let names = Vec::from_iter(rows.filter_map(|row| row.get(name_column)?.as_str()).map(excerpt));
        if !names.is_empty() {
            self.left_behind.push(format!("left behind: the {what} {}; {remedy}", names.join(", ")));
        }
    }
}

/// Whether a statement, as InfluxDB shows it, has a measurement in `database`.
fn names_database(text: &str, database: &str) -> bool {
    [database.to_owned(), quote(database)].iter().any(|name| text.contains(&format!(" {name}.")))
}
