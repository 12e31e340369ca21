//! `LIKE` (PostgreSQL 15, `like_match.c`).
//!
//! The `%` signs cut a pattern into parts. The first must match at the start of the text and the last at its end. For each
//! of the others the earliest match is the best, so no part is tried again once the next has begun.

use memchr::memmem::Finder;

use crate::program::Encoding;

#[derive(Clone, Copy, PartialEq)]
enum Token {
    Byte(u8),
    AnyCharacter,
}

#[derive(PartialEq)]
pub(super) struct Pattern {
    encoding: Encoding,
    first: Vec<Token>,
    inner: Vec<InnerPart>,
    /// `None` for a pattern without `%`.
    last: Option<Vec<Token>>,
}

/// A part between two `%` signs, which is found by its first run of literal bytes.
struct InnerPart {
    before: Vec<Token>,
    literal: Finder<'static>,
    after: Vec<Token>,
}

impl Pattern {
    /// `None` if the pattern ends in the escape character, for which PostgreSQL raises an error on some texts only.
    pub fn new(pattern: &[u8], encoding: Encoding) -> Option<Pattern> {
        let mut parts = vec![Vec::new()];
        let mut bytes = pattern.iter().copied();
        while let Some(byte) = bytes.next() {
            match byte {
                b'%' => parts.push(Vec::new()),
                b'_' => parts.last_mut()?.push(Token::AnyCharacter),
                b'\\' => parts.last_mut()?.push(Token::Byte(bytes.next()?)),
                _ => parts.last_mut()?.push(Token::Byte(byte)),
            }
        }
        let mut parts = parts.into_iter();
        let (first, last) = (parts.next()?, parts.next_back());
        Some(Pattern {
            encoding,
            first,
            inner: parts.map(|part| InnerPart::new(&part)).collect(),
            last,
        })
    }

    pub fn matches(&self, text: &[u8]) -> bool {
        let Some(rest) = self.strip_start(&self.first, text) else {
            return false;
        };
        let Some(last) = &self.last else { return rest.is_empty() };
        let Some(rest) = self.strip_end(last, rest) else {
            return false;
        };
        self.inner
            .iter()
            .try_fold(rest, |rest, part| self.strip_through(part, rest))
            .is_some()
    }

    #[inline]
    fn strip_start<'a>(&self, tokens: &[Token], text: &'a [u8]) -> Option<&'a [u8]> {
        tokens.iter().try_fold(text, |text, token| {
            let (first, rest) = text.split_first()?;
            match token {
                Token::Byte(byte) => (first == byte).then_some(rest),
                Token::AnyCharacter => Some(&rest[self.continuation_bytes(rest.iter())..]),
            }
        })
    }

    #[inline]
    fn strip_end<'a>(&self, tokens: &[Token], text: &'a [u8]) -> Option<&'a [u8]> {
        tokens.iter().try_rfold(text, |text, token| match token {
            Token::Byte(byte) => text.strip_suffix(&[*byte]),
            Token::AnyCharacter => {
                Some(&text[..text.len().checked_sub(1 + self.continuation_bytes(text.iter().rev()))?])
            }
        })
    }

    /// The text after the earliest match of a part.
    fn strip_through<'a>(&self, part: &InnerPart, text: &'a [u8]) -> Option<&'a [u8]> {
        let mut text = self.strip_start(&part.before, text)?;
        loop {
            let found = &text[part.literal.find(text)?..];
            if let Some(rest) = self.strip_start(&part.after, &found[part.literal.needle().len()..]) {
                return Some(rest);
            }
            text = found.get(1..)?;
        }
    }

    fn continuation_bytes<'a>(&self, bytes: impl Iterator<Item = &'a u8>) -> usize {
        match self.encoding {
            Encoding::SingleByte => 0,
            Encoding::Utf8 => bytes.take(3).take_while(|&byte| byte & 0xC0 == 0x80).count(),
        }
    }
}

impl InnerPart {
    fn new(tokens: &[Token]) -> InnerPart {
        let (before, rest) = tokens.split_at(tokens.iter().take_while(|&&token| token == Token::AnyCharacter).count());
        let as_byte = |token: &Token| match token {
            Token::Byte(byte) => Some(*byte),
            Token::AnyCharacter => None,
        };
        let literal: Vec<u8> = rest.iter().map_while(as_byte).collect();
        InnerPart {
            before: before.to_vec(),
            literal: Finder::new(&literal).into_owned(),
            after: rest[literal.len()..].to_vec(),
        }
    }
}

impl PartialEq for InnerPart {
    fn eq(&self, other: &InnerPart) -> bool {
        (&self.before, self.literal.needle(), &self.after) == (&other.before, other.literal.needle(), &other.after)
    }
}
