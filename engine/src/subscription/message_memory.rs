//! Counts a reader's messages against the budget for clients, and limits its read-ahead while memory is scarce.

use std::time::Duration;

use proto::v1;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::client_memory::{ClientAccount, keep_with};

/// Smaller messages are not counted. The queues bound their number.
const COUNTED_BYTES_MIN: usize = 32 << 10;
const SCARCITY_CHECK: Duration = Duration::from_millis(100);
/// A read verifies every byte, so its time bounds its size: to a few MiB at the speed of memory, or else one record.
const SCARCE_READ_NS_MAX: i64 = 100_000;

/// The memory of one reader's messages.
pub(super) struct MessageMemory {
    account: ClientAccount,
    /// Closes when the last counted message is freed.
    last: Option<oneshot::Receiver<()>>,
}

impl MessageMemory {
    pub(super) const fn new(account: ClientAccount) -> Self {
        Self { account, last: None }
    }

    /// While memory is scarce, waits until the last message has left. So a client that keeps up never waits for others.
    ///
    /// It does not reserve, because an account that waits for a reservation is not evicted.
    pub(super) async fn wait_for_room(&mut self) {
        let Some(mut freed) = self.last.take() else { return };
        while self.account.is_scarce() && timeout(SCARCITY_CHECK, &mut freed).await.is_err() {}
    }

    /// How long a read may take to fill a message. A full one has up to 16 MiB, which every new reader would take before
    /// its client counts as stalled.
    pub(super) fn read_ns(&self, wanted_ns: i64) -> i64 {
        if self.account.is_scarce() { wanted_ns.min(SCARCE_READ_NS_MAX) } else { wanted_ns }
    }

    /// Counts a message for as long as any queue or transport has its last block.
    pub(super) fn count(&mut self, blocks: &mut [v1::RowBlock]) {
        let bytes: usize = blocks.iter().map(|block| block.frame.len()).sum();
        if let Some(block) = blocks.last_mut().filter(|_| bytes >= COUNTED_BYTES_MIN) {
            let (alive, freed) = oneshot::channel();
            block.frame = keep_with(std::mem::take(&mut block.frame), (self.account.charge(bytes), alive));
            self.last = Some(freed);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::client_memory::ClientMemory;

    const MIB: usize = 1 << 20;

    fn message(reader: &mut MessageMemory, bytes: usize) -> [v1::RowBlock; 2] {
        let block = v1::RowBlock { frame: vec![7; bytes / 2].into(), ..v1::RowBlock::default() };
        let mut blocks = [block.clone(), block];
        reader.count(&mut blocks);
        blocks
    }

    #[test]
    fn reads_are_short_only_while_memory_is_scarce() {
        let (memory, second_ns) = (ClientMemory::new(4 * MIB), 1_000_000_000);
        let reader = MessageMemory::new(memory.account("test"));
        let others = memory.account("test").charge(5 * MIB);
        assert_eq!((reader.read_ns(second_ns), reader.read_ns(0)), (SCARCE_READ_NS_MAX, 0));
        drop(others);
        assert_eq!(reader.read_ns(second_ns), second_ns);
    }

    #[tokio::test]
    async fn a_reader_waits_for_its_last_message_only_while_memory_is_scarce() {
        let memory = ClientMemory::new(4 * MIB);
        let mut reader = MessageMemory::new(memory.account("test"));
        let unread = message(&mut reader, MIB);
        assert_eq!(memory.used_bytes(), MIB);
        assert!(reader.wait_for_room().now_or_never().is_some());
        drop(unread);

        let others = memory.account("test").charge(5 * MIB);
        let _small = message(&mut reader, 100);
        assert!(reader.wait_for_room().now_or_never().is_some());
        let slice = message(&mut reader, MIB)[1].frame.slice(..1);
        let mut room = Box::pin(reader.wait_for_room());
        assert!(room.as_mut().now_or_never().is_none());
        drop(slice);
        room.await;
        assert_eq!(memory.used_bytes(), 5 * MIB);

        let _unread = message(&mut reader, MIB);
        let mut room = Box::pin(reader.wait_for_room());
        assert!(room.as_mut().now_or_never().is_none());
        drop(others);
        room.await;
    }
}
