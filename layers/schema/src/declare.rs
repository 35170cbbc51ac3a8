//! Parses declarations such as `id bigint not null, tags text[], address struct(city text)`.

use crate::column::{Column, Fields, Type, is_in_word};
use crate::enums::Enum;
use crate::limits::{DEPTH_MAX, DIGITS_MAX, FIELDS_MAX};
use crate::modifier::interval_fields;
use crate::upgrade::DECIMAL_DEFAULT;
use std::str::FromStr;

impl FromStr for Fields {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse(text, |parser| parser.fields(0))
    }
}

impl FromStr for Type {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse(text, |parser| Ok(parser.kind(0)?.0))
    }
}

fn parse<T>(text: &str, whole: impl FnOnce(&mut Parser<'_>) -> Result<T, String>) -> Result<T, String> {
    let mut parser = Parser { rest: text, fields: 0 };
    let parsed = whole(&mut parser).and_then(|parsed| match parser.rest.trim() {
        "" => Ok(parsed),
        _ => Err("expected `not null`, a comma or the end".to_owned()),
    });
    parsed.map_err(|why| {
        format!("at character {}: {why}", text.chars().count() - parser.rest.chars().count() + 1)
    })
}

struct Parser<'a> {
    rest: &'a str,
    fields: usize,
}

impl<'a> Parser<'a> {
    fn fields(&mut self, depth: usize) -> Result<Fields, String> {
        let mut fields = Fields::default();
        loop {
            let name = self.name()?;
            self.fields += 1;
            if self.fields > FIELDS_MAX {
                return Err(format!("a schema has at most {FIELDS_MAX} fields: declare a part as json"));
            }
            if fields.place(&name).is_some() {
                return Err(format!("{name:?} is declared twice: remove one"));
            }
            let (kind, modifier) = self.kind(depth)?;
            let not_null = !self.words("null") && self.words("not null");
            fields.push(Column { not_null, modifier, ..Column::new(name, kind) });
            if !self.sign(",") {
                return Ok(fields);
            }
        }
    }

    /// The text within these quotes, if they follow. A doubled quote stands for one.
    fn quoted(&mut self, quote: &str) -> Result<Option<String>, String> {
        let mut parts = Vec::new();
        self.rest = self.rest.trim_start();
        while let Some(quoted) = self.rest.strip_prefix(quote) {
            let (part, rest) = quoted.split_once(quote).ok_or("a quote is not closed")?;
            parts.push(part);
            self.rest = rest;
        }
        Ok((!parts.is_empty()).then(|| parts.join(quote)))
    }

    /// `mood('sad', 'happy')`.
    fn enumeration(&mut self) -> Result<Enum, String> {
        let (name, mut labels) = (self.name().map_err(|_| "expected the name of the enum")?, Vec::new());
        self.expect("(")?;
        while !self.sign(")") {
            if !labels.is_empty() {
                self.expect(",")?;
            }
            labels.push(self.quoted("'")?.ok_or("expected a label in single quotes")?);
        }
        Enum::new(name, labels)
    }

    fn name(&mut self) -> Result<String, String> {
        let name = self.quoted("\"")?.unwrap_or_else(|| self.word().to_owned());
        if name.is_empty() { Err("expected the name of a column".to_owned()) } else { Ok(name) }
    }

    fn kind(&mut self, mut depth: usize) -> Result<(Type, Option<i32>), String> {
        let too_deep = || format!("types have at most {DEPTH_MAX} levels: declare the inner ones as json");
        let (mut kind, modifier) = match self.word().to_lowercase().as_str() {
            "struct" if depth >= DEPTH_MAX => return Err(too_deep()),
            "struct" => {
                let close = if self.sign("<") { ">" } else { self.expect("(").map(|()| ")")? };
                let fields = self.fields(depth + 1)?;
                self.expect(close)?;
                (Type::Struct(Box::new(fields)), None)
            }
            "enum" => (Type::Enum(self.enumeration()?), None),
            word => self.scalar(word)?,
        };
        while self.sign("[]") {
            (kind, depth) = (Type::Array(Box::new(kind)), depth + 1);
            if depth > DEPTH_MAX {
                return Err(too_deep());
            }
        }
        Ok((kind, modifier))
    }

    fn scalar(&mut self, word: &str) -> Result<(Type, Option<i32>), String> {
        let mut kind = match word {
            "text" | "string" => return self.numbers().map(|_| (Type::Text, None)),
            "char" | "character" if self.words("varying") => Type::Varchar,
            "varchar" => Type::Varchar,
            "char" | "character" | "bpchar" => Type::Char,
            "uuid" => Type::Uuid,
            "inet" => Type::Inet,
            "boolean" | "bool" => Type::Boolean,
            "smallint" | "int2" => Type::Smallint,
            "integer" | "int" | "int4" => Type::Integer,
            "bigint" | "int8" => Type::Bigint,
            "real" | "float4" => Type::Real,
            "double" | "float" | "float8" => {
                self.words("precision");
                Type::Double
            }
            "decimal" => return Ok((self.decimal()?, None)),
            "numeric" => Type::Numeric,
            "date" => Type::Date,
            "time" => Type::Time,
            "timestamp" => Type::Timestamp,
            "timestamptz" => Type::Timestamptz,
            "interval" if let Some(first) = interval_fields().find(|field| self.words(field)) => {
                let last = if self.words("to") { &self.word().to_lowercase() } else { first };
                return Ok((
                    Type::Interval,
                    Some(Type::interval_modifier(first, last, self.numbers()?.pop())?),
                ));
            }
            "interval" => Type::Interval,
            "bytea" => Type::Bytea,
            "json" => Type::Json,
            "jsonb" => Type::Jsonb,
            "name" => Type::Name,
            "" if self.sign("\"char\"") => Type::Byte,
            "oid" => Type::Oid,
            "regclass" => Type::Regclass,
            "regtype" => Type::Regtype,
            "regproc" => Type::Regproc,
            "regnamespace" => Type::Regnamespace,
            other => {
                return Err(format!(
                    "there is no type {other:?}: give text, boolean, integer, bigint, double, decimal(P,S), date, time, \
                     timestamp, timestamptz, bytea, json, TYPE[], struct(COLUMNS) or another of docs/schemas.md"
                ));
            }
        };
        let mut arguments = self.numbers()?;
        match kind {
            Type::Char if arguments.is_empty() && word != "bpchar" => arguments.push(1),
            Type::Timestamp if self.words("with time zone") => kind = Type::Timestamptz,
            Type::Time | Type::Timestamp => _ = self.words("without time zone"),
            _ => {}
        }
        kind.with_arguments(&arguments).ok_or_else(|| format!("type {kind} has no modifier: remove it"))?
    }

    fn decimal(&mut self) -> Result<Type, String> {
        match Type::Numeric.with_arguments(&self.numbers()?) {
            Some(Ok((Type::Numeric, None))) => Ok(DECIMAL_DEFAULT),
            Some(Ok((decimal, None))) => Ok(decimal),
            _ => Err(format!("a decimal has 1 to {DIGITS_MAX} digits, which include those after the point")),
        }
    }

    /// `(A)` or `(A,B)`, if it is there.
    fn numbers(&mut self) -> Result<Vec<i64>, String> {
        let mut numbers = Vec::new();
        while self.sign(if numbers.is_empty() { "(" } else { "," }) {
            let sign = if self.sign("-") { -1 } else { 1 };
            numbers.push(sign * self.word().parse::<i64>().map_err(|_| "expected a number")?);
        }
        if numbers.is_empty() { Ok(numbers) } else { self.expect(")").map(|()| numbers) }
    }

    fn word(&mut self) -> &'a str {
        let rest = self.rest.trim_start();
        self.rest = rest.trim_start_matches(is_in_word);
        &rest[..rest.len() - self.rest.len()]
    }

    /// Takes all of these words, or none.
    fn words(&mut self, words: &str) -> bool {
        let before = self.rest;
        let are_there = words.split(' ').all(|word| self.word().eq_ignore_ascii_case(word));
        if !are_there {
            self.rest = before;
        }
        are_there
    }

    fn sign(&mut self, sign: &str) -> bool {
        self.rest.trim_start().strip_prefix(sign).map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, sign: &str) -> Result<(), String> {
        if self.sign(sign) { Ok(()) } else { Err(format!("expected `{sign}`")) }
    }
}
