//! The memory of one runtime, which can be released without the runtime's help.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use rquickjs::Runtime;
use rquickjs::allocator::{Allocator, RustAllocator};

use super::uninterruptible;

/// The blocks that a runtime has allocated. QuickJS cuts small values from blocks of 4 KiB, so they are few.
#[derive(Clone, Default)]
pub(crate) struct Blocks(Rc<RefCell<BTreeSet<*mut u8>>>);

impl Blocks {
    /// Releases the memory of `runtime` without running any of its code.
    ///
    /// It must be the runtime of these blocks, and no context or value of it may be dropped or used afterwards.
    pub(crate) fn discard(&self, runtime: &Runtime) {
        std::mem::forget(runtime.clone());
        for block in self.0.take() {
            // SAFETY: `RustAllocator` has allocated the block, and the runtime that could free it is never dropped.
            unsafe { RustAllocator.dealloc(block) };
        }
    }

    #[cfg(test)]
    pub(crate) fn count(&self) -> usize {
        self.0.borrow().len()
    }

    fn track(&self, block: *mut u8) -> *mut u8 {
        if !block.is_null() {
            self.0.borrow_mut().insert(block);
        }
        block
    }
}

// SAFETY: all blocks come from `RustAllocator` and go back to it.
unsafe impl Allocator for Blocks {
    fn alloc(&mut self, size: usize) -> *mut u8 {
        uninterruptible(|| self.track(RustAllocator.alloc(size)))
    }

    fn calloc(&mut self, count: usize, size: usize) -> *mut u8 {
        uninterruptible(|| self.track(RustAllocator.calloc(count, size)))
    }

    unsafe fn dealloc(&mut self, block: *mut u8) {
        uninterruptible(|| {
            self.0.borrow_mut().remove(&block);
            // SAFETY: the caller passes a block of this allocator.
            unsafe { RustAllocator.dealloc(block) };
        });
    }

    unsafe fn realloc(&mut self, block: *mut u8, size: usize) -> *mut u8 {
        uninterruptible(|| {
            // SAFETY: the caller passes a block of this allocator.
            let moved = unsafe { RustAllocator.realloc(block, size) };
            if !moved.is_null() {
                self.0.borrow_mut().remove(&block);
            }
            self.track(moved)
        })
    }

    unsafe fn usable_size(block: *mut u8) -> usize {
        // SAFETY: the caller passes a block of this allocator.
        unsafe { RustAllocator::usable_size(block) }
    }
}
