//! `ebla-embedded`.

use ebla_embedded::*;
use ebla_kernel::edit::Dialect;
use ebla_proto::access::Mode;
use ebla_proto::hooks::OpenCheck;
use std::fmt::Debug;
use std::path::PathBuf;

type Result<T> = std::result::Result<T, Error>;

calls! {
    Builder::memory(Builder, u64) -> Builder;
    Builder::listen(Builder, &str) -> Builder;
    Builder::advertise(Builder, &str) -> Builder;
    Builder::tls(Builder, TlsSettings) -> Builder;
    Builder::auth(Builder, Mode) -> Builder;
    Builder::key_file(Builder, &str) -> Builder;
    Builder::accept_loss(Builder) -> Builder;
    Builder::with(Builder, Dialect) -> Builder;
    Builder::checking(Builder, OpenCheck) -> Builder;
    Builder::open(Builder).await -> Result<Database>;
    Database::builder(&str) -> Builder;
    Database::client(&Database) -> Client;
    Database::client_builder(&Database) -> ebla_client::Builder;
    Database::endpoint(&Database) -> Option<&str>;
    Database::failed(&Database).await -> &Error;
    Database::close(Database).await -> Result<()>;
}

implements! {
    Builder: [Clone + Debug];
    Error: [Debug];
}

cases! {
    Error { InUse(PathBuf), Option(String), Stop(_), Client(client::Error) } else _;
}

const _: [Dialect; 2] = [ebla_wide::DIALECT, ebla_files::DIALECT];
const _: OpenCheck = ebla_schema::CHECK;
