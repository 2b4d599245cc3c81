//! Macros that declare a message once for both of its encodings, so no generator is needed.

/// Declares messages. A field is `number name: type`, with `as "Name"` if JSON spells it otherwise.
/// The members of a `oneof` are optional fields, which have the same encodings.
macro_rules! messages {
    ($($name:ident { $($tag:tt $field:ident $(as $json:literal)?: $kind:tt),* $(,)? })+) => {$(
        message!($name [] $($tag $field $kind)*);

        #[allow(unused_variables, unused_mut, reason = "some messages have no fields")]
        impl Json for $name {
            fn write(&self, out: &mut String) {
                let mut object = json::ObjectWriter::new(out);
                $(object.field([$($json,)? stringify!($field)][0], &self.$field, names!($kind));)*
                object.finish();
            }

            fn read(value: serde_json::Value, _: json::Names) -> Result<Self, String> {
                let mut object = json::ObjectReader::new(value)?;
                Ok(Self {
                    $($field: object.field([$($json,)? stringify!($field)][0], names!($kind))?,)*
                })
            }
        }
    )+};
}

/// The names of an enum field's values.
macro_rules! names {
    ((enum $name:ident)) => {
        $name::NAMES
    };
    ([enum $name:ident]) => {
        $name::NAMES
    };
    ($other:tt) => {
        &[]
    };
}

/// Builds the struct one field at a time, because a macro cannot expand to an attribute.
macro_rules! message {
    ($name:ident [$(($tag:tt $field:ident $type:ty, $($wire:tt)+))*]) => {
        #[derive(Clone, PartialEq, prost::Message)]
        pub struct $name { $(#[prost($($wire)+, tag = $tag)] pub $field: $type,)* }
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident bytes $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field Bytes, bytes = "bytes")] $($rest)*);
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident string $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field String, string)] $($rest)*);
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident bool $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field bool, bool)] $($rest)*);
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident int64 $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field i64, int64)] $($rest)*);
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident uint64 $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field u64, uint64)] $($rest)*);
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident uint32 $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field u32, uint32)] $($rest)*);
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident (enum $values:ident) $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field i32, int32)] $($rest)*);
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident [enum $values:ident] $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field Vec<i32>, int32, repeated)] $($rest)*);
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident [bytes] $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field Vec<Bytes>, bytes = "bytes", repeated)]
            $($rest)*);
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident [string] $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field Vec<String>, string, repeated)] $($rest)*);
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident [$inner:ident] $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field Vec<$inner>, message, repeated)] $($rest)*);
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident (box $inner:ident) $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field Option<Box<$inner>>, message, boxed)] $($rest)*);
    };
    ($name:ident [$($done:tt)*] $tag:tt $field:ident $inner:ident $($rest:tt)*) => {
        message!($name [$($done)* ($tag $field Option<$inner>, message)] $($rest)*);
    };
}

/// Declares the values of enums, which count from 0. Fields hold any number, as on the wire.
macro_rules! enums {
    ($($name:ident { $($value:ident = $number:literal),+ })+) => {$(
        pub struct $name;

        impl $name {
            $(pub const $value: i32 = $number;)+
            pub(crate) const NAMES: json::Names = &[$(stringify!($value)),+];
        }
    )+};
}
