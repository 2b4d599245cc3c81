//! The paths by which a program can name the crates' items, following re-exports between crates.
//!
//! This reads the source, so it needs no build. It sees the methods that a macro adds to an `impl`
//! block, but a type that a macro defines only where a `pub use` names it, and without its members.

use std::collections::{BTreeMap, BTreeSet};

use syn::{Attribute, ImplItem, Item, TraitItem, Type, UseTree, Visibility};

use crate::tidy::syntax::{attributes, is_test_only, parse};
use crate::tidy::tree::Tree;

/// Re-exports that refer to each other are followed this far.
const IMPORT_DEPTH_MAX: usize = 16;

/// Every public path, and whether the documentation shows it.
pub(crate) type PublicNames = BTreeMap<String, bool>;

/// A crate's name, followed by those of modules or items.
type ItemPath = Vec<String>;

/// A name that a module defines or imports.
struct Binding {
    /// `*` for a glob import.
    name: String,
    is_public: bool,
    is_shown: bool,
    /// The path of an import, as it is written.
    import: Option<ItemPath>,
}

#[derive(Default)]
struct Crates {
    modules: BTreeMap<ItemPath, Vec<Binding>>,
    /// The members of each type and trait, by its crate and name, and whether each is shown.
    members: BTreeMap<[String; 2], BTreeMap<String, bool>>,
}

pub(crate) fn public_names(tree: &Tree) -> PublicNames {
    let (mut crates, mut names) = (Crates::default(), PublicNames::new());
    // The Python extension has no Rust API.
    for name in tree.crate_names().into_iter().filter(|name| *name != "aspen-python") {
        let directory = format!("crates/{name}/src");
        if let Some(file) = tree.text(&format!("{directory}/lib.rs")).and_then(parse) {
            crates.read(tree, &directory, vec![name.replace('-', "_")], &file.items);
        }
    }
    for root in crates.modules.keys().filter(|path| path.len() == 1) {
        crates.list(root, &root[0], true, &mut names);
    }
    names
}

impl Crates {
    fn read(&mut self, tree: &Tree, directory: &str, module: ItemPath, items: &[Item]) {
        let mut bindings = Vec::new();
        for item in items.iter().filter(|item| !is_left_out(attributes(item))) {
            let is_shown = is_shown(attributes(item));
            let mut bind = |visibility: &Visibility, name, import| {
                bindings.push(Binding { name, is_public: is_public(visibility), is_shown, import });
            };
            if let Item::Use(item) = item {
                flatten(&item.tree, Vec::new(), &mut |name, path| {
                    bind(&item.vis, name, Some(path))
                });
            } else if let Some((visibility, name)) = definition(item) {
                bind(visibility, name.to_string(), alias(item));
            }
            if let Some((owner, members)) = members(item) {
                self.members.entry([module[0].clone(), owner]).or_default().extend(members);
            }
            if let Item::Mod(inner) = item {
                self.read_module(tree, directory, &module, inner);
            }
        }
        self.modules.entry(module).or_default().extend(bindings);
    }

    fn read_module(
        &mut self,
        tree: &Tree,
        directory: &str,
        parent: &[String],
        item: &syn::ItemMod,
    ) {
        let directory = format!("{directory}/{}", item.ident);
        let module = [parent, &[item.ident.to_string()]].concat();
        let files = [format!("{directory}.rs"), format!("{directory}/mod.rs")];
        if let Some((_, items)) = &item.content {
            self.read(tree, &directory, module, items);
        } else if let Some(file) = files.iter().find_map(|path| tree.text(path)).and_then(parse) {
            self.read(tree, &directory, module, &file.items);
        }
    }

    /// Adds the public names of a module that programs reach as `prefix`.
    fn list(&self, module: &[String], prefix: &str, is_shown: bool, names: &mut PublicNames) {
        for binding in self.modules.get(module).into_iter().flatten().filter(|it| it.is_public) {
            let is_shown = is_shown && binding.is_shown;
            let target = self.target(module, binding, 0);
            if binding.name == "*" {
                target.iter().for_each(|(source, _)| self.list(source, prefix, is_shown, names));
                continue;
            }
            let path = format!("{prefix}::{}", binding.name);
            let is_shown = is_shown && target.as_ref().is_none_or(|(_, is_shown)| *is_shown);
            *names.entry(path.clone()).or_default() |= is_shown;
            // A whole crate is listed under its own name.
            let Some((target, _)) = target.filter(|(target, _)| target.len() > 1) else { continue };
            self.list(&target, &path, is_shown, names);
            for (member, is_member_shown) in self.members_of(&target[0], &target[target.len() - 1])
            {
                *names.entry(format!("{path}::{member}")).or_default() |=
                    is_shown && *is_member_shown;
            }
        }
    }

    /// Returns an item's members, with each macro call replaced by the methods that it defines.
    fn members_of(&self, crate_name: &str, owner: &str) -> Vec<(&String, &bool)> {
        let direct = |owner: &str| {
            self.members.get(&[crate_name.to_owned(), owner.to_owned()]).into_iter().flatten()
        };
        let (calls, named): (Vec<_>, Vec<_>) = direct(owner).partition(|it| it.0.ends_with('!'));
        calls.into_iter().flat_map(|call| direct(call.0)).chain(named).collect()
    }

    /// Returns where a binding's item is defined, and whether it is shown there. An item of another
    /// project has no such place.
    fn target(
        &self,
        module: &[String],
        binding: &Binding,
        depth: usize,
    ) -> Option<(ItemPath, bool)> {
        let Some(import) = &binding.import else {
            return Some((
                [module, std::slice::from_ref(&binding.name)].concat(),
                binding.is_shown,
            ));
        };
        let mut found = (module.to_vec(), true);
        for (place, name) in import.iter().enumerate().take_while(|_| depth < IMPORT_DEPTH_MAX) {
            match name.as_str() {
                "self" => {}
                "crate" => found.0.truncate(1),
                "super" => drop(found.0.pop()),
                _ if place == 0 && self.modules.contains_key(&import[..1]) => {
                    found.0 = vec![name.clone()]
                }
                _ => found = self.find(&found.0, name, place + 1 == import.len(), depth + 1)?,
            }
        }
        (depth < IMPORT_DEPTH_MAX).then_some(found)
    }

    fn find(
        &self,
        module: &[String],
        name: &str,
        is_last: bool,
        depth: usize,
    ) -> Option<(ItemPath, bool)> {
        let bindings = self.modules.get(module)?;
        // After `mod a; pub use a::a`, the name is the module's only in the middle of a path.
        let named = bindings.iter().filter(|it| it.name == name);
        if let Some(binding) = named.max_by_key(|it| it.import.is_some() == is_last) {
            return self.target(module, binding, depth);
        }
        let mut globs = bindings.iter().filter(|it| it.name == "*" && it.is_public);
        globs.find_map(|glob| {
            self.find(&self.target(module, glob, depth)?.0, name, is_last, depth + 1)
        })
    }
}

/// Calls `bind` with each name that a `use` imports, and its path.
fn flatten(tree: &UseTree, path: ItemPath, bind: &mut dyn FnMut(String, ItemPath)) {
    let with = |name: &syn::Ident| [&path[..], &[name.to_string()]].concat();
    match tree {
        UseTree::Path(step) => flatten(&step.tree, with(&step.ident), bind),
        UseTree::Name(it) if it.ident == "self" => {
            bind(path.last().cloned().unwrap_or_default(), path)
        }
        UseTree::Name(it) => bind(it.ident.to_string(), with(&it.ident)),
        UseTree::Rename(it) => bind(it.rename.to_string(), with(&it.ident)),
        UseTree::Glob(_) => bind("*".to_owned(), path),
        UseTree::Group(group) => group.items.iter().for_each(|it| flatten(it, path.clone(), bind)),
    }
}

fn definition(item: &Item) -> Option<(&Visibility, &syn::Ident)> {
    Some(match item {
        Item::Const(item) => (&item.vis, &item.ident),
        Item::Enum(item) => (&item.vis, &item.ident),
        Item::Fn(item) => (&item.vis, &item.sig.ident),
        Item::Mod(item) => (&item.vis, &item.ident),
        Item::Static(item) => (&item.vis, &item.ident),
        Item::Struct(item) => (&item.vis, &item.ident),
        Item::Trait(item) => (&item.vis, &item.ident),
        Item::Type(item) => (&item.vis, &item.ident),
        _ => return None,
    })
}

/// Returns the type that an alias without arguments stands for, whose members it shares.
fn alias(item: &Item) -> Option<ItemPath> {
    let Item::Type(alias) = item else { return None };
    let Type::Path(target) = &*alias.ty else { return None };
    let name = |it: &syn::PathSegment| it.arguments.is_none().then(|| it.ident.to_string());
    target.path.segments.iter().map(name).collect()
}

/// Returns a type, trait or macro, and the public members that an item gives it. The name of a
/// macro ends with `!`, and a call of it counts as a member.
fn members(item: &Item) -> Option<(String, Vec<(String, bool)>)> {
    let member = |name: &syn::Ident, attributes: &[Attribute]| {
        (!is_left_out(attributes)).then(|| (name.to_string(), is_shown(attributes)))
    };
    let of_trait = |item: &TraitItem| match item {
        TraitItem::Fn(it) => member(&it.sig.ident, &it.attrs),
        TraitItem::Const(it) => member(&it.ident, &it.attrs),
        TraitItem::Type(it) => member(&it.ident, &it.attrs),
        _ => None,
    };
    let of_impl = |item: &ImplItem| match item {
        ImplItem::Fn(it) if is_public(&it.vis) => member(&it.sig.ident, &it.attrs),
        ImplItem::Const(it) if is_public(&it.vis) => member(&it.ident, &it.attrs),
        ImplItem::Macro(it) => Some((format!("{}!", it.mac.path.segments.last()?.ident), true)),
        _ => None,
    };
    let of_field =
        |it: &syn::Field| member(it.ident.as_ref().filter(|_| is_public(&it.vis))?, &it.attrs);
    let (owner, members) = match item {
        Item::Enum(it) if is_public(&it.vis) => {
            (&it.ident, it.variants.iter().filter_map(|it| member(&it.ident, &it.attrs)).collect())
        }
        Item::Struct(it) => (&it.ident, it.fields.iter().filter_map(of_field).collect()),
        Item::Trait(it) if is_public(&it.vis) => {
            (&it.ident, it.items.iter().filter_map(of_trait).collect())
        }
        Item::Impl(it) => {
            let Type::Path(owner) = &*it.self_ty else { return None };
            (&owner.path.segments.last()?.ident, it.items.iter().filter_map(of_impl).collect())
        }
        Item::Macro(it) => {
            return Some((
                format!("{}!", it.ident.as_ref()?),
                methods_in(&it.mac.tokens.to_string()),
            ));
        }
        _ => return None,
    };
    Some((owner.to_string(), members))
}

/// Returns the public methods in the text of a macro.
fn methods_in(text: &str) -> Vec<(String, bool)> {
    let words = text.split(|it: char| !it.is_alphanumeric() && !"_$".contains(it));
    let words: Vec<_> = words.filter(|it| !["", "async", "const"].contains(it)).collect();
    let methods = words.windows(3).filter(|it| it[..2] == ["pub", "fn"] && !it[2].starts_with('$'));
    methods.map(|it| (it[2].to_owned(), true)).collect()
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// Returns the arguments of the attributes with a name, without spaces.
fn arguments(attributes: &[Attribute], name: &str) -> BTreeSet<String> {
    let lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    let named = lists.filter(|list| list.path.is_ident(name));
    named.map(|list| list.tokens.to_string().replace(' ', "")).collect()
}

fn is_shown(attributes: &[Attribute]) -> bool {
    !arguments(attributes, "doc").contains("hidden")
}

/// Returns whether no program can use an item.
fn is_left_out(attributes: &[Attribute]) -> bool {
    is_test_only(attributes) || arguments(attributes, "cfg").iter().any(|it| it.contains("doctest"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_re_exports_into_other_crates() {
        let tree = Tree::of([
            (
                "crates/low/src/lib.rs",
                "mod inner; pub mod all { pub use crate::inner::*; } pub use all::A;",
            ),
            (
                "crates/low/src/inner.rs",
                "pub struct A { pub field: u8, private: u8 }
                 impl A { pub fn shown() {} #[doc(hidden)] pub fn hidden() {} fn private() {} }
                 macro_rules! more { () => { pub async fn added(&self) {} fn not_added() {} } }
                 impl A { more!(); }
                 pub(crate) struct Private;",
            ),
            (
                "crates/up/src/lib.rs",
                "pub use low::A as B; #[doc(hidden)] pub use low::all as old;",
            ),
        ]);
        let names = public_names(&tree);
        let names = names.iter().filter(|(name, _)| name.starts_with("up::"));
        let (shown, hidden): (Vec<_>, Vec<_>) = names.partition(|(_, is_shown)| **is_shown);
        let shown: Vec<_> = shown.into_iter().map(|(name, _)| name).collect();
        assert_eq!(shown, ["up::B", "up::B::added", "up::B::field", "up::B::shown"]);
        assert!(hidden.iter().any(|(name, _)| *name == "up::old::A::hidden"), "{hidden:?}");
        assert_eq!(hidden.len(), 7, "{hidden:?}");
    }
}
