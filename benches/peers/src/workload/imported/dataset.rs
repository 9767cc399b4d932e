//! The CSV files, each with its queries and the states in which they run.

/// Noisy readings of trucks, once a minute.
pub const FLEET: Dataset = Dataset {
    name: "fleet",
    series: 2_000,
    steps: 2_500,
    tags: "name,fleet,model,load_capacity",
    queries: include_str!("fleet.toml"),
    states: &[State::Compacted, State::Restarted],
};

/// Machines that report every ten seconds.
pub const MACHINES: Dataset = Dataset {
    name: "machines",
    series: 1_000,
    steps: 10_000,
    tags: "machine,site,kind",
    queries: include_str!("machines.toml"),
    states: &[State::Loaded, State::Restarted, State::Compacted],
};

/// Many devices with few rows each.
pub const MANY_SERIES: Dataset = Dataset {
    name: "many-series",
    series: 200_000,
    steps: 25,
    tags: "device,region",
    queries: include_str!("many_series.toml"),
    states: &[State::Loaded, State::Compacted],
};

/// A file that `python/csv_data.py` generates.
#[derive(Debug)]
pub struct Dataset {
    pub(super) name: &'static str,
    /// As in its generator.
    pub(super) series: u64,
    /// Rows of each series.
    pub(super) steps: u64,
    pub(super) tags: &'static str,
    /// TOML, as `queries.rs` describes it.
    pub(super) queries: &'static str,
    /// In this order. Each starts with the data as the previous one has left it.
    pub(super) states: &'static [State],
}

impl Dataset {
    /// Only this one has a schema for chDB, and a Parquet file to compare sizes with.
    pub(super) fn is_fleet(&self) -> bool {
        self.name == FLEET.name
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// Warm, without FLUSH or COMPACT.
    Loaded,
    /// Each query is the first after a restart. The files are in the kernel's page cache.
    Restarted,
    /// Warm, after FLUSH and COMPACT.
    Compacted,
}

impl State {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Loaded => "as loaded",
            Self::Restarted => "first run after a restart",
            Self::Compacted => "compacted and warm",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::queries;
    use super::*;

    #[test]
    fn all_queries_parse() {
        let counts =
            [FLEET, MACHINES, MANY_SERIES].map(|dataset| queries::parse(dataset.queries).unwrap().len());
        assert_eq!(counts, [41, 16, 2]);
    }
}
