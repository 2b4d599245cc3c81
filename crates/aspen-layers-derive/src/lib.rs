//! The derive macro `DocumentType`, which tells a collection of documents the id, the schema and
//! the indexes of a Rust type.
//!
//! `aspen-layers` re-exports it, so no other crate needs this one. Its trait of the same name,
//! `aspen_layers::document::DocumentType`, has an example.
//!
//! Architecture invariant: it knows the names that `aspen_layers::document` gives to things and
//! nothing of what they do, for `aspen-layers` depends on it.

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
