//! Passwords that PostgreSQL would log are left out.
//!
//! PostgreSQL logs every statement that fails as it was typed, `ALTER ROLE … PASSWORD` among them, and its log goes into the cluster's
//! directory without anybody's asking. Hidden are:
//!
//! - what follows the word `password`, in quotes, or behind `=` as in a connection string;
//! - every text in a statement that makes or changes a role or a user mapping: it may have failed because that word was misspelt;
//! - the password in a URL.
//!
//! This reads no SQL. In doubt it hides more than it has to. An entry of the log ends before a line that does not begin with a tab.

/// What stands in the place of a password.
const HIDDEN: &[u8] = b"***";
/// The longest word that matters, and more.
const WORD_BYTES_MAX: usize = 32;
/// The longest password in a URL that is waited for.
const URL_BYTES_MAX: usize = 1024;

/// Goes through the log, a piece at a time.
#[derive(Default, Debug)]
pub(crate) struct Redaction {
    place: Place,
    /// The word that is being read, in small letters, and the last bytes of it if it is long.
    word: Vec<u8>,
    /// The word before was `create` or `alter`.
    is_change: bool,
    /// The statement is about a role.
    is_about_role: bool,
    /// The last word was `password`.
    is_after_password: bool,
    /// … and `=` came after it.
    is_after_equals: bool,
    /// The last two bytes, whether they are shown or not.
    last: [u8; 2],
}

/// Where in the text it is.
#[derive(Default, Debug)]
enum Place {
    /// Among what is shown.
    #[default]
    Shown,
    /// At the quotes in front of a password: so many.
    Opening { quote: u8, count: usize },
    /// In a password, behind so many quotes of the ones that may end it.
    Quoted {
        quote: u8,
        count: usize,
        seen: usize,
        is_escaped: bool,
    },
    /// In the tag of a dollar-quoted password.
    Tag { tag: Vec<u8> },
    /// In such a password, with the last bytes of it.
    Dollars { tag: Vec<u8>, last: Vec<u8> },
    /// In a password without quotes.
    Bare,
    /// In a URL, behind `://`, before what may be a password.
    Url,
    /// In what is a password if `@` follows, and is shown if something else does.
    UrlPassword { held: Vec<u8> },
}

impl Redaction {
    /// Another entry of the log begins.
    pub(crate) fn begin(&mut self) {
        *self = Redaction::default();
    }

    /// The next piece of the entry, without what is hidden.
    pub(crate) fn show(&mut self, piece: &[u8]) -> Vec<u8> {
        let mut shown = Vec::with_capacity(piece.len());
        for byte in piece {
            self.byte(*byte, &mut shown);
            self.last = [self.last[1], *byte];
        }
        shown
    }

    fn byte(&mut self, byte: u8, shown: &mut Vec<u8>) {
        match &mut self.place {
            Place::Shown => self.shown(byte, shown),
            Place::Opening { quote, count } if byte == *quote => {
                *count += 1;
                shown.push(byte);
            }
            Place::Opening { quote, count } => {
                let (quote, count) = (*quote, *count);
                shown.extend(HIDDEN);
                self.place = Place::Quoted {
                    quote,
                    count,
                    seen: 0,
                    is_escaped: byte == b'\\',
                };
            }
            Place::Quoted {
                quote,
                count,
                seen,
                is_escaped,
            } => {
                if std::mem::take(is_escaped) {
                } else if byte == *quote {
                    *seen += 1;
                } else if *seen % (2 * *count) != 0 {
                    // As many as opened it, not twice as many, which would be quotes of the password.
                    shown.extend(std::iter::repeat_n(*quote, *seen));
                    self.place = Place::Shown;
                    self.shown(byte, shown);
                } else {
                    *seen = 0;
                    *is_escaped = byte == b'\\';
                }
            }
            Place::Tag { tag } => {
                tag.push(byte);
                shown.push(byte);
                if byte == b'$' {
                    shown.extend(HIDDEN);
                    let tag = std::mem::take(tag);
                    self.place = Place::Dollars { tag, last: Vec::new() };
                } else if !is_of_word(byte) {
                    self.place = Place::Shown;
                }
            }
            Place::Dollars { tag, last } => {
                if last.len() == tag.len() {
                    last.remove(0);
                }
                last.push(byte);
                if last == tag {
                    shown.append(tag);
                    self.place = Place::Shown;
                }
            }
            Place::Bare if is_of_bare_password(byte) => {}
            Place::Bare => {
                self.place = Place::Shown;
                self.shown(byte, shown);
            }
            Place::Url => {
                match byte {
                    b':' => self.place = Place::UrlPassword { held: Vec::new() },
                    _ if is_of_user(byte) => {}
                    _ => self.place = Place::Shown,
                }
                shown.push(byte);
            }
            Place::UrlPassword { held } if byte == b'@' => {
                if !held.is_empty() {
                    shown.extend(HIDDEN);
                }
                shown.push(byte);
                self.place = Place::Shown;
            }
            Place::UrlPassword { held } if is_of_user(byte) && held.len() < URL_BYTES_MAX => held.push(byte),
            Place::UrlPassword { held } => {
                shown.append(held);
                self.place = Place::Shown;
                self.shown(byte, shown);
            }
        }
    }

    /// A byte outside of any password, which may begin one.
    fn shown(&mut self, byte: u8, shown: &mut Vec<u8>) {
        let is_first_of_bare = self.is_after_equals && self.word.is_empty() && is_of_bare_password(byte);
        if is_first_of_bare && !matches!(byte, b'\'' | b'"') {
            shown.extend(HIDDEN);
            self.is_after_password = false;
            self.is_after_equals = false;
            self.place = Place::Bare;
            return;
        }
        if is_of_word(byte) {
            if self.word.len() == WORD_BYTES_MAX {
                self.word.remove(0);
            }
            self.word.push(byte.to_ascii_lowercase());
            shown.push(byte);
            return;
        }
        self.end_word();
        let may_be_password = self.is_after_password || self.is_about_role;
        match byte {
            b'\'' if may_be_password => self.place = Place::Opening { quote: byte, count: 1 },
            b'"' if self.is_after_equals => self.place = Place::Opening { quote: byte, count: 1 },
            b'$' if may_be_password => self.place = Place::Tag { tag: vec![byte] },
            b'=' => self.is_after_equals = self.is_after_password,
            b';' => self.is_about_role = false,
            b'/' if self.last == *b":/" => self.place = Place::Url,
            _ => {}
        }
        if !matches!(self.place, Place::Shown) {
            self.is_after_password = false;
            self.is_after_equals = false;
        }
        shown.push(byte);
    }

    fn end_word(&mut self) {
        let word = std::mem::take(&mut self.word);
        match word.as_slice() {
            // What may stand between the word and its text: `PASSWORD E'…'`, `PASSWORD U&'…'`.
            [] | [_] => return,
            b"role" | b"user" | b"group" => self.is_about_role |= self.is_change,
            _ => {}
        }
        self.is_change = matches!(word.as_slice(), b"create" | b"alter");
        self.is_after_password = word.ends_with(b"password");
        self.is_after_equals = false;
    }
}

fn is_of_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Of a password in a connection string without quotes around it.
fn is_of_bare_password(byte: u8) -> bool {
    !byte.is_ascii_whitespace() && !matches!(byte, b'\'' | b'"')
}

/// Of a user's name, or a password, in a URL.
fn is_of_user(byte: u8) -> bool {
    byte.is_ascii_graphic() && !matches!(byte, b'/' | b'\'' | b'"' | b'@')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn show(text: &str) -> String {
        let whole = Redaction::default().show(text.as_bytes());
        let mut redaction = Redaction::default();
        let single: Vec<u8> = text.bytes().flat_map(|byte| redaction.show(&[byte])).collect();
        assert_eq!(whole, single, "{text}: however it is cut");
        String::from_utf8(whole).expect("what was put in")
    }

    #[test]
    fn passwords_are_hidden_however_they_are_written() {
        for (text, shown) in [
            (
                "ALTER ROLE bob PASSWORD 'se''cret' LOGIN",
                "ALTER ROLE bob PASSWORD '***' LOGIN",
            ),
            ("alter user bob passwrd 'secret';", "alter user bob passwrd '***';"),
            (
                "CREATE ROLE \"b\" PASSWORD E'se\\'cret' x",
                "CREATE ROLE \"b\" PASSWORD E'***' x",
            ),
            (
                "ALTER ROLE bob\n\tPASSWORD\n\t'sec\n\tret'\n\tLOGIN",
                "ALTER ROLE bob\n\tPASSWORD\n\t'***'\n\tLOGIN",
            ),
            (
                "ALTER ROLE bob PASSWORD $a$sec$ret$a$ LOGIN",
                "ALTER ROLE bob PASSWORD $a$***$a$ LOGIN",
            ),
            (
                "EXECUTE 'ALTER ROLE b PASSWORD ''secret''' x",
                "EXECUTE 'ALTER ROLE b PASSWORD ''***''' x",
            ),
            (
                "CREATE USER MAPPING FOR bob SERVER far OPTIONS (user 'bob', password 'secret')",
                "CREATE USER MAPPING FOR bob SERVER far OPTIONS (user '***', password '***')",
            ),
            (
                "CREATE SUBSCRIPTION s CONNECTION 'host=h password=se#cret dbname=d' PUBLICATION p",
                "CREATE SUBSCRIPTION s CONNECTION 'host=h password=*** dbname=d' PUBLICATION p",
            ),
            (
                "dblink('password = ''secret'' host=h')",
                "dblink('password = ''***'' host=h')",
            ),
            (
                "CONNECTION 'postgres://bob:secret@h:5432/d' x",
                "CONNECTION 'postgres://bob:***@h:5432/d' x",
            ),
        ] {
            assert_eq!(show(text), shown);
        }
    }

    #[test]
    fn everything_else_is_as_postgresql_wrote_it() {
        for text in [
            "FATAL:  password authentication failed for user \"bob\"",
            "DETAIL:  User \"bob\" has no password assigned.",
            "STATEMENT:  SELECT 'text', $1, $$more$$ FROM t WHERE a = 'b'",
            "LOG:  listening on http://localhost:5432/x and ftp://a@b",
            "CREATE TABLE users (name text DEFAULT 'x')",
            "ALTER ROLE bob RENAME TO alice; SELECT 'x'",
            "LOG:  parameter \"password_encryption\" changed to \"md5\"",
        ] {
            assert_eq!(show(text), text);
        }
    }
}
