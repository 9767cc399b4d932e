//! Forwards topics to other systems.
