//! Compares the table of routes with the OpenAPI document.

use std::collections::BTreeSet;

use axum::http::Method;
use yaml_rust2::{Yaml, YamlLoader};

use super::*;

fn signature<'a>(method: MethodFilter, path: &str, query: impl Iterator<Item = &'a str>) -> String {
    format!("{} {method:?} {:?}", path.replace('*', ""), query.collect::<BTreeSet<_>>())
}

fn query_names<'a>(document: &'a Yaml, owner: &'a Yaml) -> impl Iterator<Item = &'a str> {
    let parameters = owner["parameters"].as_vec().into_iter().flatten();
    let resolved = parameters.map(move |parameter| match parameter["$ref"].as_str() {
        Some(pointer) => pointer.split('/').skip(1).fold(document, |node, name| &node[name]),
        None => parameter,
    });
    let in_query = resolved.filter(|parameter| parameter["in"].as_str() == Some("query"));
    in_query.map(|parameter| parameter["name"].as_str().unwrap())
}

#[test]
fn the_document_has_exactly_the_routes_and_their_parameters() {
    let document = &YamlLoader::load_from_str(crate::dispatch::OPENAPI).unwrap()[0];
    let mut documented = BTreeSet::new();
    for (path, item) in document["paths"].as_hash().unwrap() {
        for (method, operation) in item.as_hash().unwrap() {
            let method: Method = method.as_str().unwrap().to_uppercase().parse().unwrap();
            let Ok(method) = method.try_into() else { continue };
            let query = query_names(document, item).chain(query_names(document, operation));
            documented.insert(signature(method, path.as_str().unwrap(), query));
        }
    }
    let served = ROUTES
        .iter()
        .map(|route| signature(route.method, route.path, route.query.split_whitespace()));
    assert_eq!(&documented ^ &served.collect(), BTreeSet::new());
}
