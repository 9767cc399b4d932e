//! Statements on the console's dashboards.

/// A statement that changes a dashboard.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields repeat the statement that the variant is named after")]
pub enum DashboardStatement {
    /// CREATE DASHBOARD. The name and the JSON are not checked yet.
    Create { or_replace: bool, if_not_exists: bool, name: String, definition: String },
    /// DROP DASHBOARD
    Drop { if_exists: bool, name: String },
}
