//! The tokens of the Rust that `bindgen` writes, which has neither comments nor character literals.

#[derive(Clone, PartialEq, Debug)]
pub enum Token<'a> {
    /// A name, a literal or one punctuation mark.
    Word(&'a str),
    /// An opening bracket, and what it encloses.
    Group(u8, Vec<Token<'a>>),
}

pub fn is_in_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// The names and numbers in a text.
pub fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter| !is_in_name(letter)).filter(|word| !word.is_empty())
}

/// Consumes `text` up to the end of the current group.
pub fn parse<'a>(text: &mut &'a str) -> Vec<Token<'a>> {
    let mut tokens = Vec::new();
    loop {
        let rest = text.trim_start();
        let length = match rest.as_bytes() {
            [] => return tokens,
            [b'-', b'>', ..] | [b':', b':', ..] => 2,
            [b'"', ..] => string_length(rest.as_bytes()),
            _ => rest.find(|letter| !is_in_name(letter)).unwrap_or(rest.len()).max(1),
        };
        *text = &rest[length..];
        tokens.push(match rest.as_bytes()[0] {
            bracket @ (b'(' | b'[' | b'{' | b'<') => Token::Group(bracket, parse(text)),
            b')' | b']' | b'}' | b'>' => return tokens,
            _ => Token::Word(&rest[..length]),
        });
        if tokens.last() == Some(&Token::Word("impl")) {
            tokens.pop();
            skip_block(text);
        }
    }
}

fn string_length(text: &[u8]) -> usize {
    let mut end = 1;
    while text[end] != b'"' {
        end += 1 + usize::from(text[end] == b'\\');
    }
    end + 1
}

/// Skips code, in which angle brackets need not come in pairs.
fn skip_block(text: &mut &str) {
    let mut depth = 0;
    let end = text.find(|letter| {
        depth += i32::from(letter == '{') - i32::from(letter == '}');
        letter == '}' && depth == 0
    });
    *text = end.map_or("", |end| &text[end + 1..]);
}
