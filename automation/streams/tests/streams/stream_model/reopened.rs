//! A power failure takes the row that has closed a window. The checkpoint has passed some of the lost rows, or none.

use super::server::Server;
use super::source::{Change, Rows, Source, TABLES};

const STREAM: &str = "CREATE STREAM closing TRIGGER WINDOW_CLOSE INTO closed AS \
                      SELECT _wstart AS w, SUM(v) AS total FROM raw.m INTERVAL(6h)";
const TOTALS: &str = "SELECT total FROM closed ORDER BY w";

async fn write(server: &mut Server, hour: i64, value: i64) {
    server.change(&Change::Write(Rows::from([((0, hour), value)]))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_window_that_only_a_lost_row_had_closed_is_corrected_when_it_closes_again() {
    for passed_writes in [0, 1, 3] {
        let source = Source::new(96, 96);
        let mut server = Server::start(0, &source).await;
        server.run(STREAM).await;
        write(&mut server, source.now - 20, 1).await;
        write(&mut server, source.now - 7, 2).await;
        let rows = server.snapshot(false).await;

        for _ in 0..passed_writes {
            // The stream must pass a lost row in each vgroup.
            let rows = (0..TABLES).map(|table| ((table, source.now - 7), 0));
            server.change(&Change::Write(rows.collect())).await;
        }
        let mut supervisor = server.start_streams();
        server.await_rows(TOTALS, &["1"]).await;
        server.await_lag_0().await;
        supervisor.stop().await;
        let durable = server.snapshot(true).await.with(rows);

        let mut supervisor = server.start_streams();
        write(&mut server, source.now - 7, 4).await;
        server.change(&Change::Write((0..TABLES).map(|table| ((table, source.now), 5)).collect())).await;
        server.await_rows(TOTALS, &["1", "4"]).await;
        supervisor.stop().await;

        server.restart_from(durable).await;
        let mut supervisor = server.start_streams();
        server.await_lag_0().await;
        server.await_rows(TOTALS, &["1", "4"]).await;
        write(&mut server, source.now, 6).await;
        server.await_rows(TOTALS, &["1", "2"]).await;
        supervisor.stop().await;
    }
}
