//! The streams of the test. Stream `sN` writes to the super table `rN`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Partitions {
    One,
    ByTag,
    ByTable,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Function {
    Sum,
    Increase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    AtOnce,
    WindowClose,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Stream {
    pub partitions: Partitions,
    pub function: Function,
    pub trigger: Trigger,
    /// The length of the INTERVAL. `None` for SESSION.
    pub hours: Option<i64>,
}

/// The length of the windows of `s0`.
pub(super) const FIRST_HOURS: i64 = 6;

pub(super) const STREAMS: [Stream; 6] = [
    Stream::new(Partitions::One, Function::Sum, Trigger::AtOnce, Some(FIRST_HOURS)),
    Stream::new(Partitions::ByTable, Function::Sum, Trigger::AtOnce, Some(6)),
    Stream::new(Partitions::ByTag, Function::Sum, Trigger::WindowClose, Some(24)),
    Stream::new(Partitions::ByTable, Function::Increase, Trigger::WindowClose, Some(24)),
    Stream::new(Partitions::ByTag, Function::Increase, Trigger::AtOnce, Some(6)),
    Stream::new(Partitions::ByTable, Function::Sum, Trigger::AtOnce, None),
];

impl Stream {
    const fn new(partitions: Partitions, function: Function, trigger: Trigger, hours: Option<i64>) -> Self {
        Self { partitions, function, trigger, hours }
    }

    pub fn create_sql(self, number: usize) -> String {
        let (part, partitions) = match self.partitions {
            Partitions::One => ("", ""),
            Partitions::ByTag => ("", "PARTITION BY k"),
            Partitions::ByTable => (", tbname AS part", "PARTITION BY tbname, k"),
        };
        let function = if self.function == Function::Sum { "SUM" } else { "INCREASE" };
        let trigger = if self.trigger == Trigger::AtOnce { "AT_ONCE" } else { "WINDOW_CLOSE" };
        let window =
            self.hours.map_or_else(|| "SESSION(ts, 150m)".to_owned(), |hours| format!("INTERVAL({hours}h)"));
        format!(
            "CREATE STREAM s{number} TRIGGER {trigger} IGNORE EXPIRED 0 FILL_HISTORY 1 INTO r{number} AS \
             SELECT _wstart AS w, _wend AS e, COUNT(*) AS n, {function}(v) AS total{part} \
             FROM raw.m {partitions} {window}"
        )
    }

    /// Selects the fields of a [`Row`](super::results::Row).
    pub fn results_sql(self, number: usize) -> String {
        let keys = match self.partitions {
            Partitions::One => "'' AS part, 0 AS k",
            Partitions::ByTag => "'' AS part, k",
            Partitions::ByTable => "part, k",
        };
        format!("SELECT CAST(w AS BIGINT), CAST(e AS BIGINT), {keys}, n, total FROM r{number}")
    }
}
