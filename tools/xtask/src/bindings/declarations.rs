//! What the headers declare, read from the output of `bindgen`.

use std::collections::BTreeMap;

use super::tokens;
use super::tokens::Token::{self, Group, Word};

/// Types are texts in Rust's syntax.
pub enum Declaration {
    Constant {
        type_: String,
        value: String,
    },
    Alias(String),
    Enumeration {
        type_: String,
        values: Vec<(String, String)>,
    },
    Record(Record),
    Variable {
        is_mutable: bool,
        type_: String,
    },
    Function {
        parameters: Vec<(String, String)>,
        result: String,
    },
}

/// A struct or a union.
pub struct Record {
    pub is_union: bool,
    /// What attributes demand of the whole, and allow each field.
    pub alignment_min: usize,
    pub field_alignment_max: usize,
    pub fields: Vec<(String, String)>,
}

/// C has separate names for structs and for variables, so one name can have two declarations.
#[derive(Default)]
pub struct Declarations {
    pub types: BTreeMap<String, Declaration>,
    pub values: BTreeMap<String, Declaration>,
}

impl Declarations {
    /// `error_codes` is the text of errcodes.h, whose macros `bindgen` cannot evaluate.
    pub fn parse(translation: &str, error_codes: &str) -> Declarations {
        let mut text = translation.split_once("*/").map_or(translation, |(_, code)| code);
        let mut all = Declarations::default();
        all.add(&tokens::parse(&mut text));
        let codes = error_codes.lines().filter_map(|line| {
            let (name, letters) = line.strip_prefix("#define ")?.split_once(" MAKE_SQLSTATE")?;
            Some((
                name.to_owned(),
                format!("sqlstate(b{:?})", String::from_iter(tokens::words(letters))),
            ))
        });
        let (type_, values) = ("i32".to_owned(), codes.collect());
        all.types
            .insert("PgSqlErrorCode".to_owned(), Declaration::Enumeration { type_, values });
        all
    }

    fn add(&mut self, tokens: &[Token]) {
        for item in tokens.split_inclusive(|token| matches!(token, Word(";") | Group(b'{', _))) {
            let start = item
                .iter()
                .position(|token| !matches!(token, Word("#" | "pub") | Group(b'[', _)));
            let (attributes, item) = item.split_at(start.unwrap_or(0));
            if let [Word("extern"), _, Group(_, items)] | [Word("unsafe"), Word("extern"), _, Group(_, items)] = item {
                self.add(items);
            } else if let Some((name, declaration)) = of_type(attributes, item) {
                self.types.insert(name.to_owned(), declaration);
            } else if let Some((name, declaration)) = of_value(item) {
                self.values.insert(name.to_owned(), declaration);
            }
        }
    }
}

fn of_type<'a>(attributes: &[Token], item: &[Token<'a>]) -> Option<(&'a str, Declaration)> {
    Some(match item {
        [Word("type"), Word(name), _, type_ @ .., _]
        | [Word("use"), Word("self"), _, type_ @ .., Word("as"), Word(name), _] => {
            (name, Declaration::Alias(text(type_)))
        }
        [Word("mod"), Word(name), Group(_, items)] => {
            let mut values = items.split(|token| *token == Word(";")).filter_map(|item| {
                let value = item.split(|token| *token == Word("=")).nth(1)?;
                Some((text(&item[2..3]), text(value)))
            });
            let type_ = values.next()?.1;
            (
                name,
                Declaration::Enumeration {
                    type_,
                    values: values.collect(),
                },
            )
        }
        [Word(kind @ ("struct" | "union")), Word(name), Group(b'{', fields)] => {
            let attributes = text(attributes);
            let number = |name| {
                Some(
                    tokens::words(attributes.split_once(name)?.1)
                        .next()?
                        .parse()
                        .unwrap_or(1),
                )
            };
            // `bindgen` gives one of these to a struct whose definition is private.
            let mut fields = typed_names(fields);
            fields.retain(|(name, _)| name != "_unused" && name != "_address");
            let record = Record {
                is_union: *kind == "union",
                alignment_min: number("align").unwrap_or(1),
                field_alignment_max: number("packed").unwrap_or(usize::MAX),
                fields,
            };
            (name, Declaration::Record(record))
        }
        _ => return None,
    })
}

fn of_value<'a>(item: &[Token<'a>]) -> Option<(&'a str, Declaration)> {
    Some(match item {
        [Word("const"), Word(name), _, rest @ .., _] => {
            let mut sides = rest.split(|token| *token == Word("=")).map(text);
            (
                name,
                Declaration::Constant {
                    type_: sides.next()?,
                    value: sides.next()?,
                },
            )
        }
        [Word("static"), Word("mut"), Word(name), _, type_ @ .., _]
        | [Word("static"), Word(name), _, type_ @ .., _] => (
            name,
            Declaration::Variable {
                is_mutable: item[1] == Word("mut"),
                type_: text(type_),
            },
        ),
        [Word("fn"), Word(name), Group(_, parameters), result @ .., _] => {
            // Only some versions of `bindgen` recognize functions that do not return.
            let result = text(result).replace(" -> !", "");
            (
                name,
                Declaration::Function {
                    parameters: typed_names(parameters),
                    result,
                },
            )
        }
        _ => return None,
    })
}

/// Fields or parameters. The dots of a variadic function have an empty name.
fn typed_names(tokens: &[Token]) -> Vec<(String, String)> {
    let parts = tokens
        .split(|token| *token == Word(","))
        .filter(|part| !part.is_empty());
    Vec::from_iter(
        parts.map(|part| match part.strip_prefix(&[Word("pub")]).unwrap_or(part) {
            [Word(name), Word(":"), type_ @ ..] => ((*name).to_owned(), text(type_)),
            other => (String::new(), text(other)),
        }),
    )
}

/// A type or a value, without the paths of the standard library and the names of parameters.
fn text(mut tokens: &[Token]) -> String {
    let mut result = String::new();
    loop {
        tokens = match tokens {
            [] => return result,
            [Word("::"), Word("std"), _, Word("os"), _, _, _, rest @ ..]
            | [Word("::"), Word("std"), _, _, _, rest @ ..]
            | [Word(_), Word(":"), rest @ ..] => rest,
            [Word(word), rest @ ..] => {
                result += spelling(word);
                rest
            }
            [Group(bracket, inner), rest @ ..] => {
                result += &match bracket {
                    b'(' => format!("({})", text(inner)),
                    b'<' => format!("<{}>", text(inner)),
                    _ => format!("[{}]", text(inner)),
                };
                rest
            }
        };
    }
}

fn spelling(word: &str) -> &str {
    match word {
        "," => ", ",
        ";" => "; ",
        "->" => " -> ",
        "mut" => "mut ",
        "const" => "const ",
        "extern" => " extern ",
        "\"C\"" => "\"C-unwind\" ",
        "__IncompleteArrayField" => "FlexibleArray",
        "c_schar" | "int8" => "i8",
        "c_uchar" | "uint8" => "u8",
        "c_short" | "int16" => "i16",
        "c_ushort" | "uint16" => "u16",
        "c_int" | "int32" => "i32",
        "c_uint" | "uint32" => "u32",
        "c_long" | "c_longlong" | "int64" => "i64",
        "c_ulong" | "c_ulonglong" | "uint64" => "u64",
        "size_t" | "Size" | "usize" => "usize",
        "ssize_t" => "isize",
        _ if word.starts_with(|letter: char| letter.is_ascii_digit()) => word.trim_end_matches("usize"),
        _ => word,
    }
}
