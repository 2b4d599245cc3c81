//! The implementation of the trait.

use std::collections::BTreeSet;

use proc_macro2::TokenStream;
use quote::quote;
use syn::ext::IdentExt;
use syn::{DeriveInput, LitStr};

use crate::attributes::{Index, OfType};
use crate::fields::{self, Field};

/// Implements `DocumentType` for a struct. `home` is the path of the module that has the trait.
pub(crate) fn document_type(home: &TokenStream, input: &DeriveInput) -> syn::Result<TokenStream> {
    let fields = fields::of(home, input)?;
    let attributes = OfType::read(&input.attrs)?;
    let id = id(home, &fields)?;
    let schema = attributes.schema.map(|schema| {
        quote! {
            fn schema() -> ::core::option::Option<#home::Json> {
                ::core::option::Option::Some(#schema())
            }
        }
    });
    let indexes = indexes(home, &fields, &attributes.indexes)?;
    let names = fields.iter().flat_map(Field::names);
    let flattened = fields.iter().filter_map(|field| field.flattened.as_ref());
    let plain = fields.iter().filter_map(|field| {
        let (name, (of_type, default)) = (field.names().next()?, field.plain.as_ref()?);
        Some(quote!(#home::Model::field_type::<#of_type>().named(#name, #default)))
    });
    let (name, (generics, arguments, bounds)) = (&input.ident, input.generics.split_for_impl());
    Ok(quote! {
        #[automatically_derived]
        #[allow(clippy::result_large_err)]
        impl #generics #home::DocumentType for #name #arguments #bounds {
            #id
            #schema
            fn model() -> #home::Model {
                let flattened = ::std::vec![#(#home::Model::of::<#flattened>()),*];
                #home::Model::of_struct::<Self>(&[#(#names),*], ::std::vec![#(#plain),*], flattened)
            }
            fn indexes() -> ::std::vec::Vec<#home::DocumentIndex> {
                ::std::vec![#(#indexes),*]
            }
        }
    })
}

fn id(home: &TokenStream, fields: &[Field]) -> syn::Result<Option<TokenStream>> {
    let mut ids = fields.iter().filter(|field| field.attributes.is_id).map(|field| &field.ident);
    let id = ids.next();
    if let Some(second) = ids.next() {
        return Err(syn::Error::new_spanned(second, "only one field can be the id"));
    }
    Ok(id.map(|id| {
        quote! {
            fn id(&self) -> ::core::result::Result<
                ::core::option::Option<#home::DocumentId>,
                #home::DocumentError,
            > {
                let text = ::std::string::ToString::to_string(&self.#id);
                #home::DocumentId::new(text).map(::core::option::Option::Some)
            }
        }
    }))
}

/// The indexes of single fields, and those that are written on the type.
fn indexes(
    home: &TokenStream,
    fields: &[Field],
    written: &[Index],
) -> syn::Result<Vec<TokenStream>> {
    let own = fields.iter().filter(|field| field.attributes.has_index());
    let mut indexes = own.map(|field| of_field(home, field)).collect::<syn::Result<Vec<_>>>()?;
    for index in written {
        indexes.push(of_type(home, fields, index)?);
    }
    let mut names = BTreeSet::new();
    if let Some((name, _)) = indexes.iter().find(|(name, _)| !names.insert(name.value())) {
        return Err(syn::Error::new_spanned(name, "another index has this name"));
    }
    Ok(indexes.into_iter().map(|(_, index)| index).collect())
}

fn of_field(home: &TokenStream, field: &Field) -> syn::Result<(LitStr, TokenStream)> {
    let name = LitStr::new(&format!("by_{}", field.ident.unraw()), field.ident.span());
    let mut path = field.path()?;
    if field.attributes.is_each {
        path.push_str("[*]");
    }
    let unique = field.attributes.is_unique.then(|| quote!(.unique()));
    let index = quote!(#home::DocumentIndex::new(#name).field(#path) #unique);
    Ok((name, index))
}

fn of_type(
    home: &TokenStream,
    fields: &[Field],
    index: &Index,
) -> syn::Result<(LitStr, TokenStream)> {
    let paths = |places: &[_]| {
        let paths = places.iter().map(|place| fields::path(fields, place));
        paths.collect::<syn::Result<Vec<String>>>()
    };
    let (sorted, covering) = (paths(&index.fields)?, paths(&index.covering)?);
    let (name, only) = (&index.name, index.only.iter());
    let unique = index.is_unique.then(|| quote!(.unique()));
    let expanded = quote! {
        #home::DocumentIndex::new(#name)
            #(.field(#sorted))*
            #(.covering(#covering))*
            #(.only(#only))*
            #unique
    };
    Ok((name.clone(), expanded))
}
