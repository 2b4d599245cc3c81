//! The comparison operators of both formats.

use aspen_core::CompareOperator;

/// Parses an operator.
pub(super) fn parse(name: &str) -> Result<CompareOperator, String> {
    match name {
        "=" | "==" => Ok(CompareOperator::Equal),
        "!=" => Ok(CompareOperator::NotEqual),
        "<" => Ok(CompareOperator::Less),
        ">" => Ok(CompareOperator::Greater),
        other => Err(format!("unknown operator {other:?}; expected =, !=, < or >")),
    }
}
