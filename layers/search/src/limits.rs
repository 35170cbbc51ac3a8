//! Every bound of search, with its reason.

use std::time::Duration;

/// Bytes of a query, and of its filter.
pub(crate) const QUERY_BYTES_MAX: usize = 4 << 10;

/// Words of a query. Each searches every dictionary.
pub(crate) const WORDS_MAX: usize = 64;

/// In a script without spaces, so many characters count as a word. They have no typos, which cost most.
pub(crate) const UNSPACED_PER_WORD: usize = 8;

/// The synonyms of a phrase, and the words of each. A query searches all of them.
pub(crate) const SYNONYMS_MAX: usize = 32;
pub(crate) const SYNONYM_WORDS_MAX: usize = 16;

/// Levels of parentheses and `NOT` in a filter.
pub(crate) const LEVELS_MAX: usize = 16;

/// Hits in a page by default, and at most.
pub(crate) const PAGE_HITS: usize = 20;
pub(crate) const PAGE_HITS_MAX: usize = 1_000;

/// Bytes of rows after which a page ends early.
pub(crate) const PAGE_BYTES: usize = 16 << 20;

/// Rows of hits that are read at once.
pub(crate) const GETS_AT_ONCE: usize = 32;

/// The words that a typo stands for, and those of a prefix that are scored.
pub(crate) const VARIANTS_MAX: usize = 50;

/// The variants that each part proposes. Beyond that, the choice may depend on where parts are cut.
pub(crate) const PROPOSALS_MAX: usize = 1_000;

/// The searches for typos after which a segment gets a trie, and the nodes of 12 bytes that it may have.
pub(crate) const TRIE_AFTER_WALKS: u64 = if cfg!(test) { 3 } else { 32 };
pub(crate) const TRIE_NODES: usize = 2 << 20;

/// The least letters of a word for one edit, and for two.
pub(crate) const TYPOS_FROM: [usize; 2] = [5, 9];

/// Values of a facet by default, and those that a part counts exactly.
pub(crate) const FACET_VALUES: usize = 20;
pub(crate) const FACET_VALUES_MAX: usize = 65_536;

/// Facets or highlights of a query, and bounds of a facet.
pub(crate) const LIST_MAX: usize = 64;

/// Text fields of an index. A word is searched in each.
pub(crate) const TEXTS_MAX: usize = 64;

/// The bytes that count of a word, and of a filter's value. No constant of a filter is as long as that.
pub(crate) const WORD_BYTES: usize = 64;
pub(crate) const VALUE_BYTES: usize = 4 << 10;

/// Stems that an analyzer remembers. Stemming costs more than indexing.
pub(crate) const STEMS_KEPT: usize = 100_000;

/// How long a page token keeps its state of the index.
pub(crate) const PAGE_KEPT: Duration = Duration::from_secs(60);

/// The memory in which a part collects documents. Tantivy needs 15 MB.
pub(crate) const WRITER_BYTES: std::ops::RangeInclusive<usize> = 16 << 20..=128 << 20;

/// How often an idle part stores its checkpoint and drops expired rows.
pub(crate) const IDLE_COMMIT_EVERY: Duration = Duration::from_secs(10);

/// A phase of a search runs on the thread of its call up to so many rows times words: some milliseconds.
pub(crate) const INLINE_WORK_MAX: u64 = 1_000_000;

/// Phases that run on other threads at once.
pub(crate) const PHASES_AT_ONCE: usize = 16;

/// A copy that is silent for so long is replaced by another one. The time doubles with each try.
pub(crate) const COPY_PATIENCE: Duration = Duration::from_secs(1);

/// A copy that is so far behind another one is asked last.
pub(crate) const COPY_LAG_MS: u64 = 2_000;

/// The timeout of a request that names none, and the pause between its tries.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Bytes of an answer between workers.
pub(crate) const ANSWER_BYTES_MAX: usize = 128 << 20;

/// An encrypted file is sealed in blocks of this size. A word's postings usually lie in one.
pub(crate) const SEALED_BLOCK_BYTES: usize = 16 << 10;
