//! The second moments of pairs of numbers, and the statistics that follow from them.

/// `xx`, `yy` and `xy` are sums of products of the deviations from the means.
#[derive(Clone, Copy, Debug, Default)]
pub struct Comoments {
    /// The number of pairs.
    pub count: u64,
    pub(crate) mean_x: f64,
    pub(crate) xx: f64,
    pub(crate) mean_y: f64,
    pub(crate) yy: f64,
    pub(crate) xy: f64,
}

impl Comoments {
    /// Welford's update.
    pub fn add(&mut self, x: f64, y: f64) {
        self.count += 1;
        let (dx, dy, share) = (x - self.mean_x, y - self.mean_y, 1.0 / self.count as f64);
        self.mean_x += dx * share;
        self.mean_y += dy * share;
        self.xx += dx * (x - self.mean_x);
        self.yy += dy * (y - self.mean_y);
        self.xy += dx * (y - self.mean_y);
    }

    /// The pairwise update of Chan, Golub and LeVeque.
    pub(crate) fn merged(mut self, other: Self) -> Self {
        if self.count == 0 {
            return other;
        }
        if other.count > 0 {
            let (dx, dy, own) = (other.mean_x - self.mean_x, other.mean_y - self.mean_y, self.count as f64);
            self.count += other.count;
            let share = other.count as f64 / self.count as f64;
            self.mean_x += dx * share;
            self.mean_y += dy * share;
            self.xx += other.xx + dx * dx * own * share;
            self.yy += other.yy + dy * dy * own * share;
            self.xy += other.xy + dx * dy * own * share;
        }
        self
    }

    pub(crate) fn correlation(&self) -> Option<f64> {
        let count = self.count as f64;
        (self.xx != 0.0 && self.yy != 0.0)
            .then(|| self.xy / count / (self.xx / count).sqrt() / (self.yy / count).sqrt())
    }
}

/// Computes a result from the moments. `None` is NULL.
pub type Statistic = fn(&Comoments) -> Option<f64>;

/// The aggregate of standard SQL with this name. Its last argument is `x`, and its first `y`.
pub fn statistic(name: &str) -> Option<Statistic> {
    Some(match name {
        "var" | "covar_samp" => |all| covariance(all, 1),
        "var_pop" | "covar_pop" => |all| covariance(all, 0),
        "stddev" => |all| covariance(all, 1).map(f64::sqrt),
        "stddev_pop" => |all| covariance(all, 0).map(f64::sqrt),
        "corr" => Comoments::correlation,
        "regr_slope" => slope,
        "regr_intercept" => |all| Some(all.mean_y - slope(all)? * all.mean_x),
        "regr_r2" => |all| slope(all).filter(|_| all.yy != 0.0).map(|slope| slope * all.xy / all.yy),
        "regr_avgx" => |all| (all.count > 0).then_some(all.mean_x),
        "regr_avgy" => |all| (all.count > 0).then_some(all.mean_y),
        "regr_sxx" => |all| (all.count > 0).then_some(all.xx),
        "regr_syy" => |all| (all.count > 0).then_some(all.yy),
        "regr_sxy" => |all| (all.count > 0).then_some(all.xy),
        _ => return None,
    })
}

/// `correction` is 1 for a sample and 0 for a population.
fn covariance(all: &Comoments, correction: u64) -> Option<f64> {
    (all.count > correction).then(|| all.xy / (all.count - correction) as f64)
}

fn slope(all: &Comoments) -> Option<f64> {
    (all.count > 1 && all.xx != 0.0).then(|| all.xy / all.xx)
}
