//! Chooses among the overloads of a function or an operator, by the chapter "Type Conversion" of PostgreSQL's manual.

use crate::containers::{dimension_count, with_dimensions};
use crate::objects::vectors;
use crate::signature::is_operator;
use crate::types::{base, category, sql_name};
use crate::{Body, Coercion, Error, Function, Pattern, Result, coercion, common_type, overloads};
use ebla_schema::Type;

/// Where the value of a parameter comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Argument {
    /// The argument of the call that has this index.
    Given(usize),
    /// A default, as text.
    Default(&'static str),
}

/// An overload, and the types that it has in one call.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Resolved {
    /// The overload.
    pub function: &'static Function,
    /// Its arguments in the order of the parameters, and the types to which they must be cast.
    pub arguments: Vec<(Argument, Type)>,
    /// The type of its result.
    pub result: Type,
}

/// An overload that has a parameter for each argument.
struct Candidate {
    function: &'static Function,
    /// In the order of the parameters.
    arguments: Vec<(Argument, &'static Pattern)>,
    /// In the order of the call.
    patterns: Vec<&'static Pattern>,
}

/// The types that `anyelement` and `anycompatible` stand for in a call.
struct Polymorphs {
    element: Option<Type>,
    compatible: Type,
}

/// The overload for arguments of these types. `names` belong to the last arguments, in named notation.
///
/// # Errors
/// 42883 if none fits, 42725 if several do, and 42804 if a polymorphic type stays open.
pub fn resolve(name: &str, types: &[Type], names: &[String]) -> Result<Resolved> {
    if types.iter().any(|kind| vectors::element(kind).is_some()) {
        return vectors::resolve(name, types, names);
    }
    let bases: Vec<_> = types.iter().map(base).collect();
    let (all, candidate) = (overloads(name), |function| Candidate::of(function, types.len(), names));
    let assumed = match &bases[..] {
        [Type::Unknown, known] | [known, Type::Unknown] if is_operator(name) => &vec![known.clone(); 2],
        _ => &bases,
    };
    // An operator has dozens of overloads. Its positional arguments rule out most of them, without an allocation.
    let positional = &assumed[..types.len().saturating_sub(names.len())];
    let begins_exactly = |function: &&Function| {
        function
            .signature
            .parameters
            .iter()
            .zip(positional)
            .all(|(parameter, kind)| parameter.pattern.is(kind))
    };
    let mut likely = all.iter().filter(begins_exactly).filter_map(candidate);
    if let Some(exact) = likely.find(|candidate| candidate.count(assumed, Pattern::is) == types.len()) {
        return exact.resolved(types);
    }
    let may_convert = |function: &&Function| {
        function.signature.parameters.iter().zip(&bases[..positional.len()]).all(|(parameter, kind)| {
            let Pattern::Exact(wanted) = &parameter.pattern else { return true };
            *kind == Type::Unknown || coercion(kind, wanted) == Some(Coercion::Implicit)
        })
    };
    let possible = all.iter().filter(may_convert).filter_map(candidate);
    let mut candidates: Vec<_> = possible.filter(|it| it.accepts(&bases)).collect();
    narrow(&mut candidates, &bases);
    match &candidates[..] {
        [only] => only.resolved(types),
        [] => Err(Error::new(
            "42883",
            format!("{} does not exist: check the name, or add casts", shown(name, types)),
        )),
        _ => Err(Error::new("42725", format!("{} is not unique: add casts", shown(name, types)))),
    }
}

fn shown(name: &str, types: &[Type]) -> String {
    let types: Vec<_> = types.iter().map(sql_name).collect();
    match &types[..] {
        [left, right] if is_operator(name) => format!("operator {left} {name} {right}"),
        [only] if is_operator(name) => format!("operator {name} {only}"),
        _ => format!("function {name}({})", types.join(", ")),
    }
}

/// Keeps the best matches. It never removes all candidates.
fn narrow(candidates: &mut Vec<Candidate>, types: &[Type]) {
    keep_best(candidates, |candidate| candidate.count(types, Pattern::is));
    keep_best(candidates, |candidate| {
        candidate.count(types, |pattern, kind| {
            pattern.is(kind) || (pattern.is_preferred() && pattern.category() == category(kind))
        })
    });
    // An unknown argument takes the category of strings, or the only one on offer.
    let choose = |index: usize| {
        let offered = || candidates.iter().map(|candidate| candidate.patterns[index]);
        let first = offered().next()?.category();
        let chosen = if offered().any(|pattern| pattern.category() == 'S') {
            'S'
        } else {
            offered().all(|pattern| pattern.category() == first).then_some(first)?
        };
        Some((
            index,
            (chosen, offered().any(|pattern| pattern.category() == chosen && pattern.is_preferred())),
        ))
    };
    let unknown = (0..types.len()).filter(|index| types[*index] == Type::Unknown);
    if let Some(choices) = unknown.map(choose).collect::<Option<Vec<_>>>() {
        keep_best(candidates, |Candidate { patterns, .. }| {
            choices.iter().all(|&(index, choice)| {
                (patterns[index].category(), patterns[index].is_preferred()) == choice
            })
        });
    }
    // Last, unknown arguments are assumed to have the one type of the others.
    let mut known = types.iter().filter(|kind| **kind != Type::Unknown);
    if let Some(first) = known.next().filter(|first| known.all(|kind| kind == *first)) {
        let assumed = vec![first.clone(); types.len()];
        keep_best(candidates, |candidate| candidate.accepts(&assumed));
    }
}

fn keep_best<S: Ord>(candidates: &mut Vec<Candidate>, score: impl Fn(&Candidate) -> S) {
    if candidates.len() > 1 {
        let best = candidates.iter().map(&score).max();
        candidates.retain(|candidate| Some(score(candidate)) == best);
    }
}

impl Candidate {
    fn of(function: &'static Function, count: usize, names: &[String]) -> Option<Self> {
        let (parameters, positional) = (&function.signature.parameters, count.checked_sub(names.len())?);
        let repeated = parameters.last().filter(|_| function.signature.is_variadic).into_iter().cycle();
        let (mut arguments, mut patterns) = (Vec::new(), vec![None; count]);
        for (index, parameter) in
            parameters.iter().chain(repeated).take(count.max(parameters.len())).enumerate()
        {
            let named =
                || Some(positional + names.iter().position(|name| Some(name) == parameter.name.as_ref())?);
            let argument = match if index < positional { Some(index) } else { named() } {
                Some(given) => {
                    patterns[given] = Some(&parameter.pattern);
                    Argument::Given(given)
                }
                None => Argument::Default(parameter.default.as_deref()?),
            };
            arguments.push((argument, &parameter.pattern));
        }
        Some(Self { function, arguments, patterns: patterns.into_iter().collect::<Option<_>>()? })
    }

    fn count(&self, types: &[Type], matches: impl Fn(&Pattern, &Type) -> bool) -> usize {
        self.patterns.iter().zip(types).filter(|(pattern, kind)| matches(pattern, kind)).count()
    }

    fn accepts(&self, types: &[Type]) -> bool {
        self.bind(types).is_some()
    }

    /// None unless all arguments convert implicitly.
    fn bind(&self, types: &[Type]) -> Option<Polymorphs> {
        let (mut elements, mut compatibles) = (Vec::new(), Vec::new());
        for (pattern, kind) in self.patterns.iter().zip(types) {
            match (pattern, kind) {
                (Pattern::Array, Type::Array(_)) => elements.push(kind.element().clone()),
                (Pattern::CompatibleArray, Type::Array(_)) => compatibles.push(kind.element().clone()),
                (Pattern::NonArray, Type::Array(_)) => return None,
                (Pattern::Element | Pattern::NonArray | Pattern::Enum, _)
                | (Pattern::Array, Type::Unknown) => elements.push(kind.clone()),
                (Pattern::Compatible, _) | (Pattern::CompatibleArray, Type::Unknown) => {
                    compatibles.push(kind.clone())
                }
                (Pattern::Any, _)
                | (_, Type::Unknown)
                | (Pattern::Record, Type::Record(_) | Type::Struct(_)) => {}
                (Pattern::Exact(wanted), _) if coercion(kind, wanted) == Some(Coercion::Implicit) => {}
                (Pattern::Exact(_) | Pattern::Missing(_) | Pattern::Record, _) => return None,
                (Pattern::Array | Pattern::CompatibleArray, _) => return None,
            }
        }
        let mut known = elements.iter().filter(|kind| **kind != Type::Unknown).map(base);
        let element = match known.next() {
            Some(first) if !matches!(first, Type::Record(_)) && known.any(|kind| kind != first) => {
                return None;
            }
            Some(_) => Some(common_type(&elements, "argument").ok()?),
            None => None,
        };
        if self.patterns.contains(&&Pattern::Enum) && !matches!(element, Some(Type::Enum(_))) {
            return None;
        }
        Some(Polymorphs { element, compatible: common_type(&compatibles, "argument").ok()? })
    }

    fn resolved(&self, types: &[Type]) -> Result<Resolved> {
        let signature = &self.function.signature;
        if matches!(self.function.body, Body::Refused) {
            return Err(Error::unsupported(shown(&signature.name, types)));
        }
        let Polymorphs { element, compatible } = self.bind(types).ok_or_else(Error::mistyped)?;
        let open = || Error::new("42804", "a polymorphic argument has no type: add a cast");
        // An array keeps its dimensions. An unknown argument and the result get the most that occur.
        let most = types.iter().map(dimension_count).fold(1, usize::max);
        let array = |element: &Type, given: &Type| match (element, dimension_count(given)) {
            (Type::Array(_), _) => Err(Error::new("42704", "an array cannot be an element: use ARRAY[...]")),
            (_, 0) => Ok(with_dimensions(element.clone(), most)),
            (_, count) => Ok(with_dimensions(element.clone(), count)),
        };
        let actual = |pattern: &Pattern, given: &Type| match pattern {
            Pattern::Exact(kind) => Ok(kind.clone()),
            Pattern::Any if *given == Type::Unknown => Ok(Type::Text),
            Pattern::Record if *given == Type::Unknown => Ok(Type::Record(Box::default())),
            Pattern::Any | Pattern::Record => Ok(given.clone()),
            Pattern::Element | Pattern::NonArray | Pattern::Enum => element.clone().ok_or_else(open),
            Pattern::Array => array(element.as_ref().ok_or_else(open)?, given),
            Pattern::Compatible => Ok(compatible.clone()),
            Pattern::CompatibleArray => array(&compatible, given),
            Pattern::Missing(_) => Err(Error::unsupported(&signature.text)),
        };
        let arguments = self.arguments.iter().map(|&(argument, pattern)| match argument {
            Argument::Given(index) => Ok((argument, actual(pattern, &types[index])?)),
            Argument::Default(_) => Ok((argument, actual(pattern, &Type::Unknown)?)),
        });
        let arguments = arguments.collect::<Result<_>>()?;
        Ok(Resolved {
            function: self.function,
            arguments,
            result: actual(&signature.result, &Type::Unknown)?,
        })
    }
}
