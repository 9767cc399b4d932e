//! One pass over the input on several threads, with results in file order.
//!
//! The threads take turns at the reader, because only reading from the start tells where a quoted cell ends and which
//! number a line has. Each then decodes and processes its block while the others read.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use model::{Error, Result};
use parking_lot::Mutex;

use super::block::Block;
use super::input::Input;
use super::reader::Reader;

/// Results that may wait to be applied, besides one for each thread.
const QUEUED_BLOCKS: usize = 8;

/// Gives each block to `work` on some thread, and the results to `apply` in file order on this one.
///
/// A block may have [typed](Block::typed) columns, so `work` must [format](Block::format) those that it reads as text.
///
/// Each thread has the state that `new_state` returns for its number. The states are returned at the end.
pub fn for_each_block<S: Send, T: Send>(
    input: &Input,
    new_state: impl Fn(usize) -> S,
    work: impl Fn(&mut S, &mut Block) -> T + Sync,
    mut apply: impl FnMut(T) -> Result<()>,
) -> Result<Vec<S>> {
    let (reader, work) = (&Mutex::new(input.reader()?), &work);
    std::thread::scope(|scope| {
        // Dropping `results` stops the threads.
        let (queue, results) = sync_channel(input.parallelism.threads + QUEUED_BLOCKS);
        let spawn = |number| {
            let (queue, state) = (queue.clone(), new_state(number));
            std::thread::Builder::new()
                .name("import".into())
                .spawn_scoped(scope, move || run(input, reader, &queue, state, work))
                .map_err(|cause| Error::internal("cannot start a thread").caused_by(cause))
        };
        let threads = (0..input.parallelism.threads).map(spawn).collect::<Result<Vec<_>>>()?;
        drop(queue);
        let failed = || Error::internal("a thread of the import failed");
        let applied = results.into_iter().try_for_each(|result| apply(result.recv().map_err(|_| failed())??));
        let states: Vec<_> = threads.into_iter().map(|thread| thread.join().map_err(|_| failed())).collect();
        applied.and(states.into_iter().collect())
    })
}

fn run<S, T>(
    input: &Input,
    reader: &Mutex<Reader<'_>>,
    queue: &SyncSender<Receiver<Result<T>>>,
    mut state: S,
    work: &impl Fn(&mut S, &mut Block) -> T,
) -> S {
    let mut block = Block::default();
    loop {
        let (result, receiver) = sync_channel(1);
        let mut reader = reader.lock();
        let Some(chunk) = reader.read(&mut block).transpose() else { return state };
        // The result takes its place in the queue before another thread can read.
        if queue.send(receiver).is_err() {
            return state;
        }
        drop(reader);
        let decoded = chunk.and_then(|chunk| input.decode(chunk, &mut block, input.keeps_types));
        // If nobody waits for it, the next turn ends the thread.
        let _ = result.send(decoded.map(|()| work(&mut state, &mut block)));
    }
}
