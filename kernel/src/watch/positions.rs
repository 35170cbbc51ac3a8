//! How far a watch over many tablets is in each of them.
//!
//! The pieces are in a treap in key order. Each node knows the join of the places in its subtree. So recording an event,
//! and making the short token that it carries, visit a logarithmic number of pieces.

use super::token::{Piece, Place, Token};
use crate::hlc::Hlc;
use crate::ids::TableId;
use crate::range::KeyRange;
use xxhash_rust::xxh3::xxh3_64;

/// The exact places of a watch. Its pieces cover one range without gaps.
#[derive(Debug)]
pub struct Positions {
    table: TableId,
    tree: Tree,
}

impl Positions {
    /// Starts at `token`, which must have no gaps.
    #[must_use]
    pub fn new(token: Token) -> Self {
        Self { table: token.table, tree: Tree::of(token.pieces) }
    }

    /// As [`Token::put`], for a piece within the watched range.
    pub fn put(&mut self, piece: Piece) {
        let is_apart = |low: &KeyRange, high: &KeyRange| low.ends_below(high) && !low.is_followed_by(high);
        let (below, rest) = std::mem::take(&mut self.tree).split(&|known| is_apart(known, &piece.range));
        let (touched, above) = rest.split(&|known| !is_apart(&piece.range, known));
        let mut token = Token { table: self.table, pieces: Vec::new() };
        touched.list_all(&mut token.pieces);
        token.put(piece);
        self.tree = below.join(Tree::of(token.pieces)).join(above);
    }

    /// As [`Token::resolved`].
    #[must_use]
    pub fn resolved(&self) -> Option<Hlc> {
        self.tree.0.as_ref()?.joined?.seen_upto()
    }

    /// The token of the watch. Of more than `max` pieces, only those of `exact` stay, and neighbours are joined by time.
    #[must_use]
    pub fn token(&self, exact: &KeyRange, max: usize) -> Token {
        let mut token = Token { table: self.table, pieces: Vec::new() };
        if self.tree.count() <= max {
            self.tree.list_all(&mut token.pieces);
            return token;
        }
        self.tree.list_around(exact, &mut token.pieces);
        token.joined(exact)
    }
}

#[derive(Debug, Default)]
struct Tree(Option<Box<Node>>);

#[derive(Debug)]
struct Node {
    piece: Piece,
    priority: u64,
    /// The pieces of the subtree.
    count: usize,
    /// The join of their places, if there is one.
    joined: Option<Place>,
    left: Tree,
    right: Tree,
}

impl Node {
    /// Restores `count` and `joined` after a child has changed.
    fn into_tree(mut self: Box<Self>) -> Tree {
        let mut children = self.left.0.iter().chain(&self.right.0);
        self.joined = children.try_fold(self.piece.place, |place, child| place.join(&child.joined?));
        self.count = self.left.count() + 1 + self.right.count();
        Tree(Some(self))
    }

    fn first(&self) -> &KeyRange {
        self.left.0.as_deref().map_or(&self.piece.range, Self::first)
    }

    fn last(&self) -> &KeyRange {
        self.right.0.as_deref().map_or(&self.piece.range, Self::last)
    }
}

impl Tree {
    /// The tree of pieces that are in key order.
    fn of(pieces: Vec<Piece>) -> Self {
        pieces.into_iter().fold(Self(None), |tree, piece| {
            let (priority, joined) = (xxh3_64(piece.range.start()), Some(piece.place));
            let node = Node { piece, priority, count: 1, joined, left: Self(None), right: Self(None) };
            tree.join(Self(Some(Box::new(node))))
        })
    }

    fn count(&self) -> usize {
        self.0.as_ref().map_or(0, |node| node.count)
    }

    /// Separates the first pieces, for which `is_low` holds, from the others.
    fn split(self, is_low: &impl Fn(&KeyRange) -> bool) -> (Self, Self) {
        let Some(mut node) = self.0 else { return (Self(None), Self(None)) };
        if is_low(&node.piece.range) {
            let (low, high) = std::mem::take(&mut node.right).split(is_low);
            node.right = low;
            (node.into_tree(), high)
        } else {
            let (low, high) = std::mem::take(&mut node.left).split(is_low);
            node.left = high;
            (low, node.into_tree())
        }
    }

    /// Appends the pieces of `above`.
    fn join(self, above: Self) -> Self {
        match (self.0, above.0) {
            (None, node) | (node, None) => Self(node),
            (Some(mut low), Some(high)) if low.priority >= high.priority => {
                low.right = std::mem::take(&mut low.right).join(Self(Some(high)));
                low.into_tree()
            }
            (low, Some(mut high)) => {
                high.left = Self(low).join(std::mem::take(&mut high.left));
                high.into_tree()
            }
        }
    }

    fn list_all(&self, pieces: &mut Vec<Piece>) {
        let Some(node) = &self.0 else { return };
        node.left.list_all(pieces);
        pieces.push(node.piece.clone());
        node.right.list_all(pieces);
    }

    /// Lists each subtree whose places have a join as one piece.
    fn list_joined(&self, pieces: &mut Vec<Piece>) {
        let Some(node) = &self.0 else { return };
        if let Some(place) = node.joined {
            pieces.push(Piece { range: node.first().hull(node.last()), place });
            return;
        }
        node.left.list_joined(pieces);
        pieces.push(node.piece.clone());
        node.right.list_joined(pieces);
    }

    /// The same only for the subtrees that lie outside of `exact`.
    fn list_around(&self, exact: &KeyRange, pieces: &mut Vec<Piece>) {
        let Some(node) = &self.0 else { return };
        if node.piece.range.ends_below(exact) {
            node.left.list_joined(pieces);
        } else {
            node.left.list_around(exact, pieces);
        }
        pieces.push(node.piece.clone());
        if exact.ends_below(&node.piece.range) {
            node.right.list_joined(pieces);
        } else {
            node.right.list_around(exact, pieces);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Epoch, Lineage, Pos, Seq};
    use bytes::Bytes;
    use proptest::prelude::*;

    fn key(at: u16) -> Bytes {
        Bytes::copy_from_slice(&at.to_be_bytes())
    }

    fn entry(seq: u64) -> Place {
        Place::Entry { lineage: Lineage(1), pos: Pos::new(Epoch(1), Seq(seq)), ts: Hlc(seq) }
    }

    fn ranges() -> impl Strategy<Value = KeyRange> {
        let range =
            |(from, width): (u16, u16)| KeyRange::new(key(from), (width > 0).then(|| key(from + width)));
        (0..40_u16, 0..6_u16).prop_map(move |bounds| range(bounds).unwrap())
    }

    fn places() -> impl Strategy<Value = Place> {
        prop_oneof![
            6 => (1..9_u64).prop_map(entry),
            3 => (1..9_u64).prop_map(|ts| Place::Time(Hlc(ts))),
            1 => (1..3_u64).prop_map(|ts| Place::Rows(Hlc(ts))),
        ]
    }

    proptest! {
        #[test]
        fn positions_agree_with_a_plain_token(
            steps in proptest::collection::vec((ranges(), places(), ranges()), 0..60),
            max in 0..12_usize,
        ) {
            let mut plain = Token::new(TableId(1), KeyRange::all(), Place::Time(Hlc(5)));
            let mut positions = Positions::new(plain.clone());
            for (range, place, exact) in steps {
                plain.put(Piece { range: range.clone(), place });
                positions.put(Piece { range, place });
                prop_assert_eq!(positions.resolved(), plain.resolved());
                let expected = if plain.pieces.len() <= max { plain.clone() } else { plain.joined(&exact) };
                prop_assert_eq!(positions.token(&exact, max), expected);
            }
        }
    }

    #[test]
    fn the_token_of_an_event_visits_few_of_many_pieces() {
        let tablets = KeyRange::cut_at(&(1..10_000).map(key).collect::<Vec<_>>()).unwrap();
        let mut positions = Positions::new(Token::new(TableId(1), KeyRange::all(), Place::Time(Hlc(1))));
        for (seq, range) in (2..).zip(&tablets) {
            positions.put(Piece { range: range.clone(), place: entry(seq) });
        }
        assert_eq!((positions.tree.count(), positions.resolved()), (10_000, Some(Hlc(2))));
        for range in tablets.iter().step_by(97) {
            let mut visited = Vec::new();
            positions.tree.list_around(range, &mut visited);
            assert!(visited.len() < 100, "{} pieces", visited.len());
            assert!(positions.token(range, 8).pieces().len() <= 3);
        }
    }
}
