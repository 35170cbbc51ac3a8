//! Parses advanced, extended and basic regular expressions.

use super::options::{Flavor, Options};
use super::tree::{Anchor, Lookaround, Node, Preference, Quantifier, Tree};
use super::{Size, invalid, too_complex};
use crate::limits::REGEX_DEPTH_MAX;
use crate::strings::classes::is_space;
use crate::{Interrupt, Result};
use regex_syntax::hir::ClassUnicode;
use std::rc::Rc;

/// The largest number in `{m,n}`.
const BOUND_MAX: usize = 255;

pub(super) struct Parser<'a> {
    pub(super) rest: &'a str,
    pub(super) options: Options,
    /// A group is None until it is closed.
    pub(super) groups: Vec<Option<Rc<Node>>>,
    pub(super) size: Size,
    pub(super) interrupt: &'a Interrupt,
    depth: usize,
    is_in_lookaround: bool,
}

pub(super) fn parse(rest: &str, options: Options, mut size: Size, interrupt: &Interrupt) -> Result<Tree> {
    size.grow(1)?;
    let mut parser =
        Parser { rest, options, groups: Vec::new(), size, interrupt, depth: 0, is_in_lookaround: false };
    let root = match options.flavor {
        Flavor::Literal => {
            Node::Sequence(rest.chars().map(|c| parser.literal(c.into())).collect::<Result<_>>()?)
        }
        _ => parser.alternatives()?,
    };
    Ok(Tree { root, groups: parser.groups.into_iter().flatten().collect(), size: parser.size })
}

impl Parser<'_> {
    pub(super) fn eat(&mut self, token: &str) -> bool {
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    pub(super) fn take(&mut self) -> Result<char> {
        let c = self.rest.chars().next().ok_or_else(|| invalid("it ends too early"))?;
        self.rest = &self.rest[c.len_utf8()..];
        Ok(c)
    }

    pub(super) fn is_advanced(&self) -> bool {
        self.options.flavor == Flavor::Advanced
    }

    fn is_basic(&self) -> bool {
        self.options.flavor == Flavor::Basic
    }

    /// Only a basic expression has the backslash before its parentheses and braces.
    fn delimiter(&self, escaped: &'static str) -> &'static str {
        if self.is_basic() { escaped } else { &escaped[1..] }
    }

    fn skip_past(&mut self, end: char) {
        self.rest = self.rest.split_once(end).map_or("", |(_, rest)| rest);
    }

    fn skip_spaces(&mut self) {
        while self.options.is_expanded {
            self.rest = self.rest.trim_start_matches(is_space);
            if !self.eat("#") {
                break;
            }
            self.skip_past('\n');
        }
    }

    fn skip_comments(&mut self) {
        self.skip_spaces();
        while self.is_advanced() && self.eat("(?#") {
            self.skip_past(')');
            self.skip_spaces();
        }
    }

    fn alternatives(&mut self) -> Result<Node> {
        let mut branches = vec![self.branch()?];
        while self.eat("|") {
            branches.push(self.branch()?);
        }
        Ok(if branches.len() == 1 { branches.remove(0) } else { Node::Alternatives(branches) })
    }

    fn is_at_branch_end(&mut self) -> bool {
        self.skip_comments();
        self.rest.is_empty()
            || (!self.is_basic() && self.rest.starts_with('|'))
            || (self.depth > 0 && self.rest.starts_with(self.delimiter(r"\)")))
    }

    fn branch(&mut self) -> Result<Node> {
        let mut nodes = Vec::new();
        while !self.is_at_branch_end() {
            let atom = self.atom(&nodes)?;
            let is_constraint = matches!(atom, Node::Anchor(_) | Node::Lookaround(..));
            nodes.push(match if is_constraint { None } else { self.quantifier()? } {
                Some(quantifier) => Node::Repeat(Box::new(atom), quantifier),
                None => atom,
            });
        }
        // At the end of a branch, `{1,1}` gives no preference to a group that has none.
        if let Some(Node::Repeat(inner, Quantifier { min: 1, max: Some(1), preference })) = nodes.last_mut()
            && !matches!(**inner, Node::Reference(_))
            && !inner.traits().is_uniform()
        {
            *preference = inner.traits().preference.and(*preference);
        }
        Ok(Node::Sequence(nodes))
    }

    fn atom(&mut self, earlier: &[Node]) -> Result<Node> {
        let (is_basic, by_line) = (self.is_basic(), self.options.anchors_at_newline);
        if is_basic
            && matches!(earlier, [] | [Node::Anchor(Anchor::Start | Anchor::LineStart)])
            && self.eat("*")
        {
            return self.literal('*'.into());
        }
        if self.quantifier()?.is_some() {
            return Err(invalid("a quantifier has no operand"));
        }
        if self.eat(self.delimiter(r"\(")) {
            return self.group();
        }
        if self.options.flavor != Flavor::Extended && self.eat(self.delimiter(r"\)")) {
            return Err(invalid("a parenthesis closes no group"));
        }
        Ok(match self.take()? {
            '^' if !is_basic || earlier.is_empty() => {
                Node::Anchor(if by_line { Anchor::LineStart } else { Anchor::Start })
            }
            '$' if !is_basic || self.is_at_branch_end() => {
                Node::Anchor(if by_line { Anchor::LineEnd } else { Anchor::End })
            }
            '.' => self.complement(ClassUnicode::empty())?,
            '[' if self.eat("[:<:]]") => Node::Anchor(Anchor::WordStart),
            '[' if self.eat("[:>:]]") => Node::Anchor(Anchor::WordEnd),
            '[' => self.brackets()?,
            '\\' if self.is_advanced() => self.escaped_atom()?,
            '\\' => match self.take()? {
                '<' if is_basic => Node::Anchor(Anchor::WordStart),
                '>' if is_basic => Node::Anchor(Anchor::WordEnd),
                digit @ '1'..='9' if is_basic => self.reference(digit as usize - '1' as usize)?,
                c => self.literal(c.into())?,
            },
            c => self.literal(c.into())?,
        })
    }

    pub(super) fn reference(&self, index: usize) -> Result<Node> {
        match self.groups.get(index) {
            _ if self.is_in_lookaround => Err(invalid("a lookaround constraint has a back reference")),
            Some(Some(_)) => Ok(Node::Reference(index)),
            _ => Err(invalid("a back reference names no earlier group")),
        }
    }

    fn group(&mut self) -> Result<Node> {
        if self.is_advanced()
            && let Some(mark) = ["?=", "?!", "?<=", "?<!"].into_iter().find(|mark| self.eat(mark))
        {
            let outer = std::mem::replace(&mut self.is_in_lookaround, true);
            let inner = self.group_content()?;
            self.is_in_lookaround = outer;
            let lookaround = Lookaround { is_behind: mark.contains('<'), is_negated: mark.contains('!') };
            return Ok(Node::Lookaround(lookaround, Box::new(inner)));
        }
        if (self.is_advanced() && self.eat("?:")) || self.is_in_lookaround {
            return self.group_content();
        }
        let index = self.groups.len();
        self.groups.push(None);
        let inner = Rc::new(self.group_content()?);
        self.groups[index] = Some(Rc::clone(&inner));
        Ok(Node::Group(index, inner))
    }

    fn group_content(&mut self) -> Result<Node> {
        if self.depth == REGEX_DEPTH_MAX {
            return Err(too_complex());
        }
        self.depth += 1;
        let inner = self.alternatives()?;
        self.depth -= 1;
        if self.eat(self.delimiter(r"\)")) { Ok(inner) } else { Err(invalid("a group is not closed")) }
    }

    fn quantifier(&mut self) -> Result<Option<Quantifier>> {
        self.skip_comments();
        let greedy = |min, max| Quantifier { min, max, preference: Some(Preference::Longest) };
        let mut quantifier = if self.eat("*") {
            greedy(0, None)
        } else if !self.is_basic() && self.eat("+") {
            greedy(1, None)
        } else if !self.is_basic() && self.eat("?") {
            greedy(0, Some(1))
        } else if let Some(bound) = self.bound()? {
            bound
        } else {
            return Ok(None);
        };
        if self.is_advanced() && self.eat("?") {
            quantifier.preference = quantifier.preference.and(Some(Preference::Shortest));
        }
        Ok(Some(quantifier))
    }

    fn bound(&mut self) -> Result<Option<Quantifier>> {
        let start = self.rest;
        if !self.eat(self.delimiter(r"\{")) {
            return Ok(None);
        }
        let Some(min) = self.number().or(self.is_basic().then_some(0)) else {
            self.rest = start;
            return Ok(None);
        };
        let (max, preference) =
            if self.eat(",") { (self.number(), Some(Preference::Longest)) } else { (Some(min), None) };
        if !self.eat(self.delimiter(r"\}")) || !(min..=BOUND_MAX).contains(&max.unwrap_or(min)) {
            return Err(invalid("a repetition count is malformed or above 255"));
        }
        Ok(Some(Quantifier { min, max, preference }))
    }

    fn number(&mut self) -> Option<usize> {
        let digits = std::iter::from_fn(|| {
            self.skip_spaces();
            self.digits(10, 1..=1)
        });
        digits.map(|digit| digit as usize).reduce(|number, digit| (number * 10 + digit).min(BOUND_MAX + 1))
    }
}
