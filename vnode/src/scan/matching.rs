//! Finds the children of a super table that a user's grants select.

use model::grant::TagCondition;
use model::{Code, Error, Result, TableUid};
use query::source::SelectedTable;
use stored_types::pb::calls as pb;
use stored_types::{HasMessage, message};

use super::grant_filter::filters;
use super::planner::ScanPlanner;

/// The most children of a super table that grants may show to one statement.
const MATCHES_MAX: usize = 100_000;

/// Asks a vgroup for the children that match a condition.
#[derive(Clone, Debug)]
pub struct MatchRequest {
    /// Their super table.
    pub stable: TableUid,
    /// It names tags as the vgroup knows them now.
    pub condition: TagCondition,
    /// Whether [`Matches::names`] are needed.
    pub with_names: bool,
}

/// The answer to a [`MatchRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Matches {
    /// In ascending order.
    pub uids: Vec<TableUid>,
    /// The names of those that still exist, if they were asked for.
    pub names: Vec<String>,
}

message!(MatchRequest = pb::MatchRequest { stable, condition, with_names });
message!(Matches = pb::Matches { uids, names });

impl HasMessage for MatchRequest {
    type Message = pb::MatchRequest;
}

impl HasMessage for Matches {
    type Message = pb::Matches;
}

impl Matches {
    /// Checks a number of matching tables against the limit.
    ///
    /// # Errors
    /// [`Code::GrantLimit`].
    pub fn check_count(count: usize) -> Result<()> {
        if count <= MATCHES_MAX {
            return Ok(());
        }
        Err(Error::with(Code::GrantLimit, format_args!("the grants match more than {MATCHES_MAX} tables"))
            .hint("ask for a grant with a narrower condition, or on the whole super table"))
    }
}

/// A super table that the vnode lacks has no matches.
pub(crate) fn find_matches(planner: &ScanPlanner, request: &MatchRequest) -> Result<Matches> {
    let MatchRequest { stable, condition, with_names } = request;
    'schema: loop {
        let Some(schema) = planner.schema(*stable) else { return Ok(Matches::default()) };
        let mut uids = Vec::new();
        for filter in filters(condition, &schema) {
            let candidates = planner.candidates(*stable, Some(&filter))?;
            if candidates.schema_version() != schema.version {
                continue 'schema;
            }
            let matches = |table: &SelectedTable| condition.matches(&schema, &table.name, &table.tags);
            uids.append(&mut candidates.deciding_with(&filter, &matches)?);
        }
        uids.sort_unstable();
        uids.dedup();
        Matches::check_count(uids.len())?;
        let names = if *with_names { planner.names(&uids)? } else { Vec::new() };
        return Ok(Matches { uids, names });
    }
}
