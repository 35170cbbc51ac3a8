//! A blocking connection to a Redis server or to a table.

use super::tls;
use crate::limits::{EXPORT_PIPELINE, IMPORT_TIMEOUT};
use crate::table::RedisTable;
use ebla_redis::Request;
use ebla_redis::protocol::{Args, Refusal, Reply, Resp};
use percent_encoding::percent_decode_str;
use std::collections::VecDeque;
use std::io::{self, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use tokio::runtime::Handle;

/// A running server.
#[derive(Clone)]
pub struct Remote {
    /// Such as `redis://HOST:PORT`, or `rediss://HOST:PORT` for TLS.
    pub url: String,
    /// It overrides that of the URL.
    pub password: Option<String>,
    /// The CAs to trust instead of those of the system.
    pub ca: Option<PathBuf>,
    /// A client certificate and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
}

struct Url<'a> {
    has_tls: bool,
    credentials: &'a str,
    host: &'a str,
    port: u16,
    db: Option<u32>,
}

impl<'a> Url<'a> {
    fn parse(url: &'a str) -> Option<Self> {
        let (scheme, rest) =
            url.split_once("://").filter(|(scheme, _)| matches!(*scheme, "redis" | "rediss"))?;
        let (credentials, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (address, db) = rest.split_once('/').unwrap_or((rest, ""));
        let (host, port) =
            address.rsplit_once(':').filter(|_| !address.ends_with(']')).unwrap_or((address, "6379"));
        Some(Self {
            has_tls: scheme == "rediss",
            credentials,
            host: (!host.contains('?')).then(|| host.trim_matches(['[', ']']))?,
            port: port.parse().ok()?,
            db: if db.is_empty() { None } else { Some(db.parse().ok()?) },
        })
    }
}

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

enum End {
    Server(BufReader<Box<dyn Stream>>),
    Table { table: Box<RedisTable>, db: u8, replies: VecDeque<Reply> },
}

pub(super) struct Link {
    end: End,
    /// Commands, as arrays.
    unsent: VecDeque<Reply>,
}

impl Link {
    pub(super) fn of_table(table: RedisTable) -> Self {
        Self {
            end: End::Table { table: Box::new(table), db: 0, replies: VecDeque::new() },
            unsent: VecDeque::new(),
        }
    }

    /// Connects, and gives the database that the URL names. No error quotes the URL, which may hold a password.
    pub(super) fn connect(remote: &Remote) -> io::Result<(Self, Option<u32>)> {
        let hint = "give a URL such as redis://USER:PASSWORD@HOST:6379/0, or rediss:// for TLS";
        let Url { has_tls, credentials, host, port, db } =
            Url::parse(&remote.url).ok_or_else(|| io::Error::other(hint))?;
        if !has_tls && (remote.ca.is_some() || remote.identity.is_some()) {
            return Err(io::Error::other("certificates need TLS: begin the URL with rediss://"));
        }
        let socket = TcpStream::connect((host, port))
            .map_err(|error| io::Error::other(format!("{host}:{port}: {error}")))?;
        socket.set_read_timeout(Some(IMPORT_TIMEOUT))?;
        socket.set_write_timeout(Some(IMPORT_TIMEOUT))?;
        socket.set_nodelay(true)?;
        let stream: Box<dyn Stream> =
            if has_tls { Box::new(tls::connect(remote, host, socket)?) } else { Box::new(socket) };
        let mut link = Self { end: End::Server(BufReader::new(stream)), unsent: VecDeque::new() };
        let parts = credentials.split_once(':').unwrap_or(if remote.password.is_some() {
            (credentials, "")
        } else {
            ("", credentials)
        });
        let [user, secret] = <[_; 2]>::from(parts).map(|part| percent_decode_str(part).collect::<Vec<_>>());
        match (&user[..], remote.password.as_ref().map_or(&secret[..], String::as_bytes)) {
            (_, []) => Ok(Reply::OK),
            ([], secret) => link.call(&[b"auth", secret]),
            (user, secret) => link.call(&[b"auth", user, secret]),
        }?;
        Ok((link, db))
    }

    /// Whether a command gets a reply that is no error.
    pub(super) fn accepts(&mut self, words: Args<'_>) -> io::Result<bool> {
        self.queue(words);
        Ok(!matches!(self.receive()?, Reply::Error(_)))
    }

    pub(super) fn select(&mut self, number: u32) -> io::Result<()> {
        if let End::Table { db, .. } = &mut self.end {
            *db = u8::try_from(number).map_err(io::Error::other)?;
            return Ok(());
        }
        self.call(&[b"select", number.to_string().as_bytes()]).map(drop)
    }

    pub(super) fn queue(&mut self, words: Args<'_>) {
        self.unsent.push_back(Reply::array(words.iter().copied()));
    }

    /// The reply to the oldest command. An error reply is an error.
    pub(super) fn reply(&mut self) -> io::Result<Reply> {
        let reply = self.receive()?;
        if let Reply::Error(refusal) = reply { Err(refused(refusal)) } else { Ok(reply) }
    }

    fn receive(&mut self) -> io::Result<Reply> {
        Ok(match &mut self.end {
            End::Server(stream) => {
                let mut bytes = Vec::new();
                self.unsent.drain(..).for_each(|command| command.write(Resp::Two, &mut bytes));
                stream.get_mut().write_all(&bytes)?;
                stream.get_mut().flush()?;
                Reply::read(stream)?
            }
            End::Table { table, db, replies } => {
                if replies.is_empty() {
                    let count = self.unsent.len().min(EXPORT_PIPELINE);
                    let requests = self.unsent.drain(..count).map(|command| Request::of(words(&command)));
                    let requests = requests.collect::<Result<Vec<_>, _>>().map_err(refused)?;
                    replies.extend(
                        Handle::current().block_on(table.run(*db, requests)).map_err(io::Error::other)?,
                    );
                }
                replies.pop_front().ok_or(io::ErrorKind::UnexpectedEof)?
            }
        })
    }

    pub(super) fn call(&mut self, words: Args<'_>) -> io::Result<Reply> {
        self.queue(words);
        self.reply()
    }

    /// Reads a page of `count` items. It lowers the count until the page fits a reply of Ebla.
    pub(super) fn page(
        &mut self,
        count: &mut usize,
        read: impl Fn(&mut Self, usize) -> io::Result<Reply>,
    ) -> io::Result<Reply> {
        loop {
            match read(self, *count) {
                Err(error) if *count > 1 && error.to_string().contains("read in parts") => {
                    *count = count.div_ceil(4)
                }
                page => return page,
            }
        }
    }
}

fn refused(Refusal(why): Refusal) -> io::Error {
    io::Error::other(format!("the server answers {why}"))
}

pub(super) fn words(array: &Reply) -> Vec<&[u8]> {
    array.items().iter().map(Reply::bytes).collect()
}
