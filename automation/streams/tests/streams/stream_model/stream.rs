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
    Consumption,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    AtOnce,
    WindowClose,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Window {
    /// In hours.
    Interval(i64),
    /// With a gap of [`SESSION_HOURS`] and a half.
    Session,
    /// Whether the value is above [`HIGH`].
    State,
    /// From a value above [`HIGH`] to one below [`LOW`].
    Event,
    /// Of [`COUNT_ROWS`].
    Count,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Stream {
    pub partitions: Partitions,
    pub function: Function,
    pub trigger: Trigger,
    pub window: Window,
}

/// The length of the windows of `s0`.
pub(super) const FIRST_HOURS: i64 = 6;
pub(super) const SESSION_HOURS: i64 = 2;
pub(super) const HIGH: i64 = 800;
pub(super) const LOW: i64 = 200;
pub(super) const COUNT_ROWS: usize = 5;
/// The limit of CONSUMPTION.
pub(super) const LIMIT: i64 = 300;

pub(super) const STREAMS: [Stream; 9] = [
    Stream::new(Partitions::One, Function::Sum, Trigger::AtOnce, Window::Interval(FIRST_HOURS)),
    Stream::new(Partitions::ByTable, Function::Consumption, Trigger::AtOnce, Window::Interval(6)),
    Stream::new(Partitions::ByTag, Function::Sum, Trigger::WindowClose, Window::Interval(24)),
    Stream::new(Partitions::ByTable, Function::Increase, Trigger::WindowClose, Window::Interval(24)),
    Stream::new(Partitions::ByTag, Function::Increase, Trigger::AtOnce, Window::Interval(6)),
    Stream::new(Partitions::ByTable, Function::Sum, Trigger::AtOnce, Window::Session),
    Stream::new(Partitions::ByTable, Function::Increase, Trigger::AtOnce, Window::State),
    Stream::new(Partitions::ByTable, Function::Sum, Trigger::AtOnce, Window::Event),
    Stream::new(Partitions::ByTable, Function::Sum, Trigger::AtOnce, Window::Count),
];

impl Stream {
    const fn new(partitions: Partitions, function: Function, trigger: Trigger, window: Window) -> Self {
        Self { partitions, function, trigger, window }
    }

    pub fn create_sql(self, number: usize) -> String {
        let (part, partitions) = match self.partitions {
            Partitions::One => ("", ""),
            Partitions::ByTag => ("", "PARTITION BY k"),
            Partitions::ByTable => (", tbname AS part", "PARTITION BY tbname, k"),
        };
        let total = match self.function {
            Function::Sum => "SUM(v)".to_owned(),
            Function::Increase => "INCREASE(v)".to_owned(),
            Function::Consumption => format!("CONSUMPTION(v, {LIMIT})"),
        };
        let trigger = if self.trigger == Trigger::AtOnce { "AT_ONCE" } else { "WINDOW_CLOSE" };
        let window = match self.window {
            Window::Interval(hours) => format!("INTERVAL({hours}h) CLOSED LEFT"),
            Window::Session => format!("SESSION(ts, {}m)", SESSION_HOURS * 60 + 30),
            Window::State => format!("STATE_WINDOW((v > {HIGH}))"),
            Window::Event => format!("EVENT_WINDOW START WITH v > {HIGH} END WITH v < {LOW}"),
            Window::Count => format!("COUNT_WINDOW({COUNT_ROWS})"),
        };
        format!(
            "CREATE STREAM s{number} TRIGGER {trigger} IGNORE EXPIRED 0 FILL_HISTORY 1 INTO r{number} AS \
             SELECT _wstart AS w, _wend AS e, COUNT(*) AS n, {total} AS total{part} FROM raw.m {partitions} {window}"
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
