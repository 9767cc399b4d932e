//! The result of detection: the role of each column.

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
