//! An INSERT whose parameters are bound in the server. It holds only names, which each execution resolves again.

mod layout;
mod parse;
mod plan;
mod syntax;
mod table_name;

pub use syntax::InsertTemplate;
pub use table_name::parse_table_name;
