//! A power failure takes the first rows that a stream has seen, and the node restarts twice before the stream runs again.

use super::run::WITHOUT_HISTORY;
use super::server::Server;
use super::source::{Change, Rows, Source};

#[tokio::test(flavor = "multi_thread")]
async fn no_result_of_the_first_rows_outlasts_their_loss() {
    let source = Source::new(96, 96);
    let mut server = Server::start(0, &source).await;
    server.change(&Change::Write(Rows::from([((0, source.now - 20), 1)]))).await;
    server.run(WITHOUT_HISTORY).await;
    let durable = server.snapshot(true).await;

    let mut supervisor = server.start_streams();
    server.change(&Change::Write(Rows::from([((0, source.now), 2), ((0, source.now - 7), 3)]))).await;
    server.await_rows("SELECT total FROM recent ORDER BY w", &["3", "2"]).await;
    let min_time = server.stored_min_time().await;
    supervisor.stop().await;

    // The checkpoint returns to what it was when the results appeared.
    server.restart_from(durable).await;
    server.store_min_time(min_time).await;
    server.restart(None).await;
    let mut supervisor = server.start_streams();
    server.await_rows("SELECT total FROM recent", &[]).await;
    server.await_lag_0().await;
    assert!(server.totals("recent").await.is_empty(), "the history has no result");
    supervisor.stop().await;
}
