//! Makes every build resolve the same features of dependencies.
//!
//! Cargo unites features over the packages that a command selects, and counts dev-dependencies only when it builds tests. So
//! `demo`, `test` and `test -p` would each compile much of the graph again. This package depends on every library of the
//! workspace, and on what binaries and tests use beside them. `cargo xtask` selects it in every build without building any of
//! its targets; `cargo xtask lint` checks that it is complete.
//!
//! It can go once cargo's `resolver.feature-unification` is stable.
