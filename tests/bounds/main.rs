//! No client takes a broker down: the worst requests, floods, and the limits, at a broker with 1 GiB of address space.
//!
//! The tests that are ignored take long; `cargo xtask check --full` runs them. With `--nocapture` they print their figures.

mod greedy;
mod limits;
mod rig;
mod walk;
mod worst;
