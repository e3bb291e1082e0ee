//! Socket options.

use std::{io, os::fd::AsFd};

/// Limits the unsent bytes in the kernel's buffer of a TCP socket (`TCP_NOTSENT_LOWAT`). Does nothing on macOS.
///
/// # Errors
/// If the kernel refuses the option.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub fn limit_unsent(socket: &impl AsFd, bytes: u32) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(socket).set_tcp_notsent_lowat(bytes)?;
    Ok(())
}
