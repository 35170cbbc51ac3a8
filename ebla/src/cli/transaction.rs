//! Commands and flags of `ebla transaction`.

use super::{Ack, Wait};
use crate::operations::transaction::ListTransactions;
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Subcommand, Debug)]
pub enum Transaction {
    /// Apply the operations of a JSON file atomically, in any tablets and tables
    Commit(CommitTransaction),
    /// List prepared transactions, row locks and their waiters
    List(ListTransactions),
}

#[derive(Args, Debug)]
pub struct CommitTransaction {
    /// JSON array of operations and checks, such as [{"type":"set","table":"t","key":"k","value":"v"}]; - for stdin
    pub file: PathBuf,
    #[command(flatten)]
    pub ack: Ack,
    #[command(flatten)]
    pub wait: Wait,
}
