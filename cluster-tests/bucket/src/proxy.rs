//! An HTTP proxy on loopback that needs a password and connects to one bucket only.
//!
//! It checks the first request of a connection, then copies bytes in both directions.

use crate::Bucket;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

/// `ann:p@ss` in base64.
const AUTHORIZATION: &str = "Basic YW5uOnBAc3M=";

/// A running proxy.
pub struct Proxy {
    address: SocketAddr,
    seen: Arc<Mutex<Vec<String>>>,
}

impl Proxy {
    /// Starts a proxy before a bucket.
    ///
    /// # Errors
    /// When no port is free.
    pub fn start(bucket: &Bucket) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let proxy = Self { address: listener.local_addr()?, seen: Arc::default() };
        let (bucket, seen) = (bucket.address, Arc::clone(&proxy.seen));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let seen = Arc::clone(&seen);
                thread::spawn(move || serve(client, bucket, &seen));
            }
        });
        Ok(proxy)
    }

    /// Its URL with the credentials.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://ann:p%40ss@{}", self.address)
    }

    /// The first line of each connection since the last call.
    #[must_use]
    pub fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.seen.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

fn serve(mut client: TcpStream, bucket: SocketAddr, seen: &Mutex<Vec<String>>) -> io::Result<()> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        let mut byte = [0];
        client.read_exact(&mut byte)?;
        head.push(char::from(byte[0]));
    }
    let line = head.lines().next().unwrap_or_default();
    seen.lock().unwrap_or_else(PoisonError::into_inner).push(line.to_owned());
    let mut headers = head.lines().filter_map(|line| line.split_once(": "));
    if !headers
        .any(|(name, value)| name.eq_ignore_ascii_case("proxy-authorization") && value == AUTHORIZATION)
    {
        return client.write_all(b"HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n");
    }
    let is_tunnel = line.starts_with(&format!("CONNECT {bucket} "));
    if !is_tunnel && !line.contains(&format!(" http://{bucket}/")) {
        return client.write_all(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n");
    }
    let mut server = TcpStream::connect(bucket)?;
    if is_tunnel {
        client.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n")?;
    } else {
        server.write_all(head.as_bytes())?;
    }
    let answers = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || relay(answers.0, answers.1));
    relay(client, server)
}

fn relay(mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
    to.set_nodelay(true)?;
    let copied = io::copy(&mut from, &mut to);
    to.shutdown(Shutdown::Write)?;
    copied.map(drop)
}
