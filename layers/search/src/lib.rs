//! Full-text search. A feed keeps a tantivy index of each part of a table in the directory of a worker.
//!
//! ```text
//!   query ─▶ any worker ─┬─ 1. statistics and variants of its words, from one copy of each part
//!                        ├─ 2. the best hits and the facets of each part, scored by the sums of 1
//!                        └─ 3. the rows of the hits, from the table
//! ```
//!
//! | | Rule |
//! |---|---|
//! | t1 | Every hit is read with the caller's token. A missing row is dropped, and a changed one is matched again. |
//! | t2 | The total and the facets are those of `indexed_ts` or later, without expired rows. |
//! | t3 | If no copy of a part answers, the query fails. |
//! | t4 | Counts, scores and variants come from the searched keys alone, which the caller must be allowed to read. |
//! | t5 | No file has a word or a value of an encrypted table in the clear. |
//!
//! | File | What it holds |
//! |---|---|
//! | `settings.rs`, `model.rs` | the fields of an index; how they are found in rows and in tantivy |
//! | `words.rs`, `analyzer.rs`, `synonyms.rs` | text as words; their stems; their synonyms |
//! | `index/` | one part: its files, its sink, and both phases of a search |
//! | `query/` | a request: its words, its filter, and its plan |
//! | `service.rs`, `search.rs`, `page.rs` | the calls of a worker; one search over all parts; its page token |
//! | `limits.rs` | every bound with its reason |

mod analyzer;
mod index;
mod limits;
mod model;
mod page;
mod query;
mod search;
mod service;
mod settings;
mod synonyms;
#[cfg(test)]
mod tests;
mod words;

pub use service::SearchService;
pub use settings::{Choice, Settings, set};

use ebla_client::{Error, Reason};

type Result<T> = std::result::Result<T, Error>;

fn bad_request(hint: impl Into<String>) -> Error {
    Error::new(Reason::BadRequest, hint)
}

fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

fn encode(value: &impl borsh::BorshSerialize) -> Vec<u8> {
    borsh::to_vec(value).expect("a vector takes everything, and no message has a float")
}
