//! Finds the items of an expression, depth first. So an error keeps those before it, and `exists` can end early.

use super::tree::{DEEPEST, Expression, Start, Step};
use crate::json::tree::{Jsonb, Member, find};
use crate::numbers::Numeric;
use crate::{Context, Error, Result};
use ebla_schema::{Datum, Type};

/// Unlike a `Cow`, it is covariant.
#[derive(Clone)]
pub(super) enum Item<'a> {
    Part(&'a Jsonb<'a>),
    /// A scalar.
    Computed(Jsonb<'a>),
}

impl<'a> std::ops::Deref for Item<'a> {
    type Target = Jsonb<'a>;

    fn deref(&self) -> &Jsonb<'a> {
        match self {
            Self::Part(value) => value,
            Self::Computed(value) => value,
        }
    }
}

pub(super) struct Found<'a> {
    pub(super) items: Vec<Item<'a>>,
    /// Whether the first one ends the search.
    needs_one: bool,
    bytes: usize,
}

impl<'a> Found<'a> {
    pub(super) fn new(needs_one: bool) -> Self {
        Self { items: Vec::new(), needs_one, bytes: 0 }
    }

    fn is_done(&self) -> bool {
        self.needs_one && !self.items.is_empty()
    }

    fn push(&mut self, item: Item<'a>, context: &Context) -> Result<()> {
        self.bytes += size_of::<Item<'_>>()
            + if let Item::Computed(Jsonb::Number(digits)) = &item { digits.len() } else { 0 };
        self.items.push(item);
        context.check_size(self.bytes)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    root: &'a Jsonb<'a>,
    /// `@`.
    current: &'a Jsonb<'a>,
    variables: &'a [Member<'a>],
    /// That of the innermost array with subscripts.
    length: i64,
    pub(super) is_lax: bool,
    /// Whether a step gives nothing for an item that it does not fit. Otherwise that is an error.
    ignores_structure: bool,
    /// Whether errors in the data are suppressed.
    pub(super) is_silent: bool,
    pub(super) context: &'a Context,
}

fn number(value: impl ToString) -> Item<'static> {
    Item::Computed(Jsonb::Number(value.to_string().into()))
}

fn no_number(state: &'static str) -> Error {
    Error::new(state, "an operand in a jsonpath is not a single numeric value: filter by type()")
}

fn only_number(items: &[Item<'_>], state: &'static str) -> Result<Numeric> {
    match items {
        [only] if let Jsonb::Number(digits) = &**only => Numeric::parse(digits),
        _ => Err(no_number(state)),
    }
}

fn children<'a>(item: &Item<'a>) -> impl DoubleEndedIterator<Item = Item<'a>> + use<'a> {
    let (elements, members) = match *item {
        Item::Part(Jsonb::Array(elements)) => (&elements[..], &[][..]),
        Item::Part(Jsonb::Object(members)) => (&[][..], &members[..]),
        _ => Default::default(),
    };
    elements.iter().chain(members.iter().map(|(_, value)| value)).map(Item::Part)
}

impl<'a> Scope<'a> {
    pub(super) fn new(
        root: &'a Jsonb<'a>,
        variables: &'a [Member<'a>],
        is_lax: bool,
        context: &'a Context,
    ) -> Self {
        Self {
            root,
            current: root,
            variables,
            length: 0,
            is_lax,
            ignores_structure: is_lax,
            is_silent: false,
            context,
        }
    }

    /// All items. If it `unwraps`, lax mode replaces arrays by their elements.
    pub(super) fn all(&self, expression: &'a Expression, unwraps: bool) -> Result<Vec<Item<'a>>> {
        let (mut found, mut flat) = (Found::new(false), Found::new(false));
        self.evaluate(expression, &mut found)?;
        if !(unwraps && self.is_lax) {
            return Ok(found.items);
        }
        self.each(&[Step::Elements], found.items, &mut flat).map(|()| flat.items)
    }

    pub(super) fn evaluate(
        &self,
        Expression { start, steps }: &'a Expression,
        found: &mut Found<'a>,
    ) -> Result<()> {
        let item = match &**start {
            Start::Root => Item::Part(self.root),
            Start::Current => Item::Part(self.current),
            Start::Last => number(self.length - 1),
            Start::Variable(name) => Item::Part(self.variable(name)?),
            Start::Literal(value) => Item::Part(value),
            Start::Predicate(predicate) => Item::Computed(
                Self { is_silent: true, ..*self }.holds(predicate)?.map_or(Jsonb::Null, Jsonb::Boolean),
            ),
            Start::Sign { is_minus, operand } => return self.sign((*is_minus, operand), steps, found),
            Start::Arithmetic(left, operation, right) => {
                let (left, right) = (self.all(left, true)?, self.all(right, true)?);
                number(operation(&only_number(&left, "22038")?, &only_number(&right, "22038")?)?)
            }
        };
        self.follow(steps, item, found)
    }

    fn variable(&self, name: &str) -> Result<&'a Jsonb<'a>> {
        let missing =
            |_| Error::new("42704", format!("could not find jsonpath variable {name:?}: add it to vars"));
        find(self.variables, name).map(|index| &self.variables[index].1).map_err(missing)
    }

    fn sign(
        &self,
        (is_minus, operand): (bool, &'a Expression),
        steps: &'a [Step],
        found: &mut Found<'a>,
    ) -> Result<()> {
        self.all(operand, true)?.into_iter().try_for_each(|item| match &*item {
            Jsonb::Number(digits) if is_minus => {
                self.follow(steps, number(Numeric::parse(digits)?.negate()), found)
            }
            Jsonb::Number(_) => self.follow(steps, item, found),
            // PostgreSQL skips it if only existence matters.
            _ if found.is_done() || found.needs_one && steps.is_empty() => Ok(()),
            _ => Err(no_number("2203B")),
        })
    }

    fn each(
        &self,
        steps: &'a [Step],
        items: impl IntoIterator<Item = Item<'a>>,
        found: &mut Found<'a>,
    ) -> Result<()> {
        items.into_iter().try_for_each(|item| self.follow(steps, item, found))
    }

    fn follow(&self, steps: &'a [Step], item: Item<'a>, found: &mut Found<'a>) -> Result<()> {
        match steps {
            _ if found.is_done() => Ok(()),
            [] => found.push(item, self.context),
            [
                step @ (Step::Member(_) | Step::Members | Step::Filter(_) | Step::Double | Step::Numeric(_)),
                rest @ ..,
            ] if self.is_lax && matches!(*item, Jsonb::Array(_)) => {
                children(&item).try_for_each(|element| self.apply(step, rest, element, found))
            }
            [step, rest @ ..] => self.apply(step, rest, item, found),
        }
    }

    fn misfit(&self, state: &'static str, wanted: &str) -> Result<()> {
        if self.ignores_structure {
            return Ok(());
        }
        Err(Error::new(state, format!("a strict jsonpath expects {wanted}: add a filter, or use lax mode")))
    }

    fn apply(&self, step: &'a Step, rest: &'a [Step], item: Item<'a>, found: &mut Found<'a>) -> Result<()> {
        self.context.interrupt.check()?;
        let next = match (step, &item) {
            _ if found.is_done() => return Ok(()),
            (Step::Member(name), Item::Part(Jsonb::Object(members)))
                if let Ok(index) = find(members, name) =>
            {
                Item::Part(&members[index].1)
            }
            (Step::Member(_), _) => return self.misfit("2203A", "an object that has its key"),
            (Step::Members, Item::Part(Jsonb::Object(_))) | (Step::Elements, Item::Part(Jsonb::Array(_))) => {
                return self.each(rest, children(&item), found);
            }
            (Step::Members, _) => return self.misfit("2203C", "an object"),
            (Step::Size, Item::Part(Jsonb::Array(elements))) => number(elements.len()),
            (Step::Size, _) if self.is_lax => number(1),
            (Step::Elements, _) if self.is_lax => item,
            (Step::Subscripts(ranges), _) if self.is_lax || matches!(*item, Jsonb::Array(_)) => {
                return ranges.iter().try_for_each(|range| self.subscript(range, rest, &item, found));
            }
            (Step::Size | Step::Elements | Step::Subscripts(_), _) => {
                return self.misfit("22039", "an array");
            }
            (Step::Descendants(first, last), _) => return self.descend((*first, *last), rest, item, found),
            (Step::Filter(predicate), _)
                if Scope { current: &item, is_silent: true, ..*self }.holds(predicate)? == Some(true) =>
            {
                item
            }
            (Step::Filter(_), _) => return Ok(()),
            (Step::Type, _) => Item::Computed(Jsonb::String(item.kind().name().into())),
            (Step::Double, _) => self.double(item).ok_or_else(|| no_number("22036"))?,
            (Step::Numeric(method), _) => number(method(&only_number(&[item], "22036")?)?),
        };
        self.follow(rest, next, found)
    }

    /// A number is only checked, and keeps all of its digits.
    fn double(&self, item: Item<'a>) -> Option<Item<'a>> {
        let (Jsonb::Number(text) | Jsonb::String(text)) = &*item else { return None };
        let Ok(Datum::Double(value)) = crate::input(text, &Type::Double, self.context) else { return None };
        value
            .is_finite()
            .then(|| if let Jsonb::Number(_) = *item { item } else { number(Numeric::from_f64(value)) })
    }

    /// Any other item counts as an array of itself.
    fn subscript(
        &self,
        (first, last): &'a (Expression, Option<Expression>),
        rest: &'a [Step],
        item: &Item<'a>,
        found: &mut Found<'a>,
    ) -> Result<()> {
        if found.is_done() {
            return Ok(());
        }
        let elements = if let Item::Part(Jsonb::Array(elements)) = *item { Some(elements) } else { None };
        let scope = Self { length: elements.map_or(1, Vec::len) as i64, ..*self };
        let index = |subscript| {
            let index = only_number(&scope.all(subscript, false)?, "22033")?.truncate(0).to_i64();
            let too_large = || Error::new("22033", "a jsonpath subscript is out of integer range: lower it");
            index.filter(|index| i32::try_from(*index).is_ok()).ok_or_else(too_large)
        };
        let first = index(first)?;
        let last = last.as_ref().map_or(Ok(first), index)?;
        if first < 0 || first > last || last >= scope.length {
            self.misfit("22033", "subscripts within their array")?;
        }
        let element = |index| elements.map_or_else(|| item.clone(), |all| Item::Part(&all[index as usize]));
        scope.each(rest, (first.max(0)..scope.length.min(last + 1)).map(element), found)
    }

    /// `{last}` stands for the scalars of all levels.
    fn descend(
        &self,
        (first, last): (u32, u32),
        rest: &'a [Step],
        item: Item<'a>,
        found: &mut Found<'a>,
    ) -> Result<()> {
        let (scope, mut open) = (Self { ignores_structure: true, ..*self }, vec![(item, 0)]);
        while let Some((item, level)) = open.pop().filter(|_| !found.is_done()) {
            if level < last {
                open.extend(children(&item).rev().map(|child| (child, level + 1)));
            }
            if level >= first || (first, last) == (DEEPEST, DEEPEST) && level > 0 && item.kind().is_scalar() {
                // PostgreSQL forgets a suppressed error at the container itself.
                let forgets = self.is_silent && level == 0 && !item.kind().is_scalar();
                let result = scope.follow(rest, item, found);
                if forgets { super::suppressed(result).map(drop) } else { result }?;
            }
        }
        Ok(())
    }
}
