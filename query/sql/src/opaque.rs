//! A shared value whose type the compiler does not inspect.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// An `Arc<T>` that is `Send` and `Sync` by declaration.
///
/// sqlparser's tree has hundreds of mutually recursive types, and DataFusion's plans and states refer to it. Without
/// this wrapper, the compiler walks them again for each future that holds one, which takes minutes in each crate above.
pub struct Opaque<T>(Arc<dyn AsRef<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    /// Wraps `value`.
    pub fn new(value: T) -> Self {
        Self(Arc::new(Box::new(value)))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).as_ref()
    }
}

impl<T> Clone for Opaque<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: fmt::Debug> fmt::Debug for Opaque<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl<T: PartialEq> PartialEq for Opaque<T> {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}
