//! Puts a proxy in front of each peer port, which cuts, delays and resets the traffic between brokers, by direction.
//!
//! Invariants:
//! - The proxy does only what TCP can do.
//! - Bytes are never changed or dropped from the middle. A cut holds back both the bytes and the end of the connection, and they
//!   arrive late when it is healed.
//! - A broker that dials is identified by the advertised address in its first frame.

use super::wait;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// No hello is longer.
const HELLO_BYTES_MAX: u64 = 64 << 10;

/// What is wrong with the way from one broker to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// Nothing arrives.
    Cut,
    /// Everything arrives at least so much later.
    Delay(Duration),
    /// New connections are closed at once, as by a firewall that rejects.
    Rejected,
}

#[derive(Default)]
struct State {
    /// Where the others reach each broker.
    fronts: BTreeMap<i32, SocketAddr>,
    troubles: BTreeMap<(i32, i32), Trouble>,
    /// Who dialled whom, and the sockets towards both.
    open: Vec<([i32; 2], Weak<[TcpStream; 2]>)>,
    /// How often a trouble affected traffic.
    hits: u64,
    is_closed: bool,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

/// Its threads end when it is dropped and the brokers are gone.
#[derive(Default)]
pub struct Proxy(Arc<Shared>);

impl Proxy {
    /// Listens on `ip` for broker `id`, whose peer port is `behind`. Gives the address that the broker must advertise.
    pub fn listen_for(&self, id: i32, ip: IpAddr, behind: SocketAddr) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind((ip, 0))?;
        let front = listener.local_addr()?;
        self.0.state.lock().fronts.insert(id, front);
        let shared = self.0.clone();
        std::thread::spawn(move || {
            for near in listener.incoming().flatten().take_while(|_| !shared.state.lock().is_closed) {
                let shared = shared.clone();
                // An error ends the connection, which is how both brokers learn of it.
                std::thread::spawn(move || shared.serve(near, id, behind));
            }
        });
        Ok(front)
    }

    /// Troubles what `from` sends to `to`, whoever dialled.
    pub fn trouble(&self, from: i32, to: i32, trouble: Trouble) {
        self.0.state.lock().troubles.insert((from, to), trouble);
        self.0.changed.notify_all();
    }

    /// Ends all connections between two brokers; what was on its way is lost.
    pub fn reset(&self, a: i32, b: i32) {
        let mut state = self.0.state.lock();
        let between = state.open.iter().filter(|(ends, _)| ends.contains(&a) && ends.contains(&b));
        let all: Vec<_> = between.filter_map(|(_, sockets)| sockets.upgrade()).collect();
        state.hits += all.len() as u64;
        for socket in all.iter().flat_map(|both| both.iter()) {
            // Fails only if it has ended already.
            drop(socket.shutdown(Shutdown::Both));
        }
    }

    /// Ends all troubles. Returns how often they and resets affected traffic, because a fault that affected none tested nothing.
    pub fn heal(&self) -> u64 {
        let mut state = self.0.state.lock();
        state.troubles.clear();
        self.0.changed.notify_all();
        std::mem::take(&mut state.hits)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.heal();
        let mut state = self.0.state.lock();
        state.is_closed = true;
        for front in state.fronts.values() {
            // Wakes the thread that accepts there.
            drop(TcpStream::connect_timeout(front, Duration::from_secs(1)));
        }
    }
}

impl Shared {
    fn serve(&self, mut near: TcpStream, to: i32, behind: SocketAddr) -> io::Result<()> {
        let mut len = [0; 4];
        near.read_exact(&mut len)?;
        let mut hello = len.to_vec();
        (&near).take(HELLO_BYTES_MAX.min(u32::from_be_bytes(len).into())).read_to_end(&mut hello)?;
        let text = String::from_utf8_lossy(&hello);
        let fronts = self.state.lock().fronts.clone();
        let named = fronts.into_iter().find(|(id, front)| *id != to && text.contains(&front.to_string()));
        let (from, _) = named.ok_or_else(|| io::Error::other("the hello names no broker"))?;
        self.pass(from, to);
        let far = TcpStream::connect(behind).inspect_err(|_| self.pass(to, from))?;
        near.set_nodelay(true)?;
        far.set_nodelay(true)?;
        let both = Arc::new([near, far]);
        {
            let mut state = self.state.lock();
            if state.troubles.get(&(from, to)) == Some(&Trouble::Rejected) {
                return Ok(());
            }
            state.open.retain(|(_, sockets)| sockets.strong_count() > 0);
            state.open.push(([from, to], Arc::downgrade(&both)));
        }
        (&both[1]).write_all(&hello)?;
        std::thread::scope(|s| {
            s.spawn(|| self.carry((from, &both[0]), (to, &both[1])));
            self.carry((to, &both[1]), (from, &both[0]));
        });
        Ok(())
    }

    /// One direction of a connection, until it ends.
    fn carry(&self, (from, mut source): (i32, &TcpStream), (to, mut sink): (i32, &TcpStream)) {
        let mut bytes = vec![0; 256 << 10];
        loop {
            let n = source.read(&mut bytes).unwrap_or(0);
            self.pass(from, to);
            if n == 0 {
                // Fails only if it has ended already.
                return drop(sink.shutdown(Shutdown::Both));
            }
            if sink.write_all(&bytes[..n]).is_err() {
                // The other direction tells the source, after what it still carries.
                return;
            }
        }
    }

    /// Returns when something that is sent now arrives.
    fn pass(&self, from: i32, to: i32) {
        let mut state = self.state.lock();
        while let Some(trouble) = state.troubles.get(&(from, to)).copied() {
            state.hits += 1;
            match trouble {
                Trouble::Cut => self.changed.wait(&mut state),
                Trouble::Delay(time) => {
                    MutexGuard::unlocked(&mut state, || wait::pause(time));
                    if state.troubles.get(&(from, to)) != Some(&Trouble::Cut) {
                        return;
                    }
                }
                Trouble::Rejected => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::framed;

    #[test]
    fn a_cut_holds_one_direction_and_a_reset_ends_both() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let behind = server.local_addr().unwrap();
        let proxy = Proxy::default();
        let [one, two] = [1, 2].map(|id| proxy.listen_for(id, behind.ip(), behind).unwrap());
        let mut near = TcpStream::connect(two).unwrap();
        let mut hello = framed(one.to_string().as_bytes());
        near.write_all(&hello).unwrap();
        let mut far = server.accept().unwrap().0;
        far.read_exact(&mut hello).unwrap();
        let mut byte = [0];

        proxy.trouble(1, 2, Trouble::Cut);
        near.write_all(b"a").unwrap();
        crate::wait::until("the byte is held", || proxy.0.state.lock().hits > 0);
        far.write_all(b"b").unwrap();
        assert_eq!((near.read(&mut byte).unwrap(), &byte), (1, b"b"));
        far.set_nonblocking(true).unwrap();
        assert_eq!(far.read(&mut byte).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        far.set_nonblocking(false).unwrap();

        proxy.heal();
        assert_eq!((far.read(&mut byte).unwrap(), &byte), (1, b"a"));
        proxy.reset(2, 1);
        assert_eq!((near.read(&mut byte).unwrap(), far.read(&mut byte).unwrap()), (0, 0));
    }
}
