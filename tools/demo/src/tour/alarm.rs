//! The demo's rule chain step.

use model::{Result, quote_text};

use super::Story;
use crate::check::{wait_for, wrong};

const CHAIN: &str = include_str!("../../../../examples/chains/high_temperature.json");
const SETUP: [&str; 3] = [
    "CREATE TABLE demo.boiler (ts TIMESTAMP, temperature INT)",
    "CREATE TOPIC boiler AS SELECT ts, tbname, temperature FROM demo.boiler",
    "CREATE QUEUE heat WITH ('partitions' = 1, 'processingStrategy.type' = 'RETRY_FAILED_AND_TIMED_OUT')",
];
const BIND: &str = "ALTER QUEUE heat BIND TOPIC boiler FROM EARLIEST";

impl Story<'_> {
    pub(super) async fn raise_alarm(&mut self) -> Result<()> {
        self.screen.step("Raise and clear an alarm with a rule chain");
        for statement in SETUP {
            self.sql(statement).await?;
        }
        self.screen.say("tidemark chain import examples/chains/high_temperature.json --root --queue heat");
        let options = "'root' = true, 'queue' = 'heat'";
        self.sql(&format!("CREATE RULE CHAIN FROM JSON {} WITH ({options})", quote_text(CHAIN))).await?;
        self.screen.say(BIND);
        self.sql(BIND).await?;
        for (temperature, state) in [(60, "ACTIVE"), (40, "CLEARED")] {
            self.sql(&format!("INSERT INTO demo.boiler VALUES (now, {temperature})")).await?;
            let show = format!("SHOW ALARMS {state}");
            if !wait_for(|| async { Ok(self.connection.sql(&show).await?.rows().await?.len() == 1) }).await? {
                return Err(wrong(format!("{show} does not list the boiler's alarm")));
            }
            self.screen
                .say(format_args!("the boiler reports {temperature} degrees, and {show} lists its alarm"));
        }
        Ok(())
    }
}
