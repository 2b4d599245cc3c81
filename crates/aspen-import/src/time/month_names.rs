//! Dates with English month names.

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// Rewrites `Jan 1 2000`, `Sat, 01-Jan-2000 10:00` or `January 2000` as `2000-1-1 HH:MM`.
pub(super) fn to_numeric(cell: &str) -> Option<String> {
    let (date, time) = match cell.find(':') {
        Some(colon) => cell.split_at(cell[..colon].rfind(' ')?),
        None => (cell, " 00:00"),
    };
    let date = date.to_ascii_lowercase();
    let mut words: Vec<&str> = date.split([' ', ',', '-', '/', '.']).collect();
    words.retain(|word| !word.is_empty() && position(&WEEKDAYS, word).is_none());
    let (at, month) =
        words.iter().enumerate().find_map(|(at, word)| Some((at, position(&MONTHS, word)? + 1)))?;
    words.remove(at);
    let year =
        words.remove(words.iter().position(|word| word.len() == 4 && word.parse::<u16>().is_ok())?);
    let day = words.pop().unwrap_or("1");
    let day = ["st", "nd", "rd", "th"].iter().find_map(|end| day.strip_suffix(end)).unwrap_or(day);
    words.is_empty().then(|| format!("{year}-{month}-{day}{time}"))
}

fn position(names: &[&str], word: &str) -> Option<usize> {
    names.iter().position(|name| word.len() >= 3 && name.starts_with(word))
}
