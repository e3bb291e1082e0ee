//! Listening sockets: dual-stack binding, and the client's real address behind a load balancer.
//!
//! [`bind`] opens a socket for IPv6 and IPv4. A [`Listener`] accepts connections and reads the PROXY protocol header
//! of those that come from trusted networks, before the mail or HTTP protocol and before TLS.
//! A [`Gate`] limits the connections, [`serve`] is the accept loop of all mail protocols, and [`session`] runs the
//! sessions of POP3 and ManageSieve. [`tls`] configures the other end of a connection, the TLS client.
//! [`pause`] turns clients away for a while. [`pipelining`] lets pipelined commands share a read confirmation.

mod accept;
pub mod bearer;
mod gate;
pub mod pause;
pub mod pipelining;
mod proxy;
pub mod sasl;
mod server;
pub mod session;
mod socket;
#[cfg(test)]
mod tests;
pub mod tls;

pub use accept::{Accepted, Listener};
pub use gate::{Admission, ConnectionLimit, Gate};
pub use server::{Handler, serve};
pub use socket::{bind, canonical};
