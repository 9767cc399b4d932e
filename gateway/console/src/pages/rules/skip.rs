//! Moves a partition of a queue past a message that keeps failing.

use engine::Outcome;
use maud::{Html, html};
use model::{Code, Error};
use query::ast::{AlterQueue, RuleStatement, Statement};

use crate::web::{Form, Operator, Reply, navigate};

pub(super) const PATH: &str = "/console/queue/skip";

/// Only for a super user.
pub(super) fn form(queue: &str) -> Html {
    let question = format!(
        "Skip waiting messages of the queue {queue}? They are never processed and do not become dead letters."
    );
    html! {
        details.rules-input.rules-skip {
            summary { "Skip messages" }
            form.stack method="post" action=(PATH) data-confirm=(question) {
                p.muted {
                    "An error names the vgroup and the version of its message. Continue at that version plus 1. "
                    "This skips all that waits before it in the partition, and the other rows of the same write."
                }
                input type="hidden" name="queue" value=(queue);
                div.rules-fields {
                    label { "Partition" input name="partition" inputmode="numeric" required; }
                    label { "Continue at version" input name="version" inputmode="numeric" placeholder="Latest"; }
                    button.danger { "Skip" }
                }
                div data-output {}
            }
        }
    }
}

pub(super) async fn skip(operator: Operator, form: Form) -> Reply {
    let name = form.required("queue")?;
    let partition = form.parse("partition", "a partition's number", |text| text.trim().parse().ok())?;
    let partition = partition.ok_or_else(|| {
        Error::with(Code::InvalidParameters, "the partition is missing")
            .hint("enter its number from the table")
    })?;
    let version = form.parse("version", "a WAL version", |text| text.trim().parse().ok())?;
    let statement =
        RuleStatement::AlterQueue { name: name.to_owned(), change: AlterQueue::Skip { partition, version } };
    // The engine's note says that nothing was skipped.
    let notice = match Box::pin(operator.execute(Statement::Rules(statement))).await? {
        Outcome::Noted(note) => format!("Note: {note}."),
        _ => format!("Skipped messages of partition {partition}."),
    };
    Ok(navigate(None, &notice))
}
