//! The form of decimal numbers.
//!
//! A decimal that is the shortest text of a float has the form `(float)`, as a JSON number has. Any
//! other lies between two of those, and has the form `(float below, exponent, digits)`.

use crate::tuple::{Element, Tuple};

/// The number `0.DIGITS * 10^exponent`. The digits have no zero at either end.
#[derive(PartialEq, Eq)]
pub(crate) struct Decimal {
    is_negative: bool,
    exponent: i64,
    digits: String,
}

impl Decimal {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = [whole, fraction].concat();
        if all.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let leading = all.len() - all.trim_start_matches('0').len();
        let exponent = i64::from(exponent.parse::<i32>().ok()?) + whole.len() as i64;
        Some(match all.trim_matches('0') {
            "" => Self { is_negative: false, exponent: 0, digits: String::new() },
            digits => Self {
                is_negative: text.starts_with('-'),
                exponent: exponent - leading as i64,
                digits: digits.to_owned(),
            },
        })
    }

    /// Returns whether this is a float, printed with as many digits as this has.
    #[cfg(feature = "documents")]
    pub(crate) fn is_print_of(&self, float: f64) -> bool {
        let precision = self.digits.len().saturating_sub(1);
        let is_same = |text: String| Self::parse(&text).is_some_and(|other| other == *self);
        // No float has more than 767 digits.
        is_same(format!("{float:e}")) || precision < 800 && is_same(format!("{float:.precision$e}"))
    }

    /// Returns a pair that orders the decimals of one sign.
    fn sort_key(&self) -> (i64, String) {
        match self.is_negative {
            false => (self.exponent, self.digits.clone()),
            true => (-self.exponent, complement(&self.digits) + "~"),
        }
    }
}

fn complement(digits: &str) -> String {
    digits.bytes().filter(u8::is_ascii_digit).map(|it| char::from(b'9' - it + b'0')).collect()
}

pub(super) fn form(text: &str) -> Option<Element> {
    let decimal = Decimal::parse(text)?;
    if decimal.digits.is_empty() {
        return Some(Tuple::new().with(0.0).into());
    }
    let nearest = text.parse::<f64>().ok().filter(|float| float.is_normal())?;
    let (own, shortest) = (decimal.sort_key(), Decimal::parse(&format!("{nearest:e}"))?.sort_key());
    let below = if own < shortest { nearest.next_down() } else { nearest };
    let form = Tuple::new().with(below);
    Some(if own == shortest { form } else { form.with(own.0).with(own.1) }.into())
}

/// Returns the number without an exponent.
pub(super) fn text(form: &Tuple) -> Option<String> {
    let (sign, exponent, digits) = match form.elements() {
        [Element::Double(float)] => return Some(float.to_string()),
        [Element::Double(below), Element::Integer(exponent), Element::String(digits)] => {
            let exponent = i64::from(i16::try_from(exponent).ok()?);
            match *below < 0.0 {
                false => ("", exponent, digits.clone()),
                true => ("-", -exponent, complement(digits)),
            }
        }
        _ => return None,
    };
    let places = exponent.unsigned_abs() as usize;
    Some(match digits.split_at_checked(places) {
        _ if exponent <= 0 => format!("{sign}0.{}{digits}", "0".repeat(places)),
        Some((whole, fraction)) if !fraction.is_empty() => format!("{sign}{whole}.{fraction}"),
        _ => format!("{sign}{digits:0<places$}"),
    })
}
