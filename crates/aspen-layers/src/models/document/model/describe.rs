//! Finds the model of a Rust type by trying how it deserializes.
//!
//! This sees every serde attribute, also in nested types that derive nothing of Aspen's. Their
//! defaults come from reading a sample document without the field, and writing it again.

mod enums;
mod rereading;

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::OnceLock;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::declared_field::{DeclaredField, reread};
use super::kinds_of_types::{kind_of, samples};
use super::probe::{Probe, Request, Seen};
use super::tagged::escaped;
use super::{Member, Model, Reread, Shape, ValueType};
use crate::FieldKind;
use crate::models::declared::Missing;

/// Bounds the types that contain themselves without a struct or an enum in between.
const DESCRIBED_DEPTH_MAX: usize = 32;

impl Model {
    /// Returns the model of a type.
    pub fn of<T: Serialize + DeserializeOwned>() -> Self {
        Self::of_struct::<T>(&[], Vec::new(), Vec::new())
    }

    /// For the derive macro, which also knows a struct's `names` and fields.
    #[doc(hidden)]
    pub fn of_struct<T: Serialize + DeserializeOwned>(
        names: &'static [&'static str],
        fields: Vec<Option<DeclaredField>>,
        flattened: Vec<Self>,
    ) -> Self {
        let rust_type = RustType {
            name: std::any::type_name::<T>(),
            enter: |probe| drop(probe.enter(PhantomData::<T>)),
            reread: reread::<T>,
            names,
            fields: fields.into_iter().flatten().collect(),
            flattened,
        };
        rust_type.describe(&[])
    }

    pub(super) fn described_with(&self, stored: &[Value]) -> Self {
        let Some(mut rust_type) = self.rust_type.clone() else { return self.clone() };
        rust_type.flattened.iter_mut().for_each(|inner| *inner = inner.described_with(stored));
        rust_type.describe(stored)
    }
}

/// All that is needed to describe a type.
#[derive(Clone, Debug)]
pub(super) struct RustType {
    name: &'static str,
    enter: fn(Probe<'_, '_>),
    pub(super) reread: Reread,
    names: &'static [&'static str],
    fields: Vec<DeclaredField>,
    flattened: Vec<Model>,
}

impl RustType {
    fn describe(self, stored: &[Value]) -> Model {
        let flattened = &self.flattened;
        let mut describer = Describer {
            enter: self.enter,
            reread: self.reread,
            fields: self.fields.clone(),
            own_names: (!flattened.is_empty()).then_some(self.names),
            candidates: [&samples()[..], stored].concat(),
            shapes: Vec::new(),
            samples: Vec::new(),
            known: BTreeMap::new(),
            structs: Vec::new(),
            defaulted: Vec::new(),
            enums: Vec::new(),
            tagged: Vec::new(),
        };
        describer.describe(&Path::default());
        let mut roots = flattened.iter().map(|inner| inner.shape(Some(0)));
        if roots.all(|root| !root.is_open() || !root.enums.is_empty()) {
            let enums = flattened.iter().flat_map(|inner| &inner.shape(Some(0)).enums);
            describer.shapes[0].enums.extend(enums.cloned());
        }
        flattened.iter().for_each(|inner| describer.flatten(inner.clone()));
        describer.finish(self)
    }
}

#[derive(Clone, Default)]
struct Path {
    steps: Vec<Value>,
    /// The shape that each step leaves.
    parents: Vec<usize>,
}

impl Path {
    fn then(&self, parent: usize, step: impl Into<Value>) -> Self {
        let mut path = self.clone();
        path.steps.push(step.into());
        path.parents.push(parent);
        path
    }

    fn pointer(&self) -> String {
        let step = |step: &Value| if step.is_null() { "0".to_owned() } else { name_of(step) };
        self.steps.iter().map(|it| format!("/{}", escaped(&step(it)))).collect()
    }
}

fn name_of(step: &Value) -> String {
    step.as_str().map_or_else(|| step.to_string(), str::to_owned)
}

struct Describer {
    enter: fn(Probe<'_, '_>),
    reread: Reread,
    fields: Vec<DeclaredField>,
    own_names: Option<&'static [&'static str]>,
    candidates: Vec<Value>,
    shapes: Vec<Shape>,
    /// A value of each shape, which may lack the fields that have none.
    samples: Vec<Option<Value>>,
    /// The shapes of structs and enums, by their types and names.
    known: BTreeMap<(&'static str, &'static [&'static str]), usize>,
    structs: Vec<(Path, usize)>,
    /// The fields that may have a default: their struct's path and shape, their place in it, and
    /// whether they are optional.
    defaulted: Vec<(Path, usize, usize, bool)>,
    enums: Vec<(Path, usize)>,
    /// The enums with a tag, and samples of each variant, as far as there are any.
    tagged: Vec<(Path, usize, Vec<Option<Value>>)>,
}

impl Describer {
    fn probe(&self, path: &Path, value: Option<&Value>) -> Seen {
        let mut seen = Seen::default();
        // An application's own deserializer may panic at a sample.
        let probe = Probe { path: &path.steps, value, seen: &mut seen };
        drop(catch_unwind(AssertUnwindSafe(|| (self.enter)(probe))));
        seen
    }

    fn refusal(&self, path: &Path, value: &Value) -> Option<String> {
        self.probe(path, Some(value)).verdict.unwrap_or(Err(String::new())).err()
    }

    fn accepted(&self, path: &Path, is_wanted: impl Fn(&Value) -> bool) -> Option<Value> {
        let mut wanted = self.candidates.iter().filter(|value| is_wanted(value));
        wanted.find(|value| self.refusal(path, value).is_none()).cloned()
    }

    fn add(&mut self, holds: ValueType, sample: Option<Value>) -> usize {
        self.shapes.push(Shape { holds, ..Shape::default() });
        self.samples.push(sample);
        self.shapes.len() - 1
    }

    /// Returns the shape at a path, and whether it is optional.
    fn describe(&mut self, path: &Path) -> (usize, bool) {
        let Seen { request, types, is_optional, .. } = self.probe(path, None);
        let kind = types.iter().find_map(|name| kind_of(name));
        let sample = kind.and_then(|kind| self.accepted(path, |value| kind.form(value).is_some()));
        if let Some(kind) = kind.filter(|_| sample.is_some()) {
            return (self.add(ValueType::Kind(kind), sample), is_optional);
        }
        let holds = match self.own_names.take().map_or(request, Request::Struct) {
            _ if path.steps.len() > DESCRIBED_DEPTH_MAX => ValueType::Any,
            request @ (Request::Struct(names) | Request::Enum(names)) => {
                let key = (types.last().copied().unwrap_or_default(), names);
                if let Some(at) = self.known.get(&key) {
                    return (*at, is_optional);
                }
                let at = self.add(ValueType::Object, None);
                self.known.insert(key, at);
                match request {
                    Request::Enum(_) => self.describe_enum(path, at, names),
                    _ => self.describe_struct(path, at, names),
                }
                return (at, is_optional);
            }
            Request::List | Request::Tuple(_) => ValueType::LIST,
            Request::Map => ValueType::Object,
            Request::Bool => ValueType::Bool,
            Request::Number => ValueType::Number,
            Request::Float32 => ValueType::Kind(FieldKind::Float32),
            Request::Text if kind.is_some() => ValueType::Opaque,
            Request::Text => ValueType::Text,
            Request::Any => ValueType::Any,
        };
        let at = self.add(holds, self.accepted(path, |_| true));
        let is_json = types.last().is_some_and(|name| name.starts_with("serde_json::"));
        self.shapes[at].is_vague = holds == ValueType::Any && !is_json;
        if holds == ValueType::LIST || holds == ValueType::Object {
            self.describe_rest(path, at, request);
        } else if holds == ValueType::Any {
            self.sample_variants(path, at);
        }
        (at, is_optional)
    }

    fn describe_rest(&mut self, path: &Path, at: usize, request: Request) {
        let reaches =
            |key: &&Value| !self.probe(&path.then(at, (*key).clone()), None).types.is_empty();
        let step = match request {
            Request::Map => self.candidates.iter().filter(|key| !key.is_null()).find(reaches),
            _ => Some(&Value::Null),
        };
        let step = step.cloned().unwrap_or_default();
        self.shapes[at].rest = Some(self.describe(&path.then(at, step)).0);
        if let Request::Tuple(len) = request {
            let uniform = self.candidates.iter().map(|item| json!(vec![item; len]));
            self.samples[at] = { uniform }.find(|tuple| self.refusal(path, tuple).is_none());
        }
    }

    fn describe_struct(&mut self, path: &Path, at: usize, names: &[&str]) {
        let (mut members, mut sample) = (Vec::<(Member, bool)>::new(), Map::new());
        for name in names {
            if members
                .last_mut()
                .is_some_and(|(last, _)| self.add_alias(path, last, name, &mut sample))
            {
                continue;
            }
            let (shape, is_optional) = self.describe(&path.then(at, *name));
            let value = if is_optional { Some(Value::Null) } else { self.samples[shape].clone() };
            sample.extend(value.map(|value| ((*name).to_owned(), value)));
            members.push((
                Member { name: (*name).to_owned(), shape, ..Member::default() },
                is_optional,
            ));
        }
        for (place, (member, is_optional)) in members.iter().enumerate() {
            let mut without = sample.clone();
            without.remove(&member.name);
            if self.refusal(path, &without.into())
                != Some(format!("missing field `{}`", member.name))
            {
                self.defaulted.push((path.clone(), at, place, *is_optional));
            }
        }
        self.shapes[at].members = members.into_iter().map(|(member, _)| member).collect();
        let sample = Value::from(sample);
        let is_refused = self.refusal(path, &sample).is_some();
        // A struct may check its fields against each other. The document also has flattened ones.
        let whole = (is_refused && at > 0).then(|| self.accepted(path, Value::is_object));
        self.samples[at] = whole.flatten().or(Some(sample));
        self.structs.push((path.clone(), at));
        // An adjacently tagged enum looks like a struct of its tag and its content.
        if names.len() == 2 && is_refused {
            self.sample_variants(path, at);
        }
    }

    /// serde lists the names of a field next to each other, and refuses two of them at once.
    fn add_alias(
        &self,
        path: &Path,
        last: &mut Member,
        name: &str,
        sample: &mut Map<String, Value>,
    ) -> bool {
        let Some(value) = sample.get(&last.name).cloned() else { return false };
        let refusal =
            self.refusal(path, &json!({ &last.name: value, name: value })).unwrap_or_default();
        let Some(main) =
            refusal.strip_prefix("duplicate field `").and_then(|it| it.strip_suffix('`'))
        else {
            return false;
        };
        let mut alias = name.to_owned();
        if main == name {
            sample.remove(&last.name);
            sample.insert(alias.clone(), value);
            std::mem::swap(&mut last.name, &mut alias);
        }
        last.fallback.aliases.push(alias);
        true
    }

    /// Adds the fields of a flattened type to those of the document.
    fn flatten(&mut self, mut inner: Model) {
        let offset = self.shapes.len();
        for shape in &mut inner.shapes {
            shape.rest = shape.rest.map(|rest| rest + offset);
            shape.members.iter_mut().for_each(|member| member.shape += offset);
        }
        let outer = inner.shape(Some(0)).clone();
        self.samples.extend(inner.shapes.iter().map(|_| None));
        self.shapes.extend(inner.shapes);
        // A position past the last shape allows everything.
        let others = outer.is_open().then(|| outer.rest.unwrap_or(usize::MAX / 2));
        self.shapes[0].rest = self.shapes[0].rest.or(others);
        self.shapes[0].is_vague |= outer.is_vague;
        let doubtful = &mut self.shapes[0].doubtful;
        doubtful.listed.extend(outer.doubtful.listed);
        doubtful.catch_all = doubtful.catch_all.take().or(outer.doubtful.catch_all);
        self.shapes[0].members.extend(outer.members);
        if let (Some(Value::Object(own)), Some(Value::Object(more))) =
            (&mut self.samples[0], inner.sample)
        {
            own.extend(more);
        }
    }

    fn finish(mut self, rust_type: RustType) -> Model {
        for (path, at) in std::mem::take(&mut self.structs) {
            let (path, sample) = (self.stored(path), self.samples[at].as_ref());
            let document = sample.and_then(|it| self.written_document(&path, it));
            self.shapes[at].is_unsampled |= document.is_none();
        }
        for (path, at) in std::mem::take(&mut self.enums) {
            let path = self.stored(path);
            self.separate_aliases(&path, at);
            self.join_aliases(&path, at);
        }
        for (path, at, place, is_optional) in std::mem::take(&mut self.defaulted) {
            let unknown = if is_optional { Missing::Null } else { Missing::Unknown };
            let missing = self.default_of(&self.stored(path), at, place, is_optional);
            self.shapes[at].members[place].fallback.missing = missing.unwrap_or(unknown);
        }
        for (path, at, variants) in std::mem::take(&mut self.tagged) {
            let path = self.stored(path);
            self.note_doubtful(&path, at, &variants);
            match variants.into_iter().collect::<Option<Vec<_>>>() {
                Some(all) => drop(self.describe_tagged(&path, at, &all)),
                None => self.shapes[at].is_unsampled = true,
            }
        }
        // A field may be written without being read. Those of an enum stay its own.
        let sample = self.samples[0].as_ref().filter(|_| !self.shapes[0].is_vague);
        let written = sample.and_then(|sample| self.written(&Path::default(), sample));
        let written = written.iter().filter_map(Value::as_object).flat_map(Map::keys);
        for name in written.map(String::as_str).chain(rust_type.names.iter().copied()) {
            if self.shapes[0].member_or_alias(name).is_none() {
                let shape = self.add(ValueType::Any, None);
                self.shapes[0].members.push(Member {
                    name: name.to_owned(),
                    shape,
                    ..Member::default()
                });
            }
        }
        Model {
            name: rust_type.name.to_owned(),
            shapes: self.shapes,
            coerces: false,
            sample: self.samples.swap_remove(0),
            rust_type: Some(rust_type),
            completed: OnceLock::new(),
        }
    }
}
