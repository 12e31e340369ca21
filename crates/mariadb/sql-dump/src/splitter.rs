//! Cuts a stream into statements as the client does, and reads the comments in which a dump describes itself.

use std::io::{ErrorKind, Read};

use crate::config::{DELIMITER_BYTES_MAX, TOKENS_MAX};
use crate::error::Problem;
use crate::lexer::{Kind, Lexer, Syntax, line_bytes};
use crate::report::excerpt;
use crate::statement::{Token, is_one_of};

/// The statements that change rows. Only their first tokens are kept, which name the table.
pub(crate) const DATA_STATEMENTS: &str = "INSERT|REPLACE|UPDATE|DELETE|LOAD|BINLOG";
const DATA_TOKENS: usize = 8;
const CLIENT_COMMANDS: &str =
    "system|source|tee|notee|pager|nopager|edit|connect|quit|exit|charset|prompt|status|warnings|nowarning|sandbox";
/// A token is certain once this many bytes follow it. They also hold the argument of `DELIMITER`.
const LOOKAHEAD_BYTES: usize = 128;
const READ_BYTES: usize = 64 << 10;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

pub(crate) struct Splitter<R> {
    input: R,
    has_ended: bool,
    statement_bytes_max: usize,
    buffer: Vec<u8>,
    /// Where the current statement begins in the buffer, its length so far, and the length of its delimiter.
    start: usize,
    length: usize,
    ending: usize,
    delimiter: Vec<u8>,
    /// The line on which the current statement begins.
    pub(crate) line: u64,
    /// The header of mysqldump or mariadb-dump was read, and not yet its last line.
    awaits_footer: bool,
    /// The header names MySQL 8 or later as the source.
    pub(crate) is_mysql_8: bool,
}

impl<R: Read> Splitter<R> {
    pub(crate) fn new(input: R, statement_bytes_max: usize) -> Splitter<R> {
        Splitter {
            input,
            has_ended: false,
            statement_bytes_max,
            buffer: Vec::new(),
            start: 0,
            length: 0,
            ending: 0,
            delimiter: b";".to_vec(),
            line: 1,
            awaits_footer: false,
            is_mysql_8: false,
        }
    }

    /// The current statement, without its delimiter.
    pub(crate) fn text(&self) -> &[u8] {
        &self.buffer[self.start..][..self.length]
    }

    /// Moves to the beginning of the next statement. Returns whether there is one.
    pub(crate) fn advance(&mut self, syntax: Syntax) -> Result<bool, Problem> {
        self.discard(self.length + self.ending);
        (self.length, self.ending) = (0, 0);
        while let Some((kind, mut bytes)) = self.token(syntax, false)? {
            let token = &self.rest()[..bytes];
            if let Some(format) = other_format(self.rest()) {
                return Err(Problem::Format(format));
            }
            match kind {
                Kind::Space | Kind::Delimiter => {}
                Kind::Comment if token.starts_with(b"--") && token.windows(3).any(|next| next == b"\r--") => {
                    return Err(Problem::Format("a file whose lines end with a carriage return alone"));
                }
                Kind::Comment => self.note_comment(&excerpt(token))?,
                _ if self.rest().starts_with(BYTE_ORDER_MARK) => bytes = BYTE_ORDER_MARK.len(),
                _ if is_one_of(token, "DELIMITER") => bytes += self.set_delimiter(bytes)?,
                _ if is_one_of(token, CLIENT_COMMANDS) => return Err(Problem::ClientCommand(excerpt(token))),
                _ => return Ok(true),
            }
            self.discard(bytes);
        }
        self.require_footer().map(|()| false)
    }

    /// Reads that statement.
    pub(crate) fn read(&mut self, syntax: Syntax) -> Result<Vec<Token>, Problem> {
        let (mut tokens, mut is_versioned, mut is_data) = (Vec::new(), false, false);
        while let Some((kind, bytes)) = self.token(syntax, is_versioned)? {
            let rest = self.rest();
            match kind {
                Kind::Delimiter => {
                    self.ending = bytes;
                    return Ok(tokens);
                }
                Kind::Symbol if rest[0] == b'\\' => {
                    return Err(Problem::ClientCommand(excerpt(rest.get(..2).unwrap_or(rest))));
                }
                Kind::VersionMark => is_versioned = rest[0] == b'/',
                Kind::Space | Kind::Comment => {}
                _ if is_data && tokens.len() == DATA_TOKENS => {}
                _ if tokens.len() == TOKENS_MAX => return Err(Problem::TooComplex),
                _ => {
                    is_data |= tokens.is_empty() && is_one_of(&rest[..bytes], DATA_STATEMENTS);
                    tokens.push(Token {
                        kind,
                        bytes: self.length..self.length + bytes,
                    });
                }
            }
            self.length += bytes;
        }
        Err(Problem::Truncated("its last statement has no delimiter"))
    }

    fn rest(&self) -> &[u8] {
        &self.buffer[self.start + self.length..]
    }

    fn discard(&mut self, bytes: usize) {
        let discarded = &self.buffer[self.start..][..bytes];
        self.line += discarded.iter().filter(|byte| **byte == b'\n').count() as u64;
        self.start += bytes;
    }

    /// The next token, or `None` at the end of the stream.
    fn token(&mut self, syntax: Syntax, is_versioned: bool) -> Result<Option<(Kind, usize)>, Problem> {
        loop {
            let rest = self.rest();
            let token = Lexer {
                syntax,
                delimiter: &self.delimiter,
                is_versioned,
            }
            .token(rest);
            let bytes = token.map_or(rest.len(), |(_, bytes)| bytes);
            let is_certain = self.has_ended || bytes + LOOKAHEAD_BYTES <= rest.len();
            if self.statement_bytes_max + if is_certain { 0 } else { LOOKAHEAD_BYTES } < self.length + bytes {
                return Err(Problem::TooLong(self.statement_bytes_max));
            }
            match token {
                _ if !is_certain => self.fill()?,
                None if !rest.is_empty() => return Err(Problem::Truncated("it ends within quotes or a comment")),
                token => return Ok(token),
            }
        }
    }

    /// Reads at least a quarter of the pending token's length, so that a long one is scanned in linear time.
    fn fill(&mut self) -> Result<(), Problem> {
        self.buffer.drain(..std::mem::take(&mut self.start));
        let (mut filled, needed) = (self.buffer.len(), 1 + self.rest().len() / 4);
        let goal = filled + needed;
        self.buffer.resize(goal + READ_BYTES.min(self.statement_bytes_max), 0);
        while filled < goal && !self.has_ended {
            match self.input.read(&mut self.buffer[filled..]) {
                Ok(0) => self.has_ended = true,
                Ok(count) => filled += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.buffer.truncate(filled);
        Ok(())
    }

    /// Takes the argument of `DELIMITER` from the rest of the line, and returns the length of that rest.
    fn set_delimiter(&mut self, offset: usize) -> Result<usize, Problem> {
        let rest = &self.rest()[offset..];
        let bytes = line_bytes(rest);
        let argument = match rest[..bytes]
            .trim_ascii()
            .split(u8::is_ascii_whitespace)
            .next()
            .unwrap_or_default()
        {
            [first @ (b'\'' | b'"' | b'`'), inner @ .., last] if first == last => inner,
            plain => plain,
        };
        if LOOKAHEAD_BYTES <= bytes || !(1..=DELIMITER_BYTES_MAX).contains(&argument.len()) || argument.contains(&b'\\')
        {
            return Err(Problem::Delimiter);
        }
        self.delimiter = argument.to_vec();
        Ok(bytes)
    }

    fn note_comment(&mut self, comment: &str) -> Result<(), Problem> {
        match Vec::from_iter(comment.split_whitespace())[..] {
            ["--", "MySQL" | "MariaDB", "dump", version, ..] if version.starts_with("10.") => {
                self.require_footer()?;
                self.awaits_footer = true;
            }
            ["--", "Dump", "completed", ..] => self.awaits_footer = false,
            ["--", "Server", "version" | "version:", version, ..] => {
                self.is_mysql_8 = version.starts_with("8.") || version.starts_with("9.");
            }
            ["--", "PostgreSQL", "database", ..] => return Err(Problem::Format("a dump of PostgreSQL")),
            _ => {}
        }
        Ok(())
    }

    fn require_footer(&self) -> Result<(), Problem> {
        match self.awaits_footer {
            true => Err(Problem::Truncated("the line `-- Dump completed` is missing")),
            false => Ok(()),
        }
    }
}

fn other_format(start: &[u8]) -> Option<&'static str> {
    Some(match start {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [1..=0x7f, 0, 1..=0x7f, 0, ..] | [0, 1..=0x7f, 0, 1..=0x7f, ..] => {
            "UTF-16"
        }
        [b'P', b'K', 3, 4, ..] => "a ZIP archive",
        [b'B', b'Z', b'h', ..] => "a bzip2 file",
        [0xfd, b'7', b'z', ..] => "an xz file",
        [0x28, 0xb5, 0x2f, 0xfd, ..] => "a Zstandard file",
        [b'P', b'G', b'D', b'M', b'P', ..] => "a dump of PostgreSQL",
        _ if start.starts_with(b"mysqldump: ") => "a message of mysqldump",
        _ => return None,
    })
}
