use super::state::{Inode, State, Write};

/// A disk writes a sector of this size atomically.
const SECTOR: usize = 512;

/// The random choices of one crash (SplitMix64).
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next() % (bound.max(1) as u64)).unwrap_or(0)
    }

    fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }
}

impl State {
    pub(super) fn crash(&mut self, seed: u64) {
        let mut random = Random(seed);
        self.epoch += 1;
        self.faults.clear();
        self.locked.clear();
        let keep_all = random.one_in(4);
        for change in std::mem::take(&mut self.dir_changes) {
            if keep_all || random.one_in(2) {
                change.apply(&mut self.durable_names);
            }
        }
        self.names = self.durable_names.clone();
        let named: std::collections::BTreeSet<_> = self.names.values().copied().collect();
        let freed: Vec<_> = self.inodes.extract_if(.., |id, _| !named.contains(id)).collect();
        for inode in self.inodes.values_mut() {
            crash_file(inode, &freed, &mut random);
        }
    }
}

fn crash_file(inode: &mut Inode, freed: &[(u64, Inode)], random: &mut Random) {
    let pending = std::mem::take(&mut inode.pending);
    match random.below(4) {
        0 => {}
        1 => pending.iter().for_each(|write| write.apply(&mut inode.durable)),
        2 => keep_until_torn(inode, pending, freed, random),
        _ => keep_any_sectors(inode, &pending, random),
    }
    inode.data = inode.durable.clone();
}

/// Keeps writes in order, up to one that is torn at any byte. Sometimes the file already has its new size, and shows
/// stale data of a deleted file after the tear.
fn keep_until_torn(inode: &mut Inode, mut pending: Vec<Write>, freed: &[(u64, Inode)], random: &mut Random) {
    let size = pending.iter().map(|write| write.offset + write.bytes.len()).max().unwrap_or(0);
    pending.truncate(random.below(pending.len() + 1));
    if let Some(last) = pending.last_mut()
        && random.one_in(2)
    {
        let keep = random.below(last.bytes.len() + 1);
        last.bytes.truncate(keep);
    }
    pending.iter().for_each(|write| write.apply(&mut inode.durable));
    if let Some((_, stale)) = freed.get(random.below(2 * freed.len())) {
        let from = inode.durable.len();
        inode.durable.extend(stale.durable.get(from..size.min(stale.durable.len())).unwrap_or_default());
    }
}

/// Keeps each write completely, partly or not at all, independently of the others.
fn keep_any_sectors(inode: &mut Inode, pending: &[Write], random: &mut Random) {
    for write in pending {
        match random.below(3) {
            0 => {}
            1 => write.apply(&mut inode.durable),
            _ => sectors(write).filter(|_| random.one_in(2)).for_each(|part| part.apply(&mut inode.durable)),
        }
    }
}

fn sectors(write: &Write) -> impl Iterator<Item = Write> + '_ {
    let mut done = 0;
    std::iter::from_fn(move || {
        let offset = write.offset + done;
        let len = ((offset / SECTOR + 1) * SECTOR - offset).min(write.bytes.len() - done);
        let bytes = write.bytes.get(done..done + len).filter(|bytes| !bytes.is_empty())?;
        done += len;
        Some(Write { offset, bytes: bytes.to_vec() })
    })
}
