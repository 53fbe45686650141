//! The simulator: one seed is one run of brokers and their clients in virtual time, with everything that can go wrong
//! going wrong, and every rule checked after every event. docs/internals/simulators.md says how to use it.
//!
//! It has four worlds. `single` looks closely at one broker: its disk, its waiters, its groups. `cluster` looks at what
//! happens between three or five of them, and `cold` is the same with cold topics. `saves` looks at clusters that follow each
//! other on one lake.

mod cluster;
mod cold;
mod saves;
mod seeds;
mod single;
