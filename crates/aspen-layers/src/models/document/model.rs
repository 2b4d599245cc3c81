//! An application's description of its documents: the names, types and defaults of their fields.

mod declared_field;
mod describe;
mod kinds_of_types;
mod names;
mod probe;
mod tagged;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::OnceLock;

use serde::Deserialize;
use serde_json::Value;

use self::describe::RustType;
use self::tagged::TaggedEnum;
use super::field::{FieldPath, PathSegment};
use crate::FieldKind;
use crate::models::declared::{Fallback, VariantAliases};

/// The most fields whose kinds one model declares.
const MODEL_FIELDS_MAX: usize = 10_000;

/// The fields of a type's documents. A collection with a model refuses other names, and its queries
/// see the values that the type would have after reading a document.
#[derive(Clone, Debug, Deserialize)]
pub struct Model {
    pub(super) name: String,
    /// The first is that of the document. They refer to each other by position, so a type may
    /// contain itself.
    shapes: Vec<Shape>,
    /// Whether it also reads values of other types, such as `"7"` for a number.
    #[serde(default)]
    pub(super) coerces: bool,
    /// A document that a Rust type can read.
    #[serde(skip)]
    sample: Option<Value>,
    #[serde(skip)]
    rust_type: Option<RustType>,
    /// The same type, described again with the values of stored documents.
    #[serde(skip)]
    completed: OnceLock<Box<Self>>,
}

/// Reads a document into a Rust type, and returns it as that type writes it.
pub(super) type Reread = fn(&Value) -> Option<Value>;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Shape {
    #[serde(rename = "type")]
    pub(super) holds: ValueType,
    /// All of its values, if it is an enum.
    pub(super) choices: Vec<Value>,
    pub(super) members: Vec<Member>,
    /// The shape of a list's items, or of an object's other fields.
    pub(super) rest: Option<usize>,
    /// Whether the type reads more than it shows: an enum with aliases, or one that is tagged.
    #[serde(skip)]
    pub(super) is_vague: bool,
    /// The enums that its other fields belong to. Without one, any name may be such a field.
    #[serde(skip)]
    enums: Vec<TaggedEnum>,
    /// Whether it is an enum whose members are its variants.
    #[serde(skip)]
    has_variants: bool,
    #[serde(skip)]
    pub(super) variant_aliases: VariantAliases,
    #[serde(skip)]
    pub(super) doubtful: DoubtfulTexts,
    /// Whether no sample document could hold it, so that its defaults and aliases are unknown.
    #[serde(skip)]
    pub(super) is_unsampled: bool,
}

/// The texts in an enum or in its fields that it may read as others, apart from known aliases.
#[derive(Clone, Debug, Default)]
pub(super) struct DoubtfulTexts {
    pub(super) listed: Vec<Value>,
    /// The variant with `#[serde(other)]`, which any text may stand for.
    pub(super) catch_all: Option<Value>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Member {
    pub(super) name: String,
    /// Its name in the program, which queries and patches may use.
    attribute: Option<String>,
    pub(super) fallback: Fallback,
    pub(super) shape: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ValueType {
    #[default]
    Any,
    /// Stored in a form of the application's own, whose order says nothing.
    Opaque,
    Text,
    Number,
    Bool,
    Object,
    #[serde(untagged)]
    Kind(FieldKind),
}

impl fmt::Display for ValueType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Any => "values of any type",
            Self::Opaque => "values in a form of its own",
            Self::Text => "text",
            Self::Number => "numbers",
            Self::Bool => "booleans",
            Self::Object => "objects",
            Self::Kind(kind) => return write!(f, "values of kind {kind}"),
        })
    }
}

impl ValueType {
    pub(super) const LIST: Self = Self::Kind(FieldKind::List);

    pub(super) fn kind(self) -> Option<FieldKind> {
        if let Self::Kind(kind) = self { Some(kind) } else { None }
    }
}

impl Shape {
    /// Finds a field by its stored name, or else by its name in the program.
    fn member(&self, name: &str) -> Option<&Member> {
        let by_attribute = || self.members.iter().find(|it| it.attribute.as_deref() == Some(name));
        self.members.iter().find(|member| member.name == name).or_else(by_attribute)
    }

    /// Like [`Shape::member`], also by a former name.
    pub(super) fn member_or_alias(&self, name: &str) -> Option<&Member> {
        let has_alias = |member: &&Member| member.fallback.aliases.iter().any(|it| it == name);
        self.member(name).or_else(|| self.members.iter().find(has_alias))
    }

    /// Returns whether its values may have fields that are not among its members.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.holds, ValueType::Any | ValueType::Opaque)
            || self.holds == ValueType::Object && self.rest.is_some()
    }

    /// Returns whether a name that is not among its members may be that of a field.
    pub(super) fn may_have(&self, name: &str) -> bool {
        self.is_open() && (!self.knows_names() || self.enums.iter().any(|it| it.has_field(name)))
    }

    /// Lists the fields that some variants of its tagged enums have a default for.
    pub(super) fn variant_defaults(&self) -> impl Iterator<Item = (&String, &Fallback)> {
        self.enums.iter().flat_map(|it| &it.defaults)
    }

    /// Returns whether [`Shape::may_have`] is certain although the shape is open.
    pub(super) fn knows_names(&self) -> bool {
        self.has_variants || !self.enums.is_empty()
    }
}

impl Model {
    /// Returns a shape. One that is not described allows everything.
    pub(super) fn shape(&self, at: Option<usize>) -> &Shape {
        static ANY: Shape = Shape {
            holds: ValueType::Any,
            choices: Vec::new(),
            members: Vec::new(),
            rest: None,
            is_vague: false,
            enums: Vec::new(),
            has_variants: false,
            variant_aliases: BTreeMap::new(),
            doubtful: DoubtfulTexts { listed: Vec::new(), catch_all: None },
            is_unsampled: false,
        };
        at.and_then(|at| self.shapes.get(at)).unwrap_or(&ANY)
    }

    pub(super) fn reread(&self) -> Option<Reread> {
        self.rust_type.as_ref().map(|it| it.reread)
    }

    /// Returns the model that knows most about the type.
    pub(super) fn latest(&self) -> &Self {
        self.completed.get().map_or(self, |completed| completed)
    }

    /// Returns whether stored documents could show more about the type.
    pub(super) fn lacks_samples(&self) -> bool {
        self.completed.get().is_none() && self.shapes.iter().any(|shape| shape.is_unsampled)
    }

    /// Describes the type again, with these values to try where no usual one fits.
    pub(super) fn complete(&self, stored: &[Value]) {
        self.completed.get_or_init(|| Box::new(self.described_with(stored)));
    }

    /// Lists the paths that have a kind, outermost first. It does not follow a type into itself.
    pub(super) fn kinds(&self) -> Vec<(FieldPath, FieldKind)> {
        let (mut pending, mut next) = (vec![(Vec::new(), vec![0])], 0);
        let mut kinds = Vec::new();
        while let Some((path, trail)) =
            pending.get(next).filter(|_| next < MODEL_FIELDS_MAX).cloned()
        {
            next += 1;
            let shape = self.shape(trail.last().copied());
            kinds.extend(
                shape.holds.kind().map(|kind| (FieldPath { segments: path.clone() }, kind)),
            );
            let items = shape.rest.filter(|_| shape.holds == ValueType::LIST);
            let members =
                shape.members.iter().map(|it| (PathSegment::Name(it.name.clone()), it.shape));
            for (segment, inner) in members.chain(items.map(|items| (PathSegment::Each, items))) {
                if !trail.contains(&inner) && pending.len() < MODEL_FIELDS_MAX {
                    pending
                        .push(([&path[..], &[segment]].concat(), [&trail[..], &[inner]].concat()));
                }
            }
        }
        kinds.retain(|(path, _)| FieldPath::new(&path.to_string()).is_ok_and(|it| it == *path));
        kinds
    }
}
