//! Reports the broker's state to the service manager: systemd's `Type=notify`.
//!
//! Units ordered after the broker then start when it serves, not when its process exists. Without `NOTIFY_SOCKET` in the
//! environment nothing happens. Called by `program`.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

pub const READY: &str = "READY=1";
pub const STOPPING: &str = "STOPPING=1";

pub fn tell(state: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else { return };
    if let Err(e) = send(&socket, state) {
        tracing::warn!("the service manager does not hear {state}: NOTIFY_SOCKET={}: {e}", socket.display());
    }
}

fn send(socket: &OsStr, state: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_in_a_folder_and_without_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let name = format!("lipno-service-test-{}", std::process::id());
        let named = SocketAddr::from_abstract_name(&name).unwrap();
        for (server, client) in [
            (UnixDatagram::bind(&path).unwrap(), path.clone().into_os_string()),
            (UnixDatagram::bind_addr(&named).unwrap(), format!("@{name}").into()),
        ] {
            send(&client, READY).unwrap();
            let mut heard = [0; 64];
            let n = server.recv(&mut heard).unwrap();
            assert_eq!(&heard[..n], b"READY=1");
        }
        assert!(send(OsStr::new("/nowhere/notify"), READY).is_err());
    }
}
