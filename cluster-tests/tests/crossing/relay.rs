//! A TCP proxy that delivers a chosen request and loses its answer.

use anyhow::Result;
use memchr::memmem;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::thread;

/// Forwards any number of ports.
#[derive(Clone, Default)]
pub struct Relay {
    traps: Arc<Mutex<Vec<Weak<Trap>>>>,
}

/// Mutes the first connection on which a client sends the marker. Dropping the trap breaks that connection.
pub struct Trap {
    marker: Vec<u8>,
    caught: OnceLock<Arc<Connection>>,
}

struct Connection {
    client: TcpStream,
    server: TcpStream,
    is_muted: AtomicBool,
}

impl Relay {
    /// Opens a port that leads to `target`, and returns its address.
    pub fn forward(&self, target: &str) -> Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let (address, relay, target) = (listener.local_addr()?, self.clone(), target.to_owned());
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                if let Ok(server) = TcpStream::connect(&target) {
                    relay.clone().serve(Arc::new(Connection { client, server, is_muted: false.into() }));
                }
            }
        });
        Ok(address.to_string())
    }

    pub fn trap(&self, marker: &str) -> Arc<Trap> {
        let trap = Arc::new(Trap { marker: without_mask(marker.as_bytes()), caught: OnceLock::new() });
        self.traps.lock().unwrap().push(Arc::downgrade(&trap));
        trap
    }

    fn serve(self, connection: Arc<Connection>) {
        let back = Arc::clone(&connection);
        thread::spawn(move || copy(&back.server, &back.client, |_| !back.is_muted.load(Ordering::SeqCst)));
        thread::spawn(move || {
            copy(&connection.client, &connection.server, |request| {
                let traps: Vec<_> = self.traps.lock().unwrap().iter().filter_map(Weak::upgrade).collect();
                let mut unmasked: Option<Vec<u8>> = None;
                for trap in traps.iter().filter(|trap| !trap.has_caught()) {
                    trap.inspect(
                        unmasked.get_or_insert_with(|| without_mask(request)).as_slice(),
                        &connection,
                    );
                }
                true
            });
        });
    }
}

impl Trap {
    pub fn has_caught(&self) -> bool {
        self.caught.get().is_some()
    }

    fn inspect(&self, unmasked: &[u8], connection: &Arc<Connection>) {
        if memmem::find(unmasked, &self.marker).is_some() && self.caught.set(Arc::clone(connection)).is_ok() {
            connection.is_muted.store(true, Ordering::SeqCst);
        }
    }
}

impl Drop for Trap {
    fn drop(&mut self) {
        if let Some(connection) = self.caught.get() {
            let _ = connection.client.shutdown(Shutdown::Both);
        }
    }
}

/// Copies the bytes that `passes` accepts, until either end closes.
fn copy(mut from: &TcpStream, mut to: &TcpStream, passes: impl Fn(&[u8]) -> bool) {
    let _ = to.set_nodelay(true);
    let mut buffer = vec![0; 64 << 10];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        if passes(&buffer[..count]) && to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}

/// A WebSocket client XORs its data with a mask of four bytes. The result here is the same for every mask.
fn without_mask(bytes: &[u8]) -> Vec<u8> {
    bytes.windows(5).map(|window| window[0] ^ window[4]).collect()
}
