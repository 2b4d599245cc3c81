//! Numbers as spreadsheets write them.

/// Separators of thousands that never mark the fraction.
const GROUP_MARKS: [char; 5] = [' ', '\u{a0}', '\u{202f}', '\'', '’'];

/// Floats hold every whole number below this one.
pub(super) const EXACT_FLOATS_END: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// Parses a number with this decimal mark, whose thousands may be grouped.
pub fn parse_number(cell: &str, mark: char) -> Option<f64> {
    let other = if mark == '.' { ',' } else { '.' };
    let (whole, fraction) = cell.split_at(cell.find([mark, 'e', 'E']).unwrap_or(cell.len()));
    let digits = whole.strip_prefix(['-', '+']).unwrap_or(whole);
    if let Some(group_mark) = digits.chars().find(|character| !character.is_ascii_digit()) {
        let mut groups = digits.split(group_mark);
        let first = groups.next()?;
        let is_three_digits =
            |group: &str| group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit());
        let is_grouped = (group_mark == other || GROUP_MARKS.contains(&group_mark))
            && (1..=3).contains(&first.len())
            && !first.starts_with('0')
            && !cell.contains(['e', 'E'])
            && groups.all(is_three_digits);
        is_grouped.then_some(())?;
    }
    let whole = whole.chars().filter(|it| it.is_ascii_digit() || matches!(it, '-' | '+'));
    let fraction = (!fraction.contains(other)).then(|| fraction.replace(mark, "."))?;
    whole.chain(fraction.chars()).collect::<String>().parse().ok()
}

/// Returns a cell's number with this decimal mark, if it is finite.
pub(super) fn finite(cell: &str, mark: char) -> Option<f64> {
    let plain = if mark == '.' || !cell.contains('.') { cell.parse().ok() } else { None };
    plain.or_else(|| parse_number(cell, mark)).filter(|number| number.is_finite())
}

/// Returns whether a cell is like `1,250` or `555 123`, whose meaning depends on the locale.
pub(super) fn is_ambiguous(cell: &str) -> bool {
    let differ =
        || finite(cell, '.').zip(finite(cell, ',')).is_some_and(|(point, comma)| point != comma);
    cell.contains(' ') || (cell.contains(['.', ',']) && differ())
}

/// Returns whether a cell is a signed 64-bit integer, written as it would be printed. SQL would
/// round a larger one.
pub(super) fn is_plain_integer(cell: &str) -> bool {
    cell.parse::<i64>().is_ok_and(|number| number.to_string() == cell)
}

/// Returns whether storing a cell as `number` would lose something: the leading zero of a postal
/// code, the plus of a phone number, or digits.
pub(super) fn is_lossy(cell: &str, number: f64) -> bool {
    let unsigned = cell.trim_start_matches(['-', '+']);
    let mantissa = unsigned.bytes().take_while(|byte| !matches!(byte, b'e' | b'E'));
    let digits = mantissa.filter(u8::is_ascii_digit).skip_while(|digit| *digit == b'0');
    let count = digits.clone().count();
    if matches!(unsigned.as_bytes(), [b'0', b'0'..=b'9', ..]) || (number == 0.0 && count > 0) {
        return true;
    }
    if !cell.contains(['.', ',', 'e', 'E']) {
        return number.abs() >= EXACT_FLOATS_END || (cell.starts_with('+') && count > 6);
    }
    if count <= f64::DIGITS as usize {
        return false;
    }
    // Programs print floats either in their shortest form or with a fixed number of digits.
    let digits: String = digits.map(char::from).collect();
    let digits = digits.trim_end_matches('0');
    let matches = |printed: String| printed.replace('.', "").starts_with(digits);
    let (number, precision) = (number.abs(), digits.len().min(100) - 1);
    !matches(format!("{number:e}")) && !matches(format!("{number:.precision$e}"))
}

/// Returns whether a cell is a number with a unit, a currency or an unusual sign, such as `5 kg`,
/// `$5` or `(5)`.
pub(super) fn is_decorated(cell: &str) -> bool {
    let with_unit = cell.rsplit_once(' ').filter(|(_, unit)| unit.chars().count() <= 4);
    let bare = with_unit
        .map_or(cell, |(number, _)| number)
        .trim_matches(|character: char| !character.is_alphanumeric());
    finite(bare, '.').or_else(|| finite(bare, ',')).is_some()
}
