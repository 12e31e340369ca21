//! One statement as tokens, and the replacements of some of them. Everything between the tokens is kept.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use crate::lexer::Kind;
use crate::report::excerpt;

/// A token that is no space, comment or mark of a versioned comment.
pub(crate) struct Token {
    pub(crate) kind: Kind,
    pub(crate) bytes: Range<usize>,
}

/// The methods take the indexes of tokens, which may lie beyond the end.
pub(crate) struct Statement<'a> {
    text: &'a [u8],
    tokens: Vec<Token>,
    /// For each opening parenthesis, the one that closes it.
    closings: BTreeMap<usize, usize>,
    replacements: BTreeMap<usize, Vec<u8>>,
}

impl<'a> Statement<'a> {
    pub(crate) fn new(text: &'a [u8], tokens: Vec<Token>) -> Statement<'a> {
        let (mut open, mut closings) = (Vec::new(), BTreeMap::new());
        for (at, token) in tokens.iter().enumerate() {
            match &text[token.bytes.clone()] {
                b"(" => open.push(at),
                b")" => closings.extend(open.pop().map(|opening| (opening, at))),
                _ => {}
            }
        }
        Statement {
            text,
            tokens,
            closings,
            replacements: BTreeMap::new(),
        }
    }

    pub(crate) fn all(&self) -> Range<usize> {
        0..self.tokens.len()
    }

    pub(crate) fn kind(&self, at: usize) -> Option<Kind> {
        Some(self.tokens.get(at)?.kind)
    }

    /// The token as the dump has it.
    pub(crate) fn raw(&self, at: usize) -> &'a [u8] {
        self.tokens.get(at).map_or(&[], |token| &self.text[token.bytes.clone()])
    }

    /// The token as it will be sent.
    pub(crate) fn current(&self, at: usize) -> &[u8] {
        self.replacements.get(&at).map_or(self.raw(at), Vec::as_slice)
    }

    /// Whether the tokens from here on match a pattern such as `CREATE DATABASE|SCHEMA`, ignoring case.
    pub(crate) fn is(&self, at: usize, pattern: &str) -> bool {
        pattern
            .split(' ')
            .zip(at..)
            .all(|(choices, at)| is_one_of(self.raw(at), choices))
    }

    /// The index after a pattern that may be absent.
    pub(crate) fn after(&self, at: usize, pattern: &str) -> usize {
        at + if self.is(at, pattern) {
            pattern.split(' ').count()
        } else {
            0
        }
    }

    /// A name or a text without its quotes.
    pub(crate) fn value(&self, at: usize) -> String {
        match (self.kind(at), self.raw(at)) {
            (Some(Kind::QuotedName | Kind::Text), [quote, inner @ .., _]) => {
                let quote = char::from(*quote).to_string();
                String::from_utf8_lossy(inner).replace(&quote.repeat(2), &quote)
            }
            (_, raw) => String::from_utf8_lossy(raw).into_owned(),
        }
    }

    /// The words of a comment that only MySQL runs, up to the first text that could be a secret.
    pub(crate) fn mysql_clause(&self, at: usize) -> Option<String> {
        let comment = self
            .current(at)
            .strip_suffix(b"*/")
            .filter(|_| self.kind(at) == Some(Kind::MysqlOnly))?;
        let clause = excerpt(comment.get("/*!80000".len()..)?)
            .replace("'N'", "N")
            .replace("'Y'", "Y");
        Some(clause.split(['\'', '"']).next()?.trim().to_owned())
    }

    /// The tokens between this opening parenthesis and its closing one.
    pub(crate) fn enclosed(&self, at: usize) -> Option<Range<usize>> {
        Some(at + 1..*self.closings.get(&at)?)
    }

    /// The tokens of a range that are outside of parentheses, and the opening ones.
    pub(crate) fn outer(&self, range: Range<usize>) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(range.start), |at| Some(self.closings.get(at).unwrap_or(at) + 1))
            .take_while(move |at| *at < range.end)
    }

    /// The first place outside of parentheses where a pattern matches.
    pub(crate) fn find(&self, range: Range<usize>, pattern: &str) -> Option<usize> {
        self.outer(range).find(|at| self.is(*at, pattern))
    }

    /// The items of a list with commas.
    pub(crate) fn items(&self, range: Range<usize>) -> Vec<Range<usize>> {
        let ends = self
            .outer(range.clone())
            .filter(|at| self.is(*at, ","))
            .chain([range.end]);
        ends.scan(range.start, |start, end| Some(std::mem::replace(start, end + 1)..end))
            .collect()
    }

    pub(crate) fn replace(&mut self, at: usize, text: impl Into<Vec<u8>>) {
        if at < self.tokens.len() {
            self.replacements.insert(at, text.into());
        }
    }

    pub(crate) fn remove(&mut self, range: Range<usize>) {
        range.for_each(|at| self.replace(at, " "));
    }

    /// Removes the commas that removed items have left in a list. Returns whether any item remains.
    pub(crate) fn close_gaps(&mut self, items: &[Range<usize>]) -> bool {
        let mut has_earlier = false;
        for (index, item) in items.iter().enumerate() {
            let remains = item.clone().any(|at| self.current(at) != b" ");
            if 0 < index && !(remains && has_earlier) {
                self.remove(item.start - 1..item.start);
            }
            has_earlier |= remains;
        }
        has_earlier
    }

    pub(crate) fn render(&self) -> Cow<'a, [u8]> {
        if self.replacements.is_empty() {
            return Cow::Borrowed(self.text);
        }
        let (mut rendered, mut copied) = (Vec::new(), 0);
        for (at, replacement) in &self.replacements {
            let bytes = &self.tokens[*at].bytes;
            rendered.extend(&self.text[copied..bytes.start]);
            rendered.extend(replacement);
            copied = bytes.end;
        }
        rendered.extend(&self.text[copied..]);
        Cow::Owned(rendered)
    }
}

/// Whether a word is one of `A|B`, ignoring case.
pub(crate) fn is_one_of(word: impl AsRef<[u8]>, choices: &str) -> bool {
    choices
        .split('|')
        .any(|choice| word.as_ref().eq_ignore_ascii_case(choice.as_bytes()))
}

pub(crate) fn quoted_name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}
