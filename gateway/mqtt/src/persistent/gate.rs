//! Holds back the packets of QoS 2 until the state that they announce is stored.
//!
//! After PUBREC the client never sends the message again, after PUBCOMP it reuses the packet id, and after PUBREL it would
//! take a resend for a new message. Later packets wait too, so that the order is kept.

/// Positions count bytes from the start of the unwritten output.
#[derive(Debug, Default)]
pub(super) struct Gate {
    /// While output is held: where the held part starts.
    held_from: Option<usize>,
    /// The end of the output that the running save covers.
    saving_until: Option<usize>,
    /// Whether held output waits for a save that has not started.
    needs_save: bool,
}

impl Gate {
    /// The output from `position` on waits for a new save.
    pub fn hold(&mut self, position: usize) {
        self.held_from.get_or_insert(position);
        self.needs_save = true;
    }

    /// Returns whether a save has to start now. It covers all of the output, which has `output_bytes`.
    pub const fn start_save(&mut self, output_bytes: usize) -> bool {
        let starts = self.needs_save && self.saving_until.is_none();
        if starts {
            (self.saving_until, self.needs_save) = (Some(output_bytes), false);
        }
        starts
    }

    /// The running save has succeeded. Without this call, its output stays held and no other save starts.
    pub fn saved(&mut self) {
        self.held_from = self.saving_until.take().filter(|_| self.needs_save);
    }

    /// How many bytes of the output may be written.
    pub fn writable(&self) -> usize {
        self.held_from.unwrap_or(usize::MAX)
    }

    /// This many bytes have left the output.
    pub fn written(&mut self, bytes: usize) {
        for position in [&mut self.held_from, &mut self.saving_until].into_iter().flatten() {
            *position = position.saturating_sub(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_save_releases_only_the_output_from_before_its_start() {
        let mut gate = Gate::default();
        assert!(!gate.start_save(10));
        gate.hold(10);
        assert!(gate.start_save(14));
        gate.written(6);
        gate.hold(8);
        assert_eq!((gate.start_save(12), gate.writable()), (false, 4));

        gate.saved();
        assert_eq!((gate.start_save(20), gate.writable()), (true, 8));
        gate.saved();
        assert_eq!((gate.start_save(20), gate.writable()), (false, usize::MAX));
    }
}
