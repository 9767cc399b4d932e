//! Hides openraft's types from the compiler's `Send` and `Sync` checks in other crates.
//!
//! Every future that holds a [`Group`](crate::Group) makes the compiler walk all types that the group contains. With
//! openraft's among them, that takes minutes in `engine`. The walk stops at a trait object.

use std::ops::Deref;

pub(crate) type Opaque<T> = Box<dyn Deref<Target = T> + Send + Sync>;
