//! Types with a field that accepts no value that Aspen could guess.

use super::*;

#[derive(Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Isbn(String);

impl TryFrom<String> for Isbn {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.starts_with("978-").then_some(Self(text)).ok_or("not an ISBN")
    }
}

#[derive(Serialize, Deserialize)]
enum Binding {
    Hard,
    #[serde(alias = "Paper")]
    Soft,
}

#[derive(Serialize, Deserialize)]
struct Edition {
    isbn: Isbn,
    binding: Binding,
    #[serde(default = "first")]
    printing: Option<u8>,
    #[serde(default)]
    copies: u8,
}

fn first() -> Option<u8> {
    Some(1)
}

fn old_edition() -> Json {
    json!({"isbn": "978-1", "binding": "Paper"})
}

const CONDITIONS: [(&str, &str); 3] =
    [("binding", r#"= "Soft""#), ("printing", "= 1"), ("copies", "= 0")];

/// Checks that the conditions select one document, by scan and by index.
async fn check<T: DocumentType + 'static>(
    books: &aspen_db::document::Collection<T>,
    prefix: &str,
) -> Result<()> {
    for (name, test) in CONDITIONS {
        let path = format!("{prefix}{name}");
        let condition = filter(&format!("{path} {test}"))?;
        assert_eq!(books.count(condition.clone()).await?, 1, "{path} {test}");
        books.raw().create_index(DocumentIndex::new(name).field(&path), drop).await?;
        assert_eq!(books.using_index(name).count(condition).await?, 1, "{path} {test}");
    }
    Ok(())
}

#[tokio::test]
async fn stored_documents_show_the_defaults_and_aliases() -> Result<()> {
    #[derive(Serialize, Deserialize, DocumentType)]
    struct Book {
        #[serde(flatten)]
        edition: Edition,
    }

    let db = Aspen::memory().await?;
    let books = db.collection::<Book>("books").await?;
    put(books.raw(), "a", old_edition()).await?;
    check(&books, "").await?;
    books.bulk(!field("binding").eq("Soft")).delete().await?;

    db.collection::<Book>("books").await?;
    let rows = db.sql("SELECT binding, printing, copies FROM books").await?;
    assert_eq!(rows.deserialize::<(String, u8, u8)>()?, [("Soft".to_owned(), 1, 0)]);
    Ok(())
}

#[tokio::test]
async fn a_part_that_the_first_documents_lack_is_read_by_its_type() -> Result<()> {
    #[derive(Serialize, Deserialize, DocumentType)]
    struct Book {
        title: String,
        edition: Option<Edition>,
    }

    let db = Aspen::memory().await?;
    let books = db.collection::<Book>("books").await?;
    put(books.raw(), "a", json!({"title": "unpublished"})).await?;
    assert_eq!(books.count(Predicate::Everything).await?, 1);
    put(books.raw(), "b", json!({"title": "published", "edition": old_edition()})).await?;
    check(&books, "edition.").await?;
    books.bulk(!field("edition.binding").eq("Soft")).delete().await?;
    assert_eq!(ids(books.raw(), Predicate::Everything).await?, "b");
    Ok(())
}

#[tokio::test]
async fn unique_indexes_and_sql_need_no_stored_sample() -> Result<()> {
    #[derive(Serialize, Deserialize, DocumentType)]
    #[document(index(name = "once", fields(binding, printing), unique))]
    struct Book {
        isbn: Isbn,
        #[serde(alias = "back")]
        binding: Binding,
        #[serde(default = "first")]
        printing: Option<u8>,
    }

    let db = Aspen::memory().await?;
    let books = db.collection::<Book>("books").await?;
    put(books.raw(), "a", old_edition()).await?;
    let same = Book { isbn: Isbn("978-2".into()), binding: Binding::Soft, printing: Some(1) };
    assert_eq!(books.insert(&same).await.unwrap_err().kind(), ErrorKind::Conflict);
    let rows = db.sql("SELECT binding, printing FROM books").await?;
    assert_eq!(rows.deserialize::<(String, u8)>()?, [("Soft".to_owned(), 1)]);
    Ok(())
}

#[tokio::test]
async fn elements_and_variants_that_come_later_show_their_defaults() -> Result<()> {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "as")]
    enum Form {
        Print(Edition),
        Audio {
            #[serde(default = "first")]
            discs: Option<u8>,
        },
    }

    #[derive(Serialize, Deserialize, DocumentType)]
    #[document(index(name = "copies", fields("earlier[*].copies")))]
    struct Book {
        #[serde(flatten)]
        form: Form,
        earlier: Vec<Edition>,
    }

    let db = Aspen::memory().await?;
    let stored = db.raw_collection("books", CollectionOptions::default()).await?;
    put(&stored, "a", json!({"as": "Audio", "earlier": []})).await?;
    let books = db.collection::<Book>("books").await?;
    let print =
        json!({"as": "Print", "isbn": "978-2", "binding": "Hard", "earlier": [old_edition()]});
    put(&stored, "b", print).await?;
    for condition in ["discs = 1", "printing = 1", "earlier.printing = 1", "earlier.copies = 0"] {
        assert_eq!(books.count(filter(condition)?).await?, 1, "{condition}");
    }
    Ok(())
}
