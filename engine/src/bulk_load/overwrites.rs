//! Refuses a load that creates a table with tags or a key, in which most of its rows would overwrite each other.

use model::{Code, Error, Result};
use query::binding::Binding;
use query::collisions::{Identifier, KeySample};

#[derive(Debug)]
pub(super) struct Overwrites {
    names: Vec<String>,
    identifiers: Vec<Identifier>,
    /// The arrays that identify a row.
    key: Vec<usize>,
    sample: KeySample,
}

impl Overwrites {
    pub fn new(names: Vec<String>, identifiers: Vec<Identifier>, key: Vec<usize>) -> Self {
        Self { sample: KeySample::new(names.len()), names, identifiers, key }
    }

    /// Checks the next rows together with the earlier ones.
    pub fn check(&mut self, rows: &Binding) -> Result<()> {
        rows.sample_keys(&self.key, &mut self.sample)?;
        let Some(collision) = self.sample.collision(&self.identifiers) else { return Ok(()) };
        let tags: Vec<_> = collision.tags.iter().filter_map(|tag| self.names.get(*tag).cloned()).collect();
        let remedy = match tags.join(", ") {
            tags if tags.is_empty() => {
                "give each row a time of its own, or name its device in a tbname column".into()
            }
            tags => format!(
                "they differ in {tags}: create a super table with TAGS for that, and append with a column tbname \
                 that names each row's child table"
            ),
        };
        Err(Error::with(Code::RowsCollide, "a table keeps one row for each timestamp")
            .hint(format!("{remedy}; to keep only the last rows, create the table first and append")))
    }
}
