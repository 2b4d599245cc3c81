//! Measures a schema before it is compiled, by following its references as the compiler does.
//!
//! A keyword applies a subschema either to a part of the value, or *in place*, to the value itself.
//! The meter sees only the former, so the subschemas that apply in place are limited here.

use std::collections::{BTreeMap, BTreeSet};

use referencing::{Draft, Registry, Resolved, Resolver};
use serde_json::Value;

use super::pattern::Patterns;
use super::{Dialect, InvalidSchema, memory_bytes};

/// The estimated memory of a compiled schema, without its patterns.
const SCHEMA_COMPILED_BYTES_MAX: u64 = 128 << 20;
const SUBSCHEMA_BYTES: u64 = 2 << 10;

/// The longest path through a schema's keywords and references that repeats no subschema.
const SCHEMA_PATH_LENGTH_MAX: usize = 2_048;

/// The keywords that apply to one value, counting every route to each, and their deepest nesting.
const SCHEMA_KEYWORDS_PER_VALUE_MAX: u64 = 50_000;
const SCHEMA_DEPTH_PER_VALUE_MAX: usize = 128;

/// The subschemas that are visited to find those two figures for all parts of a document.
const EXPANDED_SUBSCHEMAS_MAX: u64 = 10_000_000;

/// The validator's base for a schema without an `$id`.
const BASE_URI: &str = "json-schema:///";

/// Upper bounds for any one value of a document.
#[derive(Clone, Copy, Default)]
pub(super) struct Costs {
    /// The keywords that are evaluated.
    pub(super) work: u64,
    /// The nesting of subschemas.
    pub(super) depth: usize,
    /// The length of an error's path through those subschemas.
    pub(super) path_bytes: u64,
    /// The part of the schema that an error copies.
    pub(super) keyword_bytes: u64,
    /// The total width of one `patternProperties`.
    pub(super) name_width: u64,
    /// The number of subschemas in the whole compiled schema.
    pub(super) subschemas: usize,
}

/// The measurements of a schema.
pub(super) struct Graph {
    pub(super) costs: Costs,
    pub(super) patterns: Patterns,
    /// The addresses of the values that are used as schemas.
    pub(super) subschemas: BTreeSet<*const Value>,
}

impl Graph {
    pub(super) fn of(schema: &Value, dialect: Dialect) -> Result<Self, InvalidSchema> {
        let patterns = Patterns::new(dialect);
        let mut walk = Walk {
            graph: Self { costs: Costs::default(), patterns, subschemas: BTreeSet::new() },
            dialect,
            nodes: Vec::new(),
            parts: BTreeSet::new(),
            finished: BTreeMap::new(),
            open: Vec::new(),
            bytes: 0,
            expanded: 0,
        };
        walk.charge(preparation_bytes(schema))?;
        let draft = Draft::default().detect(schema);
        let builder = Registry::new().add(BASE_URI, draft.create_resource_ref(schema));
        let builder = builder.map_err(InvalidSchema::new)?.draft(draft);
        let builder = builder.retrieve_known_draft_meta_schemas(true).skip_ignored_conditionals();
        let registry = builder.prepare().map_err(InvalidSchema::new)?;
        let base = referencing::uri::from_str(BASE_URI).map_err(InvalidSchema::new)?;
        let root = registry.resolver(base).lookup("#").map_err(InvalidSchema::new)?;
        let root = walk.target(root, 0, 0)?;
        walk.parts.insert(root);
        for part in std::mem::take(&mut walk.parts) {
            walk.expand(part, &mut Vec::new(), 0)?;
        }
        walk.graph.costs.subschemas = walk.nodes.len();
        Ok(walk.graph)
    }
}

/// Bounds the memory that comes before compiling. An error of the meta-schema copies the schema at
/// each level, and each identifier or reference is resolved to a copy of its base.
fn preparation_bytes(schema: &Value) -> u64 {
    let (mut copies, mut id_bytes, mut uris) = (0, 0, 0);
    let mut pending = vec![(schema, 1)];
    while let Some((value, depth)) = pending.pop() {
        copies += depth * size_of::<Value>() as u64;
        pending.extend(value.as_array().into_iter().flatten().map(|item| (item, depth + 1)));
        for (name, member) in value.as_object().into_iter().flatten() {
            let is_id = matches!(name.as_str(), "$id" | "id");
            let text = member.as_str().filter(|_| is_id || name.starts_with('$'));
            uris += u64::from(text.is_some());
            if is_id {
                id_bytes = id_bytes.max(depth * text.map_or(0, str::len) as u64);
            }
            pending.push((member, depth + 1));
        }
    }
    copies + id_bytes * uris
}

/// A subschema in one dynamic scope.
#[derive(Default)]
struct Subschema {
    in_place: Vec<usize>,
    keywords: u64,
    pointer_bytes: u64,
    /// Whether it has `unevaluatedProperties` or `unevaluatedItems`.
    tracks_evaluation: bool,
}

/// A subschema, and where it is.
struct SchemaPlace<'r> {
    schema: &'r Value,
    resolver: Resolver<'r>,
    draft: Draft,
    pointer_bytes: u64,
    depth: usize,
}

struct Walk<'r> {
    graph: Graph,
    dialect: Dialect,
    nodes: Vec<Subschema>,
    /// The nodes that apply to a part of a value.
    parts: BTreeSet<usize>,
    /// The targets of references. The compiler makes one copy for each dynamic scope.
    finished: BTreeMap<(*const Value, Vec<String>), usize>,
    open: Vec<(&'r Value, Resolver<'r>, usize)>,
    bytes: u64,
    expanded: u64,
}

impl<'r> Walk<'r> {
    fn charge(&mut self, bytes: u64) -> Result<(), InvalidSchema> {
        self.bytes = self.bytes.saturating_add(bytes);
        within("SCHEMA_COMPILED_BYTES_MAX", SCHEMA_COMPILED_BYTES_MAX, self.bytes)
    }

    /// Returns the node of a reference's target.
    fn target(
        &mut self,
        target: Resolved<'r>,
        pointer_bytes: u64,
        depth: usize,
    ) -> Result<usize, InvalidSchema> {
        let (schema, resolver, draft) = target.into_inner();
        let scope: Vec<_> = resolver.dynamic_scope().iter().map(ToString::to_string).collect();
        self.charge(scope.iter().map(|uri| 32 + uri.len() as u64).sum())?;
        let key = (std::ptr::from_ref(schema), scope);
        let open = self.open.iter().rev().find(|(other, outer, _)| {
            std::ptr::eq(*other, schema)
                && resolver.binds_dynamic_anchors_like(&outer.dynamic_scope())
        });
        if let Some(node) = self.finished.get(&key).or(open.map(|(.., node)| node)) {
            return Ok(*node);
        }
        self.open.push((schema, resolver.clone(), self.nodes.len()));
        let node = self.visit(&SchemaPlace { schema, resolver, draft, pointer_bytes, depth })?;
        self.open.pop();
        self.finished.insert(key, node);
        Ok(node)
    }

    fn visit(&mut self, place: &SchemaPlace<'r>) -> Result<usize, InvalidSchema> {
        within("SCHEMA_PATH_LENGTH_MAX", SCHEMA_PATH_LENGTH_MAX as u64, place.depth as u64)?;
        self.charge(SUBSCHEMA_BYTES + place.pointer_bytes)?;
        self.graph.subschemas.insert(place.schema);
        let node = self.nodes.len();
        self.nodes.push(Subschema { pointer_bytes: place.pointer_bytes, ..Subschema::default() });
        let is_old = matches!(place.draft, Draft::Draft4 | Draft::Draft6 | Draft::Draft7);
        let has_only_reference = is_old && place.schema.get("$ref").is_some();
        for (keyword, value) in place.schema.as_object().into_iter().flatten() {
            let is_ignored = has_only_reference && keyword != "$ref";
            if !is_ignored && !self.dialect.ignores(keyword, value) {
                self.measure(node, keyword, value)?;
                self.follow(node, place, keyword, value)?;
            }
        }
        Ok(node)
    }

    /// Counts what a keyword costs by itself.
    fn measure(&mut self, node: usize, keyword: &str, value: &Value) -> Result<(), InvalidSchema> {
        let is_copied = keyword == "not" || applicator(keyword).is_none();
        let bytes = match keyword {
            "$defs" | "definitions" => return Ok(()),
            _ if is_copied => memory_bytes(value),
            _ => 0,
        };
        self.charge(bytes + self.nodes[node].pointer_bytes)?;
        let (node, Graph { costs, patterns, .. }) = (&mut self.nodes[node], &mut self.graph);
        let names = |list: &Value| list.as_array().map_or(0, Vec::len) as u64;
        let members = || value.as_object().into_iter().flatten();
        node.keywords += 1;
        match keyword {
            "required" => node.keywords += names(value),
            "dependencies" | "dependentRequired" => {
                node.keywords += members().map(|(_, list)| names(list)).sum::<u64>();
            }
            "unevaluatedProperties" | "unevaluatedItems" => node.tracks_evaluation = true,
            "pattern" => _ = patterns.add(value.as_str().unwrap_or_default())?,
            "patternProperties" => {
                let mut widths = members().map(|(pattern, _)| patterns.add(pattern));
                let width = widths.try_fold(0, |sum, it| it.map(|it| it.saturating_add(sum)))?;
                costs.name_width = costs.name_width.max(width);
            }
            _ => {}
        }
        if matches!(keyword, "const" | "enum" | "not" | "pattern" | "required") {
            costs.keyword_bytes = costs.keyword_bytes.max(bytes);
        }
        Ok(())
    }

    /// Visits the subschemas that a keyword applies. The compiler reports broken references.
    fn follow(
        &mut self,
        node: usize,
        place: &SchemaPlace<'r>,
        keyword: &str,
        value: &'r Value,
    ) -> Result<(), InvalidSchema> {
        let (resolver, depth) = (&place.resolver, place.depth + 1);
        let target = match (keyword, value.as_str()) {
            ("$ref", Some(uri)) => resolver.lookup(uri).ok(),
            ("$dynamicRef", Some(uri)) => resolver.lookup_dynamic_ref(uri).ok(),
            ("$recursiveRef", Some(_)) => resolver.lookup_recursive_ref().ok(),
            _ => None,
        };
        if let Some(target) = target {
            let pointer_bytes = value.as_str().map_or(0, str::len) as u64;
            let target = self.target(target, pointer_bytes, depth)?;
            self.nodes[node].in_place.push(target);
        }
        let Some(applicator) = applicator(keyword) else { return Ok(()) };
        for (name, schema) in applicator.subschemas(value) {
            let draft = resolver.detect_draft(place.draft, schema);
            let resolver = resolver.descend_into(draft.create_resource_ref(schema));
            let Ok(resolver) = resolver else { continue };
            let pointer_bytes = place.pointer_bytes + (keyword.len() + name.len() + 8) as u64;
            let child =
                self.visit(&SchemaPlace { schema, resolver, draft, pointer_bytes, depth })?;
            if applicator.is_in_place {
                self.nodes[node].in_place.push(child);
            } else {
                self.parts.insert(child);
            }
        }
        Ok(())
    }

    /// Follows every route from a node that stays at one value.
    fn expand(
        &mut self,
        node: usize,
        route: &mut Vec<usize>,
        path_bytes: u64,
    ) -> Result<Expansion, InvalidSchema> {
        let Subschema { keywords, pointer_bytes, tracks_evaluation, .. } = self.nodes[node];
        let visits = route.iter().filter(|earlier| **earlier == node).count();
        if visits > 0 {
            self.check_cycle(route)?;
        }
        // The validator can go round a cycle once before it notices.
        if visits > 1 {
            return Ok(Expansion { work: 1, tracking: 0 });
        }
        route.push(node);
        self.expanded += 1;
        within("EXPANDED_SUBSCHEMAS_MAX", EXPANDED_SUBSCHEMAS_MAX, self.expanded)?;
        within(
            "SCHEMA_DEPTH_PER_VALUE_MAX",
            SCHEMA_DEPTH_PER_VALUE_MAX as u64,
            route.len() as u64,
        )?;
        let path_bytes = path_bytes + pointer_bytes + 16;
        let mut total = Expansion { work: 1 + keywords, tracking: 0 };
        for child in self.nodes[node].in_place.clone() {
            let Expansion { work, tracking } = self.expand(child, route, path_bytes)?;
            total.tracking += work + tracking;
            total.work += if tracks_evaluation { 2 * work + tracking } else { work };
            within("SCHEMA_KEYWORDS_PER_VALUE_MAX", SCHEMA_KEYWORDS_PER_VALUE_MAX, total.work)?;
        }
        let costs = &mut self.graph.costs;
        costs.work = costs.work.max(total.work);
        costs.depth = costs.depth.max(route.len());
        costs.path_bytes = costs.path_bytes.max(path_bytes);
        route.pop();
        Ok(total)
    }

    /// The validator ends a cycle by accepting the value, unless it is tracking evaluation.
    fn check_cycle(&self, route: &[usize]) -> Result<(), InvalidSchema> {
        let is_tracking = route.iter().any(|node| self.nodes[*node].tracks_evaluation);
        if self.dialect == Dialect::Legacy && !is_tracking {
            return Ok(());
        }
        Err(InvalidSchema::new(
            "a reference leads back to a subschema that is already checking the same value; \
             recursion must pass through a keyword such as `properties` or `items`",
        ))
    }
}

/// The keywords that a subschema evaluates on one value.
struct Expansion {
    work: u64,
    /// Those that are evaluated again to find out which properties or items it has covered.
    tracking: u64,
}

/// A keyword whose value holds subschemas, in any draft.
struct Applicator {
    is_in_place: bool,
    is_map: bool,
}

fn applicator(keyword: &str) -> Option<Applicator> {
    let (is_in_place, is_map) = match keyword {
        "allOf" | "anyOf" | "oneOf" | "not" | "if" | "then" | "else" => (true, false),
        "dependencies" | "dependentSchemas" => (true, true),
        "properties" | "patternProperties" => (false, true),
        "additionalProperties" | "unevaluatedProperties" | "propertyNames" => (false, false),
        "items" | "prefixItems" | "additionalItems" | "unevaluatedItems" => (false, false),
        "contains" => (false, false),
        _ => return None,
    };
    Some(Applicator { is_in_place, is_map })
}

impl Applicator {
    /// Returns the subschemas in the keyword's value, with their names if they have any.
    fn subschemas<'r>(&self, value: &'r Value) -> Vec<(&'r str, &'r Value)> {
        match value {
            Value::Object(members) if self.is_map => {
                members.iter().map(|(name, schema)| (name.as_str(), schema)).collect()
            }
            Value::Array(schemas) => schemas.iter().map(|schema| ("", schema)).collect(),
            schema => vec![("", schema)],
        }
    }
}

fn within(name: &str, limit: u64, amount: u64) -> Result<(), InvalidSchema> {
    if amount <= limit {
        return Ok(());
    }
    Err(InvalidSchema::new(format!(
        "with its references followed, it exceeds the limit of {limit} ({name}); nest fewer \
         references and alternatives"
    )))
}
