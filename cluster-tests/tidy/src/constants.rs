//! The top-level constants of some sources, and the values of those that are integers or durations.

use crate::Source;

/// `const NAME: TYPE = EXPRESSION;`
pub struct Constant<'a> {
    /// Its file.
    pub path: &'a str,
    /// Without its module.
    pub name: &'a str,
    /// Its doc comment, as one line.
    pub doc: String,
    /// Whether its type is `Duration`.
    pub is_duration: bool,
    expression: &'a str,
}

/// Constants that may refer to each other.
pub struct Constants<'a> {
    sources: &'a [Source],
    all: Vec<Constant<'a>>,
}

impl<'a> Constants<'a> {
    /// Reads the declarations.
    #[must_use]
    pub fn new(sources: &'a [Source]) -> Self {
        let mut found = Vec::new();
        for Source { path, text } in sources {
            let (mut rest, mut doc) = (text.as_str(), Vec::new());
            while let Some((line, next)) = rest.split_once('\n') {
                if let Some(comment) = line.strip_prefix("/// ") {
                    doc.push(comment);
                } else {
                    found.extend(declaration(path, rest, &doc));
                    doc.clear();
                }
                rest = next;
            }
        }
        Self { sources, all: found }
    }

    /// The constant that `name` means in the file `from`. Its path, or that of its `use`, must fit the constant's
    /// file. Of several that fit, the nearest is taken.
    #[must_use]
    pub fn find(&self, name: &str, from: &str) -> Option<&Constant<'a>> {
        let (modules, name) =
            name.rsplit_once("::").unwrap_or_else(|| (self.imported(name, from).unwrap_or_default(), name));
        let modules = || modules.split("::").filter(|module| !["crate", "super"].contains(module));
        let is_inside =
            |path: &str| modules().all(|module| path.contains(module.trim_start_matches("ebla_")));
        let nearness = |path: &str| path.split('/').zip(from.split('/')).take_while(|(a, b)| a == b).count();
        self.all.iter().filter(|it| it.name == name && is_inside(it.path)).max_by_key(|it| nearness(it.path))
    }

    /// The path of the `use` that imports `name`, up to its first brace.
    fn imported(&self, name: &str, from: &str) -> Option<&'a str> {
        let text = &self.sources.iter().find(|source| source.path == from)?.text;
        let mut uses = text.split("\nuse ").skip(1).filter_map(|rest| rest.split(';').next());
        let found = uses.find(|it| it.split([' ', '\n', ',', ':', '{', '}']).any(|word| word == name))?;
        Some(found.split('{').next()?.rsplit_once("::")?.0)
    }

    /// Its value; a duration in milliseconds. None unless it has only numbers, other constants, `+ - * / <<`,
    /// parentheses, casts and `Duration::from_*`.
    #[must_use]
    pub fn value(&self, constant: &Constant<'_>) -> Option<u64> {
        let spaced = constant.expression.replace('(', " ( ").replace(')', " ) ");
        let mut words: Vec<&str> = spaced.split_whitespace().rev().collect();
        self.evaluate(&mut words, 0, constant.path).filter(|_| words.is_empty())
    }

    /// Takes an operand from the end of `words`, and the operations behind it that bind tighter than `level`.
    fn evaluate(&self, words: &mut Vec<&str>, level: u8, from: &str) -> Option<u64> {
        let mut value = self.operand(words, from)?;
        loop {
            type Apply = fn(u64, u64) -> Option<u64>;
            let (binds, apply): (u8, Apply) = match words.last().copied() {
                Some("as") => {
                    words.truncate(words.len().checked_sub(2)?);
                    continue;
                }
                Some("<<") => (1, |value, bits| value.checked_shl(bits.try_into().ok()?)),
                Some("+") => (2, u64::checked_add),
                Some("-") => (2, u64::checked_sub),
                Some("*") => (3, u64::checked_mul),
                Some("/") => (3, u64::checked_div),
                _ => return Some(value),
            };
            if binds <= level {
                return Some(value);
            }
            words.pop();
            value = apply(value, self.evaluate(words, binds, from)?)?;
        }
    }

    fn operand(&self, words: &mut Vec<&str>, from: &str) -> Option<u64> {
        match words.pop()? {
            "(" => self.evaluate(words, 0, from).filter(|_| words.pop() == Some(")")),
            "Duration::from_millis" => self.operand(words, from),
            "Duration::from_secs" => Some(self.operand(words, from)? * 1_000),
            "Duration::from_mins" => Some(self.operand(words, from)? * 60_000),
            "Duration::from_hours" => Some(self.operand(words, from)? * 3_600_000),
            word => word.replace('_', "").parse().ok().or_else(|| self.value(self.find(word, from)?)),
        }
    }
}

/// The constant that `text` begins with, if any.
fn declaration<'a>(path: &'a str, text: &'a str, doc: &[&str]) -> Option<Constant<'a>> {
    let starts = ["const ", "pub const ", "pub(crate) const ", "pub(super) const "];
    let (name, rest) = starts.iter().find_map(|start| text.strip_prefix(start))?.split_once(": ")?;
    let (kind, expression) = rest.split(';').next()?.split_once(" =")?;
    let is_duration = kind == "Duration";
    (!name.contains(' ')).then(|| Constant { path, name, doc: doc.join(" "), is_duration, expression })
}
