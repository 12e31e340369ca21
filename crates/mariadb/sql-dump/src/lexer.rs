//! The tokens of SQL, as MariaDB 10.11 reads them.
//!
//! Source: sql_lex.cc (`lex_one_token`, `consume_comment`, `get_text`) of MariaDB 10.11.

use std::ops::RangeInclusive;

/// MariaDB runs a versioned comment up to its own version,
const SERVER_VERSION_MAX: u32 = 101_199;
/// except one for MySQL 5.7 and later.
const MYSQL_VERSIONS: RangeInclusive<u32> = 50_700..=99_999;
const MODES_WITH_ANSI_QUOTES: [&str; 7] = ["ANSI_QUOTES", "ANSI", "DB2", "MAXDB", "MSSQL", "ORACLE", "POSTGRESQL"];

/// The settings of a session that decide where a quoted text ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Syntax {
    has_ansi_quotes: bool,
    has_plain_backslashes: bool,
    encoding: Encoding,
}

/// In the named encodings, the second byte of a character may look like a backslash or a backtick.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Encoding {
    #[default]
    AsciiSafe,
    Big5,
    Gbk,
    ShiftJis,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Space,
    Comment,
    /// The opening or the end of a versioned comment that MariaDB runs.
    VersionMark,
    /// A whole versioned comment that only MySQL runs.
    MysqlOnly,
    /// A keyword, a name or a number.
    Word,
    QuotedName,
    Text,
    Symbol,
    Delimiter,
}

pub(crate) struct Lexer<'a> {
    pub(crate) syntax: Syntax,
    pub(crate) delimiter: &'a [u8],
    /// It is within a versioned comment that MariaDB runs.
    pub(crate) is_versioned: bool,
}

impl Syntax {
    /// The syntax for these values of `sql_mode` and `character_set_client`.
    pub fn of(sql_mode: &str, character_set: &str) -> Syntax {
        let has = |mode: &str| sql_mode.split(',').any(|one| one.trim().eq_ignore_ascii_case(mode));
        Syntax {
            has_ansi_quotes: MODES_WITH_ANSI_QUOTES.into_iter().any(has),
            has_plain_backslashes: has("NO_BACKSLASH_ESCAPES"),
            encoding: match character_set.to_ascii_lowercase().as_str() {
                "big5" => Encoding::Big5,
                "gbk" => Encoding::Gbk,
                "sjis" | "cp932" => Encoding::ShiftJis,
                _ => Encoding::AsciiSafe,
            },
        }
    }

    /// How far to advance, so that no second byte is taken for ASCII.
    fn step(self, rest: &[u8]) -> usize {
        match (self.encoding, rest) {
            (Encoding::Big5, [0xa1..=0xf9, 0x40..=0x7e | 0xa1..=0xfe, ..])
            | (Encoding::Gbk, [0x81..=0xfe, 0x40..=0x7e | 0x80..=0xfe, ..])
            | (Encoding::ShiftJis, [0x81..=0x9f | 0xe0..=0xfc, 0x40..=0x7e | 0x80..=0xfc, ..]) => 2,
            _ => 1,
        }
    }
}

impl Lexer<'_> {
    /// The kind and the length of the first token. It is `None` if the text is empty, or ends within quotes or a comment.
    pub(crate) fn token(&self, text: &[u8]) -> Option<(Kind, usize)> {
        Some(match text {
            [] => return None,
            _ if self.is_delimiter(text) => (Kind::Delimiter, self.delimiter.len()),
            [b' ' | b'\t'..=b'\r', ..] => (Kind::Space, 1),
            [b'#', ..] | [b'-', b'-'] | [b'-', b'-', 0..=b' ' | 0x7f, ..] => (Kind::Comment, line_bytes(text)),
            [b'/', b'*', ..] => return Self::comment(text),
            [b'*', b'/', ..] if self.is_versioned => (Kind::VersionMark, 2),
            [b'`', ..] => (Kind::QuotedName, self.quoted(text, false)?),
            [b'"', ..] if self.syntax.has_ansi_quotes => (Kind::QuotedName, self.quoted(text, false)?),
            [b'"' | b'\'', ..] => (Kind::Text, self.quoted(text, !self.syntax.has_plain_backslashes)?),
            [b'\\', b'N', ..] => (Kind::Word, 2),
            [first, ..] if is_word_byte(*first) => (Kind::Word, self.word(text)),
            _ => (Kind::Symbol, 1),
        })
    }

    fn is_delimiter(&self, rest: &[u8]) -> bool {
        rest.first() == self.delimiter.first() && !self.is_versioned && rest.starts_with(self.delimiter)
    }

    fn word(&self, text: &[u8]) -> usize {
        let mut end = 0;
        while end < text.len() && is_word_byte(text[end]) && !self.is_delimiter(&text[end..]) {
            end += self.syntax.step(&text[end..]);
        }
        end
    }

    fn quoted(&self, text: &[u8], has_escapes: bool) -> Option<usize> {
        let (quote, mut end) = (text[0], 1);
        loop {
            end += match *text.get(end)? {
                b'\\' if has_escapes => 2,
                byte if byte == quote && text.get(end + 1) == Some(&quote) => 2,
                byte if byte == quote => return Some(end + 1),
                0..0x80 => 1,
                _ => self.syntax.step(&text[end..]),
            };
        }
    }

    fn comment(text: &[u8]) -> Option<(Kind, usize)> {
        let (opening, is_for_mariadb) = match text {
            [_, _, b'!', ..] => (3, false),
            [_, _, b'M', b'!', ..] => (4, true),
            _ => return Some((Kind::Comment, comment_bytes(text, false)?)),
        };
        let digits = text[opening..].iter().take(6).take_while(|byte| byte.is_ascii_digit());
        let version = digits
            .clone()
            .fold(0, |number, digit| number * 10 + u32::from(digit - b'0'));
        Some(match digits.count() {
            0..5 => (Kind::VersionMark, opening),
            _ if SERVER_VERSION_MAX < version => (Kind::Comment, comment_bytes(text, true)?),
            _ if !is_for_mariadb && MYSQL_VERSIONS.contains(&version) => (Kind::MysqlOnly, comment_bytes(text, true)?),
            count => (Kind::VersionMark, opening + count),
        })
    }
}

/// The length of the first line, without its line feed.
pub(crate) fn line_bytes(text: &[u8]) -> usize {
    text.iter().position(|byte| *byte == b'\n').unwrap_or(text.len())
}

fn is_word_byte(byte: u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' | b'_' | b'$' | 0x80..)
}

/// A versioned comment that is not run may contain one level of other comments.
fn comment_bytes(text: &[u8], may_nest: bool) -> Option<usize> {
    let mut end = 2;
    loop {
        end += match text.get(end..end + 2)? {
            b"*/" => return Some(end + 2),
            b"/*" if may_nest => comment_bytes(&text[end..], false)?,
            _ => 1,
        };
    }
}
