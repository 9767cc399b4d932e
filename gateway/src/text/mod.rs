//! Values as text and as CSV. The console and the command line share this, so that both write the same files.

mod cell;
pub mod csv;
pub mod formula;

pub use self::cell::{Style, cell};
