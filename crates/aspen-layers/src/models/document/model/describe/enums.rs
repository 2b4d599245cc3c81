//! Finds the variants of enums, and their aliases.

use serde_json::{Value, json};

use super::super::tagged::{self, TaggedEnum};
use super::super::{Member, Shape, ValueType};
use super::{Describer, Path};

impl Describer {
    pub(super) fn describe_enum(&mut self, path: &Path, at: usize, variants: &[&str]) {
        let (plain, with_data): (Vec<_>, Vec<_>) =
            variants.iter().partition(|name| self.refusal(path, &json!(name)).is_none());
        self.shapes[at].holds = if with_data.is_empty() { ValueType::Text } else { ValueType::Any };
        self.samples[at] = plain.first().map(|name: &&str| json!(name));
        self.shapes[at].choices = plain.into_iter().map(Value::from).collect();
        self.shapes[at].has_variants = true;
        self.enums.push((path.clone(), at));
        for name in with_data {
            let (shape, _) = self.describe(&path.then(at, name));
            let sample = self.samples[shape].as_ref().map(|inner| json!({ name: inner }));
            self.samples[at] = self.samples[at].take().or(sample);
            self.shapes[at].members.push(Member {
                name: name.to_owned(),
                shape,
                ..Member::default()
            });
        }
    }

    /// Leaves only the variants that an enum writes among its choices.
    pub(super) fn remove_aliases(&mut self, path: &Path, at: usize) {
        let all = self.shapes[at].choices.clone();
        let is_own = |name: &&Value| {
            self.written(path, name).is_none_or(|it| it == **name || !all.contains(&it))
        };
        let own: Vec<Value> = all.iter().filter(is_own).cloned().collect();
        let takes_others = !all.is_empty() && self.refusal(path, &json!("\0")).is_none();
        self.shapes[at].is_vague = own.len() < all.len() || takes_others;
        self.shapes[at].choices = own;
    }

    /// Makes the other names of a variant with data the aliases of the one that is written.
    pub(super) fn join_aliases(&mut self, path: &Path, at: usize) {
        for Member { name, shape, .. } in self.shapes[at].members.clone() {
            let sample = self.samples[shape].as_ref().map(|inner| json!({ &name: inner }));
            let written = sample.and_then(|sample| self.written(path, &sample));
            let Some(written) = written.filter(|it| it.get(&name).is_none()) else { continue };
            let members = &mut self.shapes[at].members;
            if let Some(main) = members.iter_mut().find(|it| written.get(&it.name).is_some()) {
                main.fallback.aliases.push(name.clone());
                members.retain(|member| member.name != name);
            }
        }
    }

    /// Gives a tagged enum its sample, and notes its variants if all of them have one.
    pub(super) fn sample_variants(&mut self, path: &Path, at: usize) {
        let variants = tagged::variants(&|value| self.refusal(path, value), &self.candidates);
        let Some(sample) = variants.iter().flatten().next() else { return };
        self.samples[at] = Some(sample.clone());
        let all: Option<Vec<_>> = variants.into_iter().collect();
        self.tagged.extend(all.map(|all| (path.clone(), at, all)));
    }

    /// Lets a tagged enum check the names of its fields, and the values of its tag.
    pub(super) fn describe_tagged(
        &mut self,
        path: &Path,
        at: usize,
        variants: &[Value],
    ) -> Option<()> {
        let tag = variants.first()?.as_object()?.keys().next()?.clone();
        // serde lists the names of a variant next to each other.
        let tags = |objects: &[Value], pointer: &str| {
            let all = objects.iter().map(|it| it.pointer(pointer)?.get(&tag).cloned());
            let mut all: Vec<Value> = all.collect::<Option<_>>()?;
            all.dedup();
            Some(all)
        };
        let documents = variants.iter().map(|variant| self.written_document(path, variant));
        let (documents, pointer) = (documents.collect::<Option<Vec<_>>>(), path.pointer());
        let read = tags(variants, "")?;
        let choices = documents.as_ref().map_or(Some(read.clone()), |it| tags(it, &pointer))?;
        let shape = self.add(ValueType::Text, None);
        self.shapes[shape].is_vague = choices.len() < read.len();
        self.shapes[shape].choices = choices;
        let Shape { members, enums, holds, .. } = &mut self.shapes[at];
        members.retain(|member| member.name != tag);
        members.push(Member { name: tag, shape, ..Member::default() });
        // An adjacently tagged enum has its fields in its content.
        let documents = documents.filter(|_| *holds == ValueType::Any)?;
        enums.push(TaggedEnum { reread: self.reread, documents, pointer });
        Some(())
    }
}
