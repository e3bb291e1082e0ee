//! The promises of consensus, tested from outside on clusters that run in this process over loopback sockets.
//!
//! Every test holds `kit::ONE_AT_A_TIME`, because the tests measure time, pick free ports and share one log subscriber.

mod cluster;
mod committed;
mod disk_pressure;
mod faults;
mod forgetting;
mod growth;
mod half_dead;
mod kit;
mod leadership;
mod levels;
mod load;
mod membership;
mod rebuild;
mod repair;
mod snapshots;
mod stopped;
mod transport;
