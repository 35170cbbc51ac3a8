//! Commands and flags of `ebla cert`.

use crate::parse;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Cert {
    /// Create a cluster's certificate authority (CA) and its first certificates
    Init(InitCerts),
    /// Create or renew the certificate of a master, tablet server or worker
    Node(NodeCert),
    /// Create or renew a client certificate
    Client(ClientCert),
}

#[derive(Args, Debug)]
pub struct InitCerts {
    /// Directory for the CA and all certificates
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Host names and IP addresses of one master, tablet server or worker; may be repeated
    #[arg(long = "node", value_parser = parse::hosts, value_name = "HOST,...")]
    pub nodes: Vec<parse::Hosts>,
    /// Name of a client (an application or a user); may be repeated
    #[arg(long = "client", value_name = "NAME")]
    pub clients: Vec<String>,
    #[command(flatten)]
    pub holds: Holds,
}

#[derive(Args, Debug)]
pub struct NodeCert {
    /// Host names and IP addresses of the server
    #[arg(value_parser = parse::hosts, value_name = "HOST,...")]
    pub hosts: parse::Hosts,
    /// Directory with the CA
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    #[command(flatten)]
    pub holds: Holds,
}

#[derive(Args, Debug)]
pub struct ClientCert {
    /// Name of the client (an application or a user)
    pub name: String,
    /// Directory with the CA
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    #[command(flatten)]
    pub holds: Holds,
}

/// How long a certificate holds.
#[derive(Args, Clone, Copy, Debug)]
pub struct Holds {
    /// Validity period of the certificates. A new CA is valid for ten years, or for this period if it is
    /// longer
    #[arg(long, default_value = "365d", value_parser = parse::duration, value_name = "DURATION")]
    pub expires: Duration,
}
