//! Whether a node trusts its clock.

use serde::{Deserialize, Serialize};

/// The state of a node's clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockStatus {
    /// What it shows, in nanoseconds since the epoch.
    pub time_ns: i64,
    /// For how long a jump still pauses deletion by age.
    pub grace_left_ms: u64,
    /// The last jump or long downtime that this process has noticed, negative if backwards. 0 if there was none.
    pub jump_ms: i64,
    /// How many of those it has noticed.
    pub jumps: u64,
    /// How it compares with the clocks of the other nodes.
    pub agreement: ClockAgreement,
    /// By how much it has jumped so recently that the other nodes may not have noticed. 0 without a cluster.
    pub unchecked_jump_ms: i64,
}

/// How a node's clock compares with those of the other nodes. An offset is positive if this node is ahead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClockAgreement {
    /// It agrees with a majority of the nodes, or with all that answer.
    #[default]
    Agreed,
    /// The node has just started, and no other has answered yet.
    Unchecked,
    /// It differs from another node's, and no majority says which is right. The node deletes nothing by age.
    Disputed {
        /// The largest lead over another clock, or else the largest lag.
        offset_ms: i64,
    },
    /// It differs from a majority of the nodes. The node deletes nothing by age, and leads only where no other can.
    Outvoted {
        /// The difference from that majority.
        offset_ms: i64,
    },
}

impl ClockAgreement {
    /// By how much the clock is ahead of those that it differs from; 0 if there are none.
    #[must_use]
    pub const fn offset_ms(&self) -> i64 {
        match self {
            Self::Agreed | Self::Unchecked => 0,
            Self::Disputed { offset_ms } | Self::Outvoted { offset_ms } => *offset_ms,
        }
    }
}

impl ClockStatus {
    /// Whether the node deletes nothing by age.
    #[must_use]
    pub fn is_expiry_paused(&self) -> bool {
        self.grace_left_ms > 0 || self.agreement != ClockAgreement::Agreed
    }

    /// Why deletion by age is paused, for an operator. Empty if it is not.
    #[must_use]
    pub fn note(&self) -> String {
        let offset_ms = self.agreement.offset_ms();
        let (offset_s, side) =
            (offset_ms.unsigned_abs() / 1_000, if offset_ms > 0 { "ahead of" } else { "behind" });
        match self.agreement {
            ClockAgreement::Outvoted { .. } => {
                format!("the clock is {offset_s} s {side} the majority: this node deletes nothing by age")
            }
            ClockAgreement::Disputed { .. } => {
                format!("the clock is {offset_s} s {side} another node's: nothing is deleted by age")
            }
            _ if self.grace_left_ms > 0 => format!(
                "the clock may have jumped: nothing is deleted by age for {} s, or until CONFIRM CLOCK",
                self.grace_left_ms.div_ceil(1_000)
            ),
            ClockAgreement::Unchecked => "the clock has not been compared with another node's yet".to_owned(),
            ClockAgreement::Agreed => String::new(),
        }
    }
}
