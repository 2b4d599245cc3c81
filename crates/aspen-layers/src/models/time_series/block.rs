//! Compressed blocks of points: delta-of-delta times and XORed values.
//!
//! After Pelkonen et al., "Gorilla: A Fast, Scalable, In-Memory Time Series Database" (VLDB 2015),
//! section 4.1, with two changes for nanoseconds: times are counted in the largest power of ten
//! that divides all their distances, so that whole seconds cost what they cost there, and the
//! classes of the delta of delta go up to 64 bits. Published codecs count seconds in 32 bits or
//! support integers only. `docs/format.md` has the bytes.

use super::bits::{BitReader, BitWriter};
use super::point::Point;

/// The maximum number of points in a block. Larger blocks mean fewer keys and reads, but each fold
/// rewrites a whole block.
pub const BLOCK_POINTS_MAX: usize = 1_024;

/// The longest encoded block: its head and first point, then at most 69 bits of time and 77 of
/// value a point.
const BLOCK_BYTES_MAX: usize = 20 + BLOCK_POINTS_MAX * (69 + 77) / 8 + 1;

const _: () = assert!(BLOCK_BYTES_MAX <= aspen_core::VALUE_BYTES_MAX);

/// The first byte of a block.
const FORMAT: u8 = 1;

/// Bytes before the bits: format, count, unit, first time, first value.
const HEAD_BYTES: usize = 20;

/// 10 to the 18th is the largest power that fits a distance of times.
const UNIT_EXPONENT_MAX: u8 = 18;

/// The bits of a delta of delta by the number of ones in front of it.
const CLASS_BITS: [u32; 6] = [0, 7, 12, 20, 32, 64];

/// Encodes points: 1 to [`BLOCK_POINTS_MAX`], at growing times.
pub(crate) fn encode(points: &[Point]) -> Vec<u8> {
    let Some(first) = points.first() else { return Vec::new() };
    let exponent = unit_exponent(points);
    let mut head = Vec::with_capacity(HEAD_BYTES + 4 * points.len());
    head.push(FORMAT);
    head.extend_from_slice(&(points.len() as u16).to_be_bytes());
    head.push(exponent);
    head.extend_from_slice(&first.at_ns.to_be_bytes());
    head.extend_from_slice(&first.value.to_bits().to_be_bytes());
    let mut writer = BitWriter::after(head);
    let (mut times, mut values) = (TimeCodec::new(first.at_ns), ValueCodec::new(first.value));
    let unit = 10_i64.pow(u32::from(exponent));
    for point in &points[1..] {
        times.write(point.at_ns, unit, &mut writer);
        values.write(point.value, &mut writer);
    }
    writer.finish()
}

/// Decodes what [`encode`] has made; anything else is an error that says what is wrong.
pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<Point>, &'static str> {
    let (head, bits) = bytes.split_at_checked(HEAD_BYTES).ok_or("a block is truncated")?;
    let count = usize::from(u16::from_be_bytes([head[1], head[2]]));
    if head[0] != FORMAT || head[3] > UNIT_EXPONENT_MAX {
        return Err("a block has an unknown format");
    }
    if count == 0 || count > BLOCK_POINTS_MAX {
        return Err("a block has no points, or more than BLOCK_POINTS_MAX");
    }
    let number = |at: usize| head[at..at + 8].iter().fold(0, |n, b| (n << 8) | u64::from(*b));
    let first = checked(Point::new(number(4).cast_signed(), f64::from_bits(number(12))))?;
    let (mut times, mut values) = (TimeCodec::new(first.at_ns), ValueCodec::new(first.value));
    let unit = 10_i64.pow(u32::from(head[3]));
    let mut reader = BitReader::new(bits);
    let mut points = Vec::with_capacity(count);
    points.push(first);
    for _ in 1..count {
        let before = times.last;
        let at_ns = times.read(unit, &mut reader).ok_or("a block is truncated")?;
        let value = values.read(&mut reader).ok_or("a block is truncated")?;
        if at_ns <= before {
            return Err("a block's timestamps are not increasing");
        }
        points.push(checked(Point::new(at_ns, value))?);
    }
    match reader.is_at_end() {
        true => Ok(points),
        false => Err("a block has trailing bytes"),
    }
}

fn checked(point: Point) -> Result<Point, &'static str> {
    point.validate().map(|()| point).map_err(|_| "a block contains an invalid point")
}

/// The exponent of the largest power of ten that divides the distance of every point to the first.
fn unit_exponent(points: &[Point]) -> u8 {
    let first = points[0].at_ns;
    let mut exponent = UNIT_EXPONENT_MAX;
    let mut unit = 10_u64.pow(u32::from(exponent));
    for point in &points[1..] {
        let distance = point.at_ns.abs_diff(first);
        while !distance.is_multiple_of(unit) {
            exponent -= 1;
            unit /= 10;
        }
    }
    exponent
}

/// The state of the codec of times.
struct TimeCodec {
    last: i64,
    /// The last distance, in units.
    delta: i64,
}

impl TimeCodec {
    fn new(first: i64) -> Self {
        Self { last: first, delta: 0 }
    }

    fn write(&mut self, at_ns: i64, unit: i64, writer: &mut BitWriter) {
        // The distance of the earliest to the latest time wraps around, and so it does in `read`.
        let delta = (at_ns.abs_diff(self.last) / unit.unsigned_abs()).cast_signed();
        let change = zigzag(delta.wrapping_sub(self.delta));
        let bits = 64 - change.leading_zeros();
        let class = CLASS_BITS.iter().position(|class| bits <= *class).unwrap_or(5);
        let ones = (1 << class) - 1;
        match class {
            5 => writer.write(ones, 5),
            _ => writer.write(ones << 1, class as u32 + 1),
        }
        writer.write(change, CLASS_BITS[class]);
        (self.last, self.delta) = (at_ns, delta);
    }

    fn read(&mut self, unit: i64, reader: &mut BitReader<'_>) -> Option<i64> {
        let class = reader.read_ones(5)? as usize;
        let change = unzigzag(reader.read(CLASS_BITS[class])?);
        self.delta = self.delta.wrapping_add(change);
        self.last = self.last.wrapping_add(self.delta.wrapping_mul(unit));
        Some(self.last)
    }
}

/// Small numbers of either sign as small numbers without one.
fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

fn unzigzag(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -((number & 1).cast_signed())
}

/// The state of the codec of values.
struct ValueCodec {
    last: u64,
    /// How many zeros come before and after the changed bits whose position was written last. No
    /// change fits the initial values.
    leading: u32,
    trailing: u32,
}

impl ValueCodec {
    fn new(first: f64) -> Self {
        Self { last: first.to_bits(), leading: 64, trailing: 64 }
    }

    fn write(&mut self, value: f64, writer: &mut BitWriter) {
        let change = value.to_bits() ^ self.last;
        self.last = value.to_bits();
        if change == 0 {
            return writer.write(0, 1);
        }
        // The field of the leading zeros has 5 bits.
        let (leading, trailing) = (change.leading_zeros().min(31), change.trailing_zeros());
        if leading >= self.leading && trailing >= self.trailing {
            writer.write(0b10, 2);
        } else {
            (self.leading, self.trailing) = (leading, trailing);
            writer.write(0b11, 2);
            writer.write(u64::from(leading), 5);
            writer.write(u64::from(64 - leading - trailing - 1), 6);
        }
        writer.write(change >> self.trailing, 64 - self.leading - self.trailing);
    }

    fn read(&mut self, reader: &mut BitReader<'_>) -> Option<f64> {
        match reader.read_ones(2)? {
            0 => return Some(f64::from_bits(self.last)),
            1 => {}
            _ => {
                self.leading = reader.read(5)? as u32;
                let length = reader.read(6)? as u32 + 1;
                self.trailing = 64_u32.checked_sub(self.leading + length)?;
            }
        }
        let length = 64_u32.checked_sub(self.leading + self.trailing)?;
        self.last ^= reader.read(length)? << self.trailing;
        Some(f64::from_bits(self.last))
    }
}

#[cfg(test)]
mod tests;
