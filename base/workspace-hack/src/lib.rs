//! Has no code. Its manifest enables the features of dependencies, so that `cargo test -p X` reuses what
//! `cargo test --workspace` has compiled.
