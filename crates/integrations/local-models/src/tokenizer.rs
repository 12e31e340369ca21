//! BERT's uncased WordPiece tokenizer. The long tests compare it with Hugging Face's `tokenizers`.
//!
//! Source: the section "Tokenization" in the README of google-research/bert.

use std::collections::HashMap;

use unicode_normalization::UnicodeNormalization;
use unicode_properties::GeneralCategory::{Control, Format, NonspacingMark, PrivateUse};
use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

use crate::config::TEXT_BYTES_MAX;

/// A longer word is unknown.
const WORD_CHARACTERS_MAX: usize = 100;
/// These are recognized before normalization.
const SPECIAL_TOKENS: [&str; 5] = ["[CLS]", "[SEP]", "[UNK]", "[PAD]", "[MASK]"];

pub(crate) struct Tokenizer {
    /// The pieces with which a word can begin.
    beginnings: HashMap<String, i64>,
    /// The other pieces, without their `##`.
    continuations: HashMap<String, i64>,
    tokens_max: usize,
}

impl Tokenizer {
    /// Takes one piece a line. Returns `None` if a special token is missing.
    pub(crate) fn new(vocabulary: &str, tokens_max: usize) -> Option<Tokenizer> {
        let (mut beginnings, mut continuations) = (HashMap::new(), HashMap::new());
        for (piece, token) in vocabulary.lines().zip(0..) {
            match piece.strip_prefix("##") {
                Some(continuation) => continuations.insert(continuation.to_owned(), token),
                None => beginnings.insert(piece.to_owned(), token),
            };
        }
        let is_complete = SPECIAL_TOKENS.iter().all(|special| beginnings.contains_key(*special));
        is_complete.then_some(Tokenizer {
            beginnings,
            continuations,
            tokens_max,
        })
    }

    /// The first tokens of a text, between `[CLS]` and `[SEP]`.
    pub(crate) fn encode(&self, text: &str) -> Vec<i64> {
        let end = (0..=text.len().min(TEXT_BYTES_MAX)).rfind(|end| text.is_char_boundary(*end));
        let text = &text[..end.unwrap_or(0)];
        let (mut tokens, mut start) = (vec![self.beginnings["[CLS]"]], 0);
        for (bracket, _) in text.match_indices('[') {
            if let Some(special) = SPECIAL_TOKENS
                .into_iter()
                .find(|special| text[bracket..].starts_with(special))
            {
                self.push_words(&text[start..bracket], &mut tokens);
                tokens.push(self.beginnings[special]);
                start = bracket + special.len();
            }
        }
        self.push_words(&text[start..], &mut tokens);
        tokens.truncate(self.tokens_max - 1);
        tokens.push(self.beginnings["[SEP]"]);
        tokens
    }

    fn push_words(&self, text: &str, tokens: &mut Vec<i64>) {
        let normalized = text
            .chars()
            .filter(|character| !is_invisible(*character))
            .nfd()
            .filter(|character| character.is_ascii() || character.general_category() != NonspacingMark)
            .flat_map(char::to_lowercase);
        let mut word = String::new();
        for character in normalized.chain([' ']) {
            if !character.is_whitespace() && !stands_alone(character) {
                word.push(character);
                continue;
            }
            for word in [
                std::mem::take(&mut word).as_str(),
                character.encode_utf8(&mut [0; 4]).trim(),
            ] {
                tokens.extend(self.pieces(word).unwrap_or_else(|| vec![self.beginnings["[UNK]"]]));
            }
            if self.tokens_max <= tokens.len() {
                return;
            }
        }
    }

    /// Takes the longest known piece until the word ends.
    fn pieces(&self, mut word: &str) -> Option<Vec<i64>> {
        if WORD_CHARACTERS_MAX < word.chars().count() {
            return None;
        }
        let (mut tokens, mut known) = (Vec::new(), &self.beginnings);
        while !word.is_empty() {
            let (end, token) = (1..=word.len())
                .rev()
                .find_map(|end| Some((end, known.get(word.get(..end)?)?)))?;
            tokens.push(*token);
            (word, known) = (&word[end..], &self.continuations);
        }
        Some(tokens)
    }
}

fn is_invisible(character: char) -> bool {
    match character {
        '\t' | '\n' | '\r' | ' '..='~' => false,
        char::REPLACEMENT_CHARACTER => true,
        _ => matches!(character.general_category(), Control | Format | PrivateUse),
    }
}

/// Each punctuation mark and each CJK ideograph is a word.
fn stands_alone(character: char) -> bool {
    match u32::from(character) {
        0..=0x7F => character.is_ascii_punctuation(),
        0x3400..=0x4DBF | 0x4E00..=0x9FFF | 0xF900..=0xFAFF => true,
        0x20000..=0x2A6DF | 0x2A700..=0x2CEAF | 0x2F800..=0x2FA1F => true,
        _ => character.general_category_group() == GeneralCategoryGroup::Punctuation,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PIECES: &str = "[PAD] [UNK] [CLS] [SEP] [MASK] cafe ca ##fe ##s ! 中 a ##a";

    fn check(text: &str, expected: &str) {
        let tokenizer = Tokenizer::new(&PIECES.replace(' ', "\n"), 7).expect("the vocabulary is complete");
        let pieces = Vec::from_iter(PIECES.split(' '));
        let found = Vec::from_iter(tokenizer.encode(text).into_iter().map(|token| pieces[token as usize]));
        assert_eq!(found[1..found.len() - 1].join(" "), expected);
        assert_eq!((found.first(), found.last()), (Some(&"[CLS]"), Some(&"[SEP]")));
    }

    #[test]
    fn case_accents_and_invisible_characters_are_ignored() {
        check("", "");
        check("\u{feff}CAFÉS\u{a0}ca\u{ad}fe\u{301}\0!\r\n", "cafe ##s cafe !");
    }

    #[test]
    fn words_end_at_punctuation_ideographs_and_special_tokens() {
        check("a中a[MASK]a", "a 中 a [MASK] a");
        check("cafe🙂 a—a", "[UNK] a [UNK] a");
    }

    #[test]
    fn long_words_and_texts_are_bounded() {
        check(&"a".repeat(100), "a ##a ##a ##a ##a");
        check(&"a".repeat(101), "[UNK]");
        check(&"中".repeat(TEXT_BYTES_MAX), "中 中 中 中 中");
    }
}
