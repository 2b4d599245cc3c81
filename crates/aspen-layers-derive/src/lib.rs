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

/// Implements the trait `DocumentType` for a struct with named fields. Fields have the names that
/// serde gives them, renamed ones too.
///
/// On a field:
/// * `#[document(id)]`: the document's id is the field as text.
/// * `#[document(index)]`: an index `by_FIELD` sorts documents by it; with `unique` instead, no two
///   documents may have the same value; with `each`, an array gives an entry for each element.
///
/// On the struct, each as often as there are such indexes, except the schema:
/// * `#[document(index(name = "board", fields(state, "author.name"), covering(title), only =
///   "priority > 3", unique))]`: an index of several fields, of fields within a field, or of some
///   documents alone. All but the name and the fields may be left out.
/// * `#[document(schema = function)]`: a function that answers the JSON Schema of the documents.
#[proc_macro_derive(DocumentType, attributes(document))]
pub fn derive_document_type(input: TokenStream) -> TokenStream {
    derive(&quote!(::aspen_layers::document), input)
}

/// The same macro for programs that depend on `aspen-db`, which exports it as `DocumentType`.
#[proc_macro_derive(DbDocumentType, attributes(document))]
pub fn derive_db_document_type(input: TokenStream) -> TokenStream {
    derive(&quote!(::aspen_db::document), input)
}

fn derive(home: &proc_macro2::TokenStream, input: TokenStream) -> TokenStream {
    let expanded =
        syn::parse::<DeriveInput>(input).and_then(|input| expand::document_type(home, &input));
    expanded.unwrap_or_else(syn::Error::into_compile_error).into()
}
