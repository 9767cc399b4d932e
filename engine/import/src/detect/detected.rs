//! The result of detection: the role of each column.

use super::names;
use super::profile::Profile;
use crate::read::Input;

/// What the columns of the input hold.
pub(crate) struct Detected {
    pub input: Input,
    pub profile: Profile,
    /// The column with the time.
    pub time: usize,
    /// Seconds east of UTC that the header states for it.
    pub offset: Option<i32>,
    /// The columns of `--tags`.
    pub tags: Vec<usize>,
    /// The remaining columns that hold data.
    pub values: Vec<usize>,
}

impl Detected {
    /// Whether neither a column of the file nor a tag that a plan has renamed is called `name`.
    pub fn lacks(&self, name: &str) -> bool {
        let tags = Vec::from_iter(self.tags.iter().map(|tag| names::label(&self.input, *tag)));
        [&self.input.names, &tags].iter().all(|known| names::position(known.iter(), name).is_none())
    }
}
