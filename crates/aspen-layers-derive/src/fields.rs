//! The fields of a type as its documents have them.

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use serde_derive_internals::ast::{Container, Data, Field as SerdeField, Style};
use serde_derive_internals::attr::Default as SerdeDefault;
use serde_derive_internals::{Ctxt, Derive};
use syn::spanned::Spanned;
use syn::{DeriveInput, Ident, Member};

use crate::attributes::{OfField, Place};

/// A field of a type.
pub(crate) struct Field {
    pub(crate) ident: Ident,
    pub(crate) attributes: OfField,
    /// Its name in documents; `None` when it is not there, or its own fields are instead.
    name: Option<String>,
    /// The other names under which serde reads it.
    aliases: Vec<String>,
    /// If its own fields are in documents instead: a type that has them.
    pub(crate) flattened: Option<TokenStream>,
    /// Its type and the function of its default, if nothing else decides how it is read.
    pub(crate) plain: Option<(TokenStream, TokenStream)>,
}

/// Reads the fields of a struct.
///
/// # Errors
/// When it is none, or its documents are not made of its fields.
pub(crate) fn of(home: &TokenStream, input: &DeriveInput) -> syn::Result<Vec<Field>> {
    let context = Ctxt::new();
    let private = Ident::new("__private", input.span());
    let container = Container::from_ast(&context, input, Derive::Serialize, &private);
    context.check()?;
    let error = |problem| Err(syn::Error::new_spanned(&input.ident, problem));
    let Some(Container { data: Data::Struct(Style::Struct, fields), attrs, .. }) = container else {
        return error("a document type must be a struct with named fields");
    };
    if attrs.transparent() || attrs.type_into().is_some() {
        return error("serde's `transparent` and `into` attributes are not supported");
    }
    // A generic or specially serialized type may not implement serde's traits.
    let is_plain = |field: &SerdeField<'_>| {
        let attributes = &field.attrs;
        attributes.serialize_with().or(attributes.deserialize_with()).is_none()
            && !(attributes.skip_serializing() || attributes.skip_deserializing())
            && input.generics.params.is_empty()
    };
    let is_converted = attrs.type_from().or(attrs.type_try_from()).is_some();
    let read = |field: &SerdeField<'_>| {
        let (of_type, mut read) = (field.ty.to_token_stream(), Field::read(field)?);
        let default = match field.attrs.default() {
            SerdeDefault::None if !attrs.default().is_none() => None,
            SerdeDefault::None => Some(quote!(::core::option::Option::None::<fn() -> #of_type>)),
            SerdeDefault::Default => {
                Some(some_function(&of_type, quote!(::core::default::Default::default)))
            }
            SerdeDefault::Path(path) => Some(some_function(&of_type, path.to_token_stream())),
        };
        if field.attrs.flatten() {
            read.flattened = Some(if is_plain(field) { of_type } else { quote!(#home::Json) });
        } else if is_plain(field) && !is_converted {
            read.plain = default.map(|default| (of_type, default));
        }
        Ok(read)
    };
    fields.iter().map(read).collect()
}

fn some_function(of_type: &TokenStream, path: TokenStream) -> TokenStream {
    quote!(::core::option::Option::Some::<fn() -> #of_type>(|| #path()))
}

impl Field {
    fn read(field: &SerdeField<'_>) -> syn::Result<Self> {
        let Member::Named(ident) = &field.member else {
            return Err(syn::Error::new_spanned(field.original, "the field has no name"));
        };
        let is_there = !field.attrs.skip_serializing() && !field.attrs.flatten();
        let name = is_there.then(|| field.attrs.name().serialize_name().value.clone());
        let attributes = OfField::read(&field.original.attrs)?;
        let aliases = field.attrs.aliases().iter().map(|alias| alias.value.clone());
        let aliases = aliases.filter(|alias| name.as_ref().is_some_and(|it| it != alias)).collect();
        Ok(Self { ident: ident.clone(), attributes, name, aliases, flattened: None, plain: None })
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.name.iter().chain(&self.aliases)
    }

    /// Its path in documents.
    pub(crate) fn path(&self) -> syn::Result<String> {
        let error = |problem| Err(syn::Error::new_spanned(&self.ident, problem));
        let is_plain = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-');
        match &self.name {
            None => error("this field is not in the document: serde skips or flattens it"),
            Some(name) if !name.is_empty() && name.chars().all(is_plain) => Ok(name.clone()),
            Some(name) if name.contains("']") => error("a field path cannot contain this name"),
            Some(name) => Ok(format!("['{name}']")),
        }
    }
}

/// The path of a place.
pub(crate) fn path(fields: &[Field], place: &Place) -> syn::Result<String> {
    match place {
        Place::Path(path) => {
            let (text, is_open) = (path.value(), fields.iter().any(|it| it.flattened.is_some()));
            let mut names = fields.iter().flat_map(Field::names);
            if is_open || text == "@id" || names.any(|name| name == first_name(&text)) {
                return Ok(text);
            }
            Err(syn::Error::new_spanned(
                path,
                "the struct stores no field with this path's first name",
            ))
        }
        Place::Field(ident) => match fields.iter().find(|field| field.ident == *ident) {
            Some(field) => field.path(),
            None => Err(syn::Error::new_spanned(ident, "the struct has no such field")),
        },
    }
}

fn first_name(path: &str) -> &str {
    let path = path.trim_start_matches(['$', '.']);
    let name = match path.strip_prefix("['") {
        Some(quoted) => quoted.split("']").next(),
        None => path.split(['.', '[']).next(),
    };
    name.unwrap_or(path)
}
