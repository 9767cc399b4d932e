//! What both simulations use.

pub mod volume;
