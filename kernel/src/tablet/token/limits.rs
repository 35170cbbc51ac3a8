//! Sizes of the layers of tokens, each with its reason.

/// Most tokens of a layer: it is packed or copied within a millisecond.
pub(super) const LAYER_TOKENS_MAX: usize = if cfg!(test) { 8 } else { 4 * 1024 };

/// Fewest tokens that are worth the fixed size of a layer.
const LAYER_TOKENS_MIN: usize = if cfg!(test) { 2 } else { 64 };

/// Packed tokens that take as much memory as one in a map.
const PACKED_PER_LOOSE: usize = 16;

/// How many tokens gather in a map before they are packed, beside so many `packed` ones.
#[must_use]
pub fn loose_tokens_max(packed: usize) -> usize {
    (packed / PACKED_PER_LOOSE).clamp(LAYER_TOKENS_MIN, LAYER_TOKENS_MAX)
}
