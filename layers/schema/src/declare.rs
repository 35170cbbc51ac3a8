//! Parses declarations such as `id bigint not null, tags text[], address struct(city text)`.

use crate::column::{Column, Fields, Type, is_in_word};
use crate::limits::{DEPTH_MAX, DIGITS_MAX, FIELDS_MAX};
use std::str::FromStr;

/// The scale of a decimal that is declared without digits.
const SCALE_DEFAULT: u8 = 10;

impl FromStr for Fields {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse(text, |parser| parser.fields(0))
    }
}

impl FromStr for Type {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse(text, |parser| parser.kind(0))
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
            fields.push(Column {
                modifier: None,
                name,
                kind: self.kind(depth)?,
                not_null: !self.words("null") && self.words("not null"),
            });
            if !self.sign(",") {
                return Ok(fields);
            }
        }
    }

    fn name(&mut self) -> Result<String, String> {
        let mut parts = Vec::new();
        while self.sign("\"") {
            let (part, rest) = self.rest.split_once('"').ok_or("a quote is not closed")?;
            parts.push(part);
            self.rest = rest;
        }
        let name = if parts.is_empty() { self.word().to_owned() } else { parts.join("\"") };
        if name.is_empty() { Err("expected the name of a column".to_owned()) } else { Ok(name) }
    }

    fn kind(&mut self, mut depth: usize) -> Result<Type, String> {
        let too_deep = || format!("types have at most {DEPTH_MAX} levels: declare the inner ones as json");
        let mut kind = match self.word().to_lowercase().as_str() {
            "text" | "string" | "varchar" | "char" | "character" | "uuid" => {
                self.words("varying");
                self.numbers()?;
                Type::Text
            }
            "boolean" | "bool" => Type::Boolean,
            "integer" | "int" | "int4" | "smallint" | "int2" => Type::Integer,
            "bigint" | "int8" => Type::Bigint,
            "double" | "float" | "float8" | "real" | "float4" => {
                self.words("precision");
                Type::Double
            }
            "decimal" | "numeric" => self.decimal()?,
            "date" => Type::Date,
            "time" => Type::Time,
            word @ ("timestamp" | "timestamptz") => {
                self.numbers()?;
                self.words("without time zone");
                if word == "timestamptz" || self.words("with time zone") {
                    Type::Timestamptz
                } else {
                    Type::Timestamp
                }
            }
            "bytea" => Type::Bytea,
            "json" | "jsonb" => Type::Json,
            "struct" if depth >= DEPTH_MAX => return Err(too_deep()),
            "struct" => {
                let close = if self.sign("<") { ">" } else { self.expect("(").map(|()| ")")? };
                let fields = self.fields(depth + 1)?;
                self.expect(close)?;
                Type::Struct(Box::new(fields))
            }
            other => {
                return Err(format!(
                    "there is no type {other:?}: give text, boolean, integer, bigint, double, decimal(P,S), date, time, \
                     timestamp, timestamptz, bytea, json, TYPE[] or struct(COLUMNS)"
                ));
            }
        };
        while self.sign("[]") {
            (kind, depth) = (Type::Array(Box::new(kind)), depth + 1);
            if depth > DEPTH_MAX {
                return Err(too_deep());
            }
        }
        Ok(kind)
    }

    fn decimal(&mut self) -> Result<Type, String> {
        let Some((digits, scale)) = self.numbers()? else {
            return Ok(Type::Decimal(DIGITS_MAX, SCALE_DEFAULT));
        };
        match (u8::try_from(digits), u8::try_from(scale)) {
            (Ok(digits @ 1..=DIGITS_MAX), Ok(scale)) if scale <= digits => Ok(Type::Decimal(digits, scale)),
            _ => Err(format!("a decimal has 1 to {DIGITS_MAX} digits, which include those after the point")),
        }
    }

    /// `(A)` or `(A,B)`, if it is there.
    fn numbers(&mut self) -> Result<Option<(u32, u32)>, String> {
        if !self.sign("(") {
            return Ok(None);
        }
        let number = |word: &str| word.parse().map_err(|_| "expected a number");
        let numbers = (number(self.word())?, if self.sign(",") { number(self.word())? } else { 0 });
        self.expect(")").map(|()| Some(numbers))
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
