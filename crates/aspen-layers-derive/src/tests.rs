//! What is refused, and why. What is accepted is tested where documents are.
#![allow(clippy::unwrap_used, clippy::panic)]

use quote::quote;

use crate::expand::document_type;

fn problem_of(tokens: proc_macro2::TokenStream) -> String {
    document_type(&quote!(home), &syn::parse2(tokens).unwrap()).unwrap_err().to_string()
}

#[test]
fn a_document_is_a_struct_of_named_fields() {
    let wants = "a document type must be a struct with named fields";
    assert_eq!(
        problem_of(quote!(
            struct A(u8);
        )),
        wants
    );
    assert_eq!(
        problem_of(quote!(
            enum A {
                B { c: u8 },
            }
        )),
        wants
    );
    let other = problem_of(quote!(
        #[serde(into = "B")]
        struct A {
            c: u8,
        }
    ));
    assert!(other.contains("`transparent` and `into` attributes are not supported"), "{other}");
}

#[test]
fn fields_are_those_that_documents_have() {
    for (tokens, part) in [
        (
            quote!(
                struct A {
                    #[document(id)]
                    b: u8,
                    #[document(id)]
                    c: u8,
                }
            ),
            "only one field can be the id",
        ),
        (
            quote!(
                struct A {
                    #[document(index)]
                    #[serde(skip)]
                    b: u8,
                }
            ),
            "this field is not in the document",
        ),
        (
            quote!(
                #[document(index(name = "x", fields(c)))]
                struct A {
                    b: u8,
                }
            ),
            "no such field",
        ),
        (
            quote!(
                #[document(index(name = "x", fields("locaton.site")))]
                struct A {
                    location: B,
                }
            ),
            "stores no field",
        ),
        (
            quote!(
                #[document(index(name = "by_b", fields(b)))]
                struct A {
                    #[document(index)]
                    b: u8,
                }
            ),
            "another index has this name",
        ),
    ] {
        let problem = problem_of(tokens);
        assert!(problem.contains(part), "{problem}");
    }
}

#[test]
fn unknown_words_are_refused_with_the_known_ones() {
    for (tokens, part) in [
        (
            quote!(
                struct A {
                    #[document(key)]
                    b: u8,
                }
            ),
            "`unique` or `each`",
        ),
        (
            quote!(
                #[document(title = "x")]
                struct A {
                    b: u8,
                }
            ),
            "`index(…)`",
        ),
        (
            quote!(
                #[document(index(name = "x", sorted))]
                struct A {
                    b: u8,
                }
            ),
            "`covering`",
        ),
        (
            quote!(
                #[document(index(name = "x"))]
                struct A {
                    b: u8,
                }
            ),
            "requires a name and fields",
        ),
        (
            quote!(
                #[document(schema = a, schema = b)]
                struct A {
                    b: u8,
                }
            ),
            "duplicate `schema` attribute",
        ),
    ] {
        let problem = problem_of(tokens);
        assert!(problem.contains(part), "{problem}");
    }
}
