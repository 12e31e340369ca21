//! Splits a written time into its date, time of day and zone.
//!
//! Invariant: every word is used, or the text is refused. jiff's parsers of civil times accept an offset and drop it, so they
//! only get digits and separators.

use jiff::civil::{Date, Time};
use jiff::tz::Offset;

use super::zones;

const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
const MONTHS: [&str; 12] = [
    "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
];

/// What a clock and a calendar showed. It has a date, a time, or both.
#[derive(Default)]
pub(super) struct Reading<'a> {
    pub(super) date: Option<Date>,
    pub(super) time: Option<Time>,
    pub(super) offset: Option<Offset>,
    /// An abbreviation, or a name such as `Europe/London`.
    pub(super) zone: Option<&'a str>,
}

/// The parts that English formats spell as separate words.
#[derive(Default)]
struct Spelled {
    weekday: Option<i8>,
    month: Option<i8>,
    day: Option<i8>,
    year: Option<i16>,
    is_afternoon: Option<bool>,
}

impl<'a> Reading<'a> {
    /// Reads ISO 8601, RFC 2822, the output of `date`, and the timestamps of PostgreSQL and MariaDB.
    pub(super) fn parse(text: &'a str) -> Option<Reading<'a>> {
        let (mut reading, mut spelled) = (Reading::default(), Spelled::default());
        for word in text.split(|letter: char| letter.is_whitespace() || "[]()".contains(letter)) {
            reading.add(word.trim_end_matches(','), &mut spelled)?;
        }
        if (spelled.year, spelled.month, spelled.day) != (None, None, None) {
            set_once(
                &mut reading.date,
                Date::new(spelled.year?, spelled.month?, spelled.day?).ok()?,
            )?;
        }
        if let Some(is_afternoon) = spelled.is_afternoon {
            let time = reading.time.filter(|time| (1..=12).contains(&time.hour()))?;
            reading.time = Some(
                time.with()
                    .hour(time.hour() % 12 + 12 * i8::from(is_afternoon))
                    .build()
                    .ok()?,
            );
        }
        let weekday = reading.date.map(|date| date.weekday().to_monday_one_offset());
        let is_consistent = spelled.weekday.is_none() || spelled.weekday == weekday;
        (is_consistent && (reading.date.is_some() || reading.time.is_some())).then_some(reading)
    }

    fn add(&mut self, word: &'a str, spelled: &mut Spelled) -> Option<()> {
        let lowercase = word.to_lowercase();
        let number_in = |names: &[&str]| {
            (1..)
                .zip(names)
                .find(|(_, name)| **name == lowercase)
                .map(|(number, _)| number)
        };
        if word.is_empty() {
            Some(())
        } else if word.starts_with(|letter: char| letter.is_ascii_digit()) {
            let rest = self.add_number(word, spelled)?;
            self.add(rest, spelled)
        } else if word.starts_with(['+', '-']) {
            // In `2026-12-16 -09:00`, a time of day must not pass for an offset.
            self.time?;
            set_once(&mut self.offset, zones::offset(word)?)
        } else if lowercase == "z" {
            set_once(&mut self.offset, Offset::UTC)
        } else if ["am", "pm"].contains(&lowercase.as_str()) {
            set_once(&mut spelled.is_afternoon, lowercase == "pm")
        } else if let Some(weekday) = number_in(&WEEKDAYS) {
            set_once(&mut spelled.weekday, weekday)
        } else if let Some(month) = number_in(&MONTHS) {
            set_once(&mut spelled.month, month)
        } else {
            set_once(&mut self.zone, word)
        }
    }

    /// Takes the date, time, day or year at the start of a word, and returns the rest of the word.
    fn add_number(&mut self, word: &'a str, spelled: &mut Spelled) -> Option<&'a str> {
        let (digits, rest) = split_number(word, "");
        if self.date.is_some() || rest.starts_with(':') {
            let (time, rest) = split_number(word, ":.,");
            let padding = if digits.len() == 1 { "0" } else { "" };
            set_once(&mut self.time, format!("T{padding}{time}").parse().ok()?)?;
            return Some(rest);
        }
        match (digits.len(), rest) {
            (1 | 2, "") => set_once(&mut spelled.day, digits.parse().ok()?).and(Some("")),
            (4, "") => set_once(&mut spelled.year, digits.parse().ok()?).and(Some("")),
            _ => {
                let (date, rest) = split_number(word, "-/");
                self.date = Some(date.replace('/', "-").parse().ok()?);
                rest.strip_prefix(['T', 't']).or(rest.is_empty().then_some(""))
            }
        }
    }
}

fn split_number<'a>(word: &'a str, separators: &str) -> (&'a str, &'a str) {
    let end = word.find(|letter: char| !letter.is_ascii_digit() && !separators.contains(letter));
    word.split_at(end.unwrap_or(word.len()))
}

fn set_once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}
