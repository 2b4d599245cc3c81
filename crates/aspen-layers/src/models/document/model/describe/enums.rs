//! Finds the variants of enums, and their aliases.

use serde_json::{Value, json};

use super::super::tagged::{self, NO_NAME, TaggedEnum};
use super::super::{Member, Shape, ValueType};
use super::{Describer, Path};
use crate::models::declared::VariantAliases;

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
    pub(super) fn separate_aliases(&mut self, path: &Path, at: usize) {
        let all = self.shapes[at].choices.clone();
        let takes_others = !all.is_empty() && self.refusal(path, &json!(NO_NAME)).is_none();
        let documents: Option<Vec<_>> =
            all.iter().map(|name| self.written_document(path, name)).collect();
        // A variant that `skip_serializing_if` leaves out stays as it is.
        let written = |(name, document): (&Value, Value)| {
            let written = document.pointer(&path.pointer()).filter(|it| all.contains(it));
            written.unwrap_or(name).clone()
        };
        let written = documents.map(|it| Vec::from_iter(all.iter().zip(it).map(written)));
        self.shapes[at].set_choices(all, written);
        self.shapes[at].is_vague |= takes_others;
    }

    /// Makes the other names of a variant with data the aliases of the one that is written.
    pub(super) fn join_aliases(&mut self, path: &Path, at: usize) {
        for Member { name, shape, .. } in self.shapes[at].members.clone() {
            let sample = self.samples[shape].as_ref().map(|inner| json!({ &name: inner }));
            let written = sample.and_then(|sample| self.written(path, &sample));
            self.shapes[at].is_unsampled |= written.is_none();
            let Some(written) = written.filter(|it| it.get(&name).is_none()) else { continue };
            let members = &mut self.shapes[at].members;
            if let Some(main) = members.iter_mut().find(|it| written.get(&it.name).is_some()) {
                main.fallback.aliases.push(name.clone());
                members.retain(|member| member.name != name);
            }
        }
    }

    /// Gives a tagged enum its sample, and notes its variants.
    pub(super) fn sample_variants(&mut self, path: &Path, at: usize) {
        let variants = tagged::variants(&|value| self.refusal(path, value), &self.candidates);
        let sample = variants.iter().flatten().next().cloned();
        self.samples[at] = sample.or(self.samples[at].take());
        self.tagged.extend((!variants.is_empty()).then(|| (path.clone(), at, variants)));
    }

    /// Notes the texts in a tagged enum's samples that it writes otherwise, as it does an alias.
    pub(super) fn note_doubtful(&mut self, path: &Path, at: usize, variants: &[Option<Value>]) {
        for variant in variants.iter().flatten() {
            let Some(written) = self.written(path, variant) else { continue };
            for (name, read) in variant.as_object().into_iter().flatten() {
                let doubtful = &mut self.shapes[at].doubtful;
                let other = written.get(name).filter(|it| read.is_string() && *it != read);
                if read == NO_NAME {
                    doubtful.catch_all = other.cloned();
                } else if other.is_some() && !doubtful.listed.contains(read) {
                    doubtful.listed.push(read.clone());
                }
            }
        }
    }

    /// Lets a tagged enum check the names of its fields, and the values of its tag.
    pub(super) fn describe_tagged(
        &mut self,
        path: &Path,
        at: usize,
        variants: &[Value],
    ) -> Option<()> {
        let tag = variants.first()?.as_object()?.keys().next()?.clone();
        let tags = |objects: &[Value], pointer: &str| -> Option<Vec<Value>> {
            objects.iter().map(|it| it.pointer(pointer)?.get(&tag).cloned()).collect()
        };
        let documents = variants.iter().map(|variant| self.written_document(path, variant));
        let (documents, pointer) = (documents.collect::<Option<Vec<_>>>(), path.pointer());
        let (read, written) =
            (tags(variants, "")?, documents.as_ref().map(|it| tags(it, &pointer)));
        let shape = self.add(ValueType::Text, None);
        self.shapes[shape].set_choices(read, written.flatten());
        let members = &mut self.shapes[at].members;
        members.retain(|member| member.name != tag);
        members.push(Member { name: tag.clone(), shape, ..Member::default() });
        // An adjacently tagged enum has its fields in its content.
        let documents = documents.filter(|_| self.shapes[at].holds == ValueType::Any)?;
        let defaults = tagged::defaults(&tag, variants, &|variant| self.written(path, variant));
        let field = self.field_at(path).cloned();
        self.shapes[at].enums.push(TaggedEnum {
            reread: self.reread,
            field,
            documents,
            pointer,
            defaults,
        });
        Some(())
    }
}

impl Shape {
    /// Takes the names that an enum reads, and what it writes for each of them, if that is known.
    fn set_choices(&mut self, mut read: Vec<Value>, written: Option<Vec<Value>>) {
        let pairs = read.iter().zip(written.iter().flatten()).filter(|(one, other)| one != other);
        let aliases = pairs.filter_map(|(read, it)| Some((read.as_str()?.to_owned(), it.clone())));
        self.variant_aliases = VariantAliases::from_iter(aliases);
        // A tagged enum may have several samples of one variant, next to each other.
        read.dedup();
        read.retain(|name| name.as_str().is_none_or(|it| !self.variant_aliases.contains_key(it)));
        if written.is_none() {
            (self.is_unsampled, self.doubtful.listed) = (true, read.clone());
        }
        self.is_vague = written.is_none() || !self.variant_aliases.is_empty();
        self.choices = read;
    }
}
