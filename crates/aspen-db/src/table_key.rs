//! The types that can be keys of a table.

use aspen_layers::tuple::{Element, PackElement, UnpackElement, Uuid};
use bytes::Bytes;

/// A key type of a [`Table`](crate::Table): a string, bytes, an integer other than `usize` and
/// `isize`, a float, a `bool`, a [`Uuid`], a time or a decimal, or a tuple of up to six of them.
/// Keys sort as their values do. [`Element`] holds a key of any of these types.
///
/// For a type of your own, implement [`PackElement`], [`UnpackElement`] and `AsKey<Self>`.
pub trait TableKey: UnpackElement + 'static {}

impl<K: UnpackElement + 'static> TableKey for K {}

/// A value that can stand for a key of type `K`: the key, a reference to it, or a borrowed form
/// such as `&str` for `String`.
pub trait AsKey<K>: PackElement {}

/// A tuple key, whose entries can be read by their first element.
pub trait CompositeKey: TableKey {
    /// The type of the first element.
    type First;
}

impl<K, Q: AsKey<K> + ?Sized> AsKey<K> for &Q {}
impl AsKey<String> for str {}
impl AsKey<Vec<u8>> for [u8] {}
impl AsKey<Bytes> for [u8] {}
impl<const N: usize> AsKey<Vec<u8>> for [u8; N] {}
impl<const N: usize> AsKey<Bytes> for [u8; N] {}

macro_rules! scalars {
    ($($type:ty),*) => { $(impl AsKey<$type> for $type {})* };
}

scalars!(i8, i16, i32, i64, i128, u8, u16, u32, u64, u128, f32, f64, bool);
scalars!(String, Vec<u8>, Bytes, Uuid, Element);

impl CompositeKey for Element {
    type First = Self;
}

macro_rules! tuples {
    ($(($($key:ident $given:ident),*))*) => {
        $(
            impl<K, Q: AsKey<K>, $($key, $given: AsKey<$key>),*> AsKey<(K, $($key),*)>
                for (Q, $($given),*) {}

            impl<K: TableKey, $($key: TableKey),*> CompositeKey for (K, $($key),*) {
                type First = K;
            }
        )*
    };
}

tuples! {
    (K1 Q1)
    (K1 Q1, K2 Q2)
    (K1 Q1, K2 Q2, K3 Q3)
    (K1 Q1, K2 Q2, K3 Q3, K4 Q4)
    (K1 Q1, K2 Q2, K3 Q3, K4 Q4, K5 Q5)
}

aspen_core::for_text_values!(scalars);
