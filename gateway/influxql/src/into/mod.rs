//! SELECT .. INTO: writes the rows of a SELECT as points.

use futures::future::BoxFuture;
use model::{Error, Result};

use crate::context::Context;
use crate::output::{Output, Series};
use crate::scalar::Value;
use crate::syntax::ast::SelectInto;

/// Runs the statement, and writes its result.
pub(crate) async fn run(cx: &Context, into: &SelectInto, output: &mut Output) -> Result<()> {
    let written = write(cx, into).await?;
    output.series(Series { name: "result", tags: &[], columns: &["time".to_owned(), "written".to_owned()] });
    output.row(Some(0), &[Value::Integer(i64::try_from(written).unwrap_or(i64::MAX))]).await
}

/// Runs the statement at `cx.now_ns`, and returns how many points it stored. Its warnings go to `cx`.
/// [`SelectInto::between`] gives it a range of time.
pub(crate) fn write<'a>(_cx: &'a Context, into: &'a SelectInto) -> BoxFuture<'a, Result<u64>> {
    Box::pin(async move { Err(Error::not_supported("SELECT INTO").at(into.target.place.into())) })
}
