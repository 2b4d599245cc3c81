//! The attributes `#[document(…)]` of a document type.

use syn::meta::ParseNestedMeta;
use syn::parse::{Parse, ParseStream};
use syn::punctuated::Punctuated;
use syn::{Attribute, Ident, LitStr, Path, Token};

/// Of a type.
#[derive(Default)]
pub(crate) struct OfType {
    pub(crate) schema: Option<Path>,
    pub(crate) indexes: Vec<Index>,
}

/// An index as written on a type.
pub(crate) struct Index {
    pub(crate) name: LitStr,
    pub(crate) fields: Vec<Place>,
    pub(crate) covering: Vec<Place>,
    pub(crate) only: Option<LitStr>,
    pub(crate) is_unique: bool,
}

/// A field of the type, or a path into the document.
pub(crate) enum Place {
    Field(Ident),
    Path(LitStr),
}

/// Of a field.
#[derive(Default)]
pub(crate) struct OfField {
    pub(crate) is_id: bool,
    pub(crate) is_indexed: bool,
    pub(crate) is_unique: bool,
    pub(crate) is_each: bool,
}

impl OfType {
    pub(crate) fn read(attributes: &[Attribute]) -> syn::Result<Self> {
        let mut read = Self::default();
        each(attributes, |meta| {
            if meta.path.is_ident("schema") {
                match read.schema.replace(meta.value()?.parse()?) {
                    Some(_) => Err(meta.error("duplicate `schema` attribute")),
                    None => Ok(()),
                }
            } else if meta.path.is_ident("index") {
                read.indexes.push(Index::read(&meta)?);
                Ok(())
            } else {
                Err(meta.error("expected `schema = FUNCTION` or `index(…)`"))
            }
        })?;
        Ok(read)
    }
}

impl Index {
    fn read(meta: &ParseNestedMeta<'_>) -> syn::Result<Self> {
        let (mut name, mut fields, mut covering) = (None, Vec::new(), Vec::new());
        let (mut only, mut is_unique) = (None, false);
        meta.parse_nested_meta(|part| {
            match part.path.get_ident().map(Ident::to_string).as_deref() {
                Some("name") => name = Some(part.value()?.parse()?),
                Some("fields") => fields = places(&part)?,
                Some("covering") => covering = places(&part)?,
                Some("only") => only = Some(part.value()?.parse()?),
                Some("unique") => is_unique = true,
                _ => {
                    let known = "`name`, `fields`, `covering`, `only` or `unique`";
                    return Err(part.error(format!("expected {known}")));
                }
            }
            Ok(())
        })?;
        match name {
            Some(name) if !fields.is_empty() => {
                Ok(Self { name, fields, covering, only, is_unique })
            }
            _ => Err(meta.error("an index requires a name and fields: name = \"…\", fields(…)")),
        }
    }
}

impl OfField {
    pub(crate) fn read(attributes: &[Attribute]) -> syn::Result<Self> {
        let mut read = Self::default();
        each(attributes, |meta| {
            let flag = match meta.path.get_ident().map(Ident::to_string).as_deref() {
                Some("id") => &mut read.is_id,
                Some("index") => &mut read.is_indexed,
                Some("unique") => &mut read.is_unique,
                Some("each") => &mut read.is_each,
                _ => return Err(meta.error("expected `id`, `index`, `unique` or `each`")),
            };
            *flag = true;
            Ok(())
        })?;
        Ok(read)
    }

    /// Whether the field has an index of its own.
    pub(crate) fn has_index(&self) -> bool {
        self.is_indexed || self.is_unique || self.is_each
    }
}

impl Parse for Place {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        match input.peek(LitStr) {
            true => input.parse().map(Self::Path),
            false => input.parse().map(Self::Field),
        }
    }
}

fn places(meta: &ParseNestedMeta<'_>) -> syn::Result<Vec<Place>> {
    let within;
    syn::parenthesized!(within in meta.input);
    let places = Punctuated::<Place, Token![,]>::parse_terminated(&within)?;
    Ok(places.into_iter().collect())
}

/// Reads the parts of every `#[document(…)]`.
fn each(
    attributes: &[Attribute],
    mut read: impl FnMut(ParseNestedMeta<'_>) -> syn::Result<()>,
) -> syn::Result<()> {
    let mut ours = attributes.iter().filter(|attribute| attribute.path().is_ident("document"));
    ours.try_for_each(|attribute| attribute.parse_nested_meta(&mut read))
}
