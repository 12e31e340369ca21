//! Functions of text, members of `jsonb` objects, and conversions through the text form.

use bytes::Bytes;
use pg_scan::program::{Call, Comparison, Encoding, Expression, TextFunction};
use pg_scan::value::{Type, Value};

use super::functions::{self, Operation, Text};
use super::tree::{self, Kind, Tree};
use super::{Obstacle, Translator, enums, locale, require, values};
use crate::binding::pg_sys;

impl<'a> Translator<'a> {
    pub(super) fn text(&mut self, function: Text, call: &tree::Call<'a>) -> Option<Expression> {
        let (&operand, others) = call.arguments.split_first()?;
        let mut encoding = self.encoding()?;
        let mut text = self.value(operand)?;
        let function = match (function, others) {
            (Text::Length, []) => TextFunction::Length,
            (Text::UnpaddedLength, []) => {
                text = Expression::TrimPadding(text.into());
                TextFunction::Length
            }
            (Text::OctetLength, []) => {
                encoding = Encoding::SingleByte;
                TextFunction::Length
            }
            (Text::Substring, &[start, ref count @ ..]) => {
                let start = i64::from(self.integer(start)?);
                let count = count.first().map_or(Some(u32::MAX), |&count| self.count(count))?;
                TextFunction::Slice {
                    skipped: (start - 1).max(0) as u32,
                    taken: (i64::from(count) + (start - 1).min(0)).max(0) as u32,
                }
            }
            (Text::Left, &[count]) => TextFunction::Slice {
                skipped: 0,
                taken: self.count(count)?,
            },
            (Text::Right, &[count]) => TextFunction::Suffix(self.count(count)?),
            (Text::TrimStart, []) => TextFunction::TrimStart,
            (Text::Trim, []) => {
                text = Expression::TrimPadding(text.into());
                TextFunction::TrimStart
            }
            (Text::Position, &[part]) => TextFunction::Position(self.sought(part, call.collation)?),
            (Text::StartsWith, &[prefix]) => {
                let prefix = self.sought(prefix, call.collation)?;
                let escaped = prefix.iter().flat_map(|&byte| [b'\\', byte]);
                return Some(Expression::Like(text.into(), escaped.chain(*b"%").collect(), encoding));
            }
            (Text::SplitPart, &[delimiter, number]) => TextFunction::Part {
                delimiter: self.sought(delimiter, call.collation)?,
                skipped: self.count(number)?.checked_sub(1)?,
            },
            (Text::Lower, []) if locale::maps_ascii(call, u8::to_ascii_lowercase) => TextFunction::Lower,
            (Text::Upper, []) if locale::maps_ascii(call, u8::to_ascii_uppercase) => TextFunction::Upper,
            _ => return None,
        };
        Some(Expression::Call(Call::Text { function, encoding }, text.into()))
    }

    /// `->>`, after any number of `->`.
    pub(super) fn json_text(&mut self, mut document: Tree<'a>, last_key: Tree<'a>) -> Option<Expression> {
        let mut path = vec![self.bytes(last_key)?];
        loop {
            match document.without_labels().kind() {
                Kind::Var(var) => {
                    let column = Expression::Column(self.column(var)?, Type::Text);
                    return Some(Expression::Call(Call::JsonText(path), column.into()));
                }
                Kind::Call(call) if functions::operation(call.function) == Some(Operation::JsonMember) => {
                    path.insert(0, self.bytes(call.arguments[1])?);
                    document = call.arguments[0];
                }
                _ => return self.refuse(Obstacle::Type(pg_sys::JSONBOID)),
            }
        }
    }

    /// The label of an enum's value, or the number or boolean in a text.
    pub(super) fn via_text(&mut self, operand: Tree<'a>, converted: Tree<'a>) -> Option<Expression> {
        use pg_sys::{BOOLOID, FLOAT8OID, INT2OID, INT4OID, INT8OID, NUMERICOID, TEXTOID, VARCHAROID};
        let is_text = |tree: Tree| [TEXTOID, VARCHAROID].contains(&tree.base_type());
        let (text, to) = (self.value(operand)?, converted.base_type());
        if is_text(converted) && values::is_enum(operand.base_type()) {
            let labels = enums::members(operand.base_type()).into_iter();
            let labels = labels.map(|(value, label)| (value, Value::Bytes(label)));
            return Some(Expression::Lookup(text.into(), labels.collect(), Type::Text));
        }
        require(is_text(operand) && [BOOLOID, INT2OID, INT4OID, INT8OID, FLOAT8OID, NUMERICOID].contains(&to))?;
        Some(Expression::Call(Call::Parse(values::of_base_type(to)?), text.into()))
    }

    pub(super) fn encoding(&self) -> Option<Encoding> {
        locale::encoding().or_else(|| self.refuse(Obstacle::Other("the database's encoding is not supported")))
    }

    fn sought(&self, text: Tree<'a>, collation: pg_sys::Oid) -> Option<Bytes> {
        self.require_bytewise(Comparison::Equal, collation)?;
        self.bytes(text)
    }

    fn bytes(&self, text: Tree<'a>) -> Option<Bytes> {
        self.argument(text, Bytes::new(), |datum| {
            // SAFETY: the datum is a text.
            Some(Bytes::copy_from_slice(unsafe { values::contents(datum) }))
        })
    }

    fn integer(&self, number: Tree<'a>) -> Option<i32> {
        self.argument(number, 1, |datum| Some(datum.value() as i32))
    }

    fn count(&self, number: Tree<'a>) -> Option<u32> {
        self.integer(number)?.try_into().ok()
    }
}
