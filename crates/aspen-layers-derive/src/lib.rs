//! The `DocumentType` derive macro, which declares a Rust type's document id, schema and indexes.
//!
//! You do not need to depend on this crate directly: use the macro through `aspen-db` or
//! `aspen-layers`. See the `aspen_layers::document::DocumentType` trait for an example.
//!
//! Architecture invariant: this crate refers to the items in `aspen_layers::document` only by name
//! and knows nothing about their behaviour, because `aspen-layers` depends on it.

use proc_macro::TokenStream;
use quote::quote;
use syn::DeriveInput;

mod attributes;
mod expand;
mod fields;
#[cfg(test)]
mod tests;

/// Implements the `DocumentType` trait for a struct with named fields. Fields are named as serde
/// serializes them, including any renames.
///
/// On a field:
/// * `#[document(id)]`: uses the field, converted to a string, as the document id.
/// * `#[document(index)]`: adds an index `by_FIELD` that sorts documents by the field. Use `unique`
///   instead to reject duplicate values, or `each` to index every element of an array.
///
/// On the struct (`index` may be repeated, `schema` may not):
/// * `#[document(index(name = "board", fields(state, "author.name"), covering(title), only =
///   "priority > 3", unique))]`: adds a compound index, an index on nested fields, or a partial
///   index. Only `name` and `fields` are required. A path's first name is checked when this
///   compiles, and the names in nested types when the collection is opened.
/// * `#[document(schema = function)]`: names a function that returns the documents' JSON Schema.
#[proc_macro_derive(DocumentType, attributes(document))]
pub fn derive_document_type(input: TokenStream) -> TokenStream {
    derive(&quote!(::aspen_layers::document), input)
}

/// The same macro for applications that depend on `aspen-db`, which exports it as `DocumentType`.
#[proc_macro_derive(DbDocumentType, attributes(document))]
pub fn derive_db_document_type(input: TokenStream) -> TokenStream {
    derive(&quote!(::aspen_db::document), input)
}

fn derive(home: &proc_macro2::TokenStream, input: TokenStream) -> TokenStream {
    let expanded =
        syn::parse::<DeriveInput>(input).and_then(|input| expand::document_type(home, &input));
    expanded.unwrap_or_else(syn::Error::into_compile_error).into()
}
