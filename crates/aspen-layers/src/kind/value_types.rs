//! Rust's times, decimals and UUIDs as keys and as operands of filters.

use super::FieldKind;
use super::time::LOCAL;
use crate::tuple::{
    Element, PackElement, PackError, Packer, Tuple, UnpackElement, UnpackError, UnpackReason,
    Unpacker, Uuid,
};

/// Returns the name of the kind and the form, so that a filter knows what it is given.
fn operand<T: TextValue>(value: &T) -> Element {
    let text = value.to_text();
    match T::KIND.parse() {
        Ok(FieldKind::Uuid) => Uuid::parse(&text).into(),
        kind => {
            let form = kind.ok().and_then(|kind| kind.form_of_text(&text));
            Tuple::new().with(T::KIND).with(form.unwrap_or(text.into())).into()
        }
    }
}

fn key<T: TextValue>(value: &T) -> Result<Element, PackError> {
    let text = value.to_text();
    let key = T::KIND.parse().ok().and_then(|kind| match kind {
        FieldKind::Uuid => Uuid::parse(&text).map(Element::from),
        kind => match kind.form_of_text(&text)? {
            Element::String(form) => Some(form.strip_prefix(LOCAL).unwrap_or(&form).into()),
            form => Some(form),
        },
    });
    key.ok_or(PackError::TimeOutOfRange)
}

fn unpack<T: TextValue>(unpacker: &mut Unpacker<'_>) -> Result<T, UnpackError> {
    let offset = unpacker.offset();
    let element = Element::unpack_element(unpacker)?;
    let text = match &element {
        Element::Uuid(uuid) => Some(uuid.to_string()),
        form => T::KIND.parse().ok().and_then(|kind: FieldKind| kind.text(form)),
    };
    let reason = UnpackReason::OtherType { expected: T::KIND, found: element.type_name() };
    text.and_then(|text| T::from_text(&text)).ok_or(UnpackError { offset, reason })
}

macro_rules! elements {
    ($($type:ty),*) => {$(
        impl From<$type> for Element {
            fn from(value: $type) -> Self {
                operand(&value)
            }
        }

        impl From<&$type> for Element {
            fn from(value: &$type) -> Self {
                operand(value)
            }
        }

        impl PackElement for $type {
            fn pack_element(&self, packer: &mut Packer) -> Result<(), PackError> {
                key(self)?.pack_element(packer)
            }
        }

        impl UnpackElement for $type {
            fn unpack_element(unpacker: &mut Unpacker<'_>) -> Result<Self, UnpackError> {
                unpack(unpacker)
            }
        }
    )*};
}

aspen_core::for_text_values!(elements);
