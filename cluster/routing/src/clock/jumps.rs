//! Keeps the history of a node's jumps, also across restarts.
//!
//! A process's monotonic time stops while the machine is suspended, and ends with the process. The kernel's uptime does
//! neither, so it tells a jump from a suspend, and from a downtime without a reboot.

use model::{ClockHistory, is_far_ahead};

const BOOT_ID_PATH: &str = "/proc/sys/kernel/random/boot_id";
const UPTIME_PATH: &str = "/proc/uptime";

/// One run of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boot {
    /// Differs after each reboot.
    pub id: u128,
    /// The node's time minus the uptime. Only a jump changes it.
    pub started_ns: i64,
}

/// What a node stores about the time that it gives to records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JumpRecord {
    /// Its jumps.
    pub history: ClockHistory,
    /// Its last reading.
    pub time_ns: i64,
    /// As of the last jump or start. `None` if the system does not tell.
    pub boot: Option<Boot>,
}

impl Boot {
    /// The current run, if the node's time is `now_ns`. `None` on systems other than Linux.
    pub(super) fn read(now_ns: i64) -> Option<Self> {
        let read = |path| std::fs::read_to_string(path).ok();
        Self::parse(&read(BOOT_ID_PATH)?, &read(UPTIME_PATH)?, now_ns)
    }

    fn parse(id: &str, uptime: &str, now_ns: i64) -> Option<Self> {
        let id = u128::from_str_radix(&id.trim().replace('-', ""), 16).ok()?;
        let (seconds, rest) = uptime.split_once('.')?;
        let hundredths: i64 = format!("{seconds}{}", rest.get(..2)?).parse().ok()?;
        Some(Self { id, started_ns: now_ns.saturating_sub(hundredths.saturating_mul(10_000_000)) })
    }
}

impl JumpRecord {
    /// The record of a process that starts at `time_ns`, after one that has stored `earlier`.
    pub(super) fn start(earlier: Option<&Self>, time_ns: i64, boot: Option<Boot>) -> Self {
        let Some(earlier) = earlier else {
            return Self { history: ClockHistory { began_ns: time_ns, jumps: Vec::new() }, time_ns, boot };
        };
        let mut history = earlier.history.clone();
        match earlier.jump_to(boot) {
            Some(by_ns) => history.note_jump(time_ns, by_ns),
            None => history.note_downtime(earlier.time_ns, time_ns),
        }
        Self { history, time_ns, boot }
    }

    /// The time has moved to `time_ns`, which is `by_ns` further than monotonic time has.
    pub(super) fn note(&mut self, time_ns: i64, by_ns: i64, boot: Option<Boot>) {
        // The uptime is less exact, so it counts only where it shows a suspend.
        let by_ns = self.jump_to(boot).filter(|awake_ns| is_far_ahead(by_ns, *awake_ns)).unwrap_or(by_ns);
        self.history.note_jump(time_ns, by_ns);
        self.boot = boot;
    }

    fn jump_to(&self, boot: Option<Boot>) -> Option<i64> {
        let (before, after) = self.boot.zip(boot).filter(|(before, after)| before.id == after.id)?;
        Some(after.started_ns.saturating_sub(before.started_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: i64 = 1_000_000_000;

    fn boot(id: u128, started_s: i64) -> Boot {
        Boot { id, started_ns: started_s * S }
    }

    fn jumps_s(record: &JumpRecord) -> Vec<i64> {
        record.history.jumps.iter().map(|jump| jump.by_ns / S).collect()
    }

    #[test]
    fn the_uptime_tells_a_jump_from_a_downtime_until_the_machine_reboots() {
        let stopped = JumpRecord::start(None, 1_000 * S, Some(boot(1, 500)));
        let restart = |boot| jumps_s(&JumpRecord::start(Some(&stopped), 9_000 * S, boot));
        let boots = [Some(boot(1, 4_100)), Some(boot(1, 501)), Some(boot(2, 4_100)), None];
        assert_eq!(boots.map(restart), [vec![3_600], vec![], vec![], vec![]]);
    }

    #[test]
    fn a_suspend_is_no_jump() {
        let mut record = JumpRecord::start(None, 1_000 * S, Some(boot(1, 500)));
        record.note(5_000 * S, 3_000 * S, Some(boot(1, 500)));
        record.note(6_000 * S, 100 * S, Some(boot(1, 601)));
        record.note(7_000 * S, 200 * S, None);
        assert_eq!(jumps_s(&record), [100, 200]);
    }

    #[test]
    fn the_files_of_linux_are_parsed() {
        let id = "00000000-0000-0000-0001-0000000000ff\n";
        assert_eq!(
            Boot::parse(id, "250.37 5890.89\n", 1_000 * S + 370_000_000),
            Some(boot((1 << 48) + 255, 750))
        );
        assert_eq!(Boot::parse(id, "", 0), None);
    }
}
