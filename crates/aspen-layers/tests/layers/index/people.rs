//! Records and indexes shared by the index tests.

use aspen_layers::index::{
    Codec, CodecError, Collection, CollectionDefinition, IndexDefinition, NoSuchField, Placement,
};
use aspen_layers::query::field;
use aspen_layers::subspace::Subspace;
use aspen_layers::tuple::{self, Element, Tuple};
use aspen_txn::Database;
use bytes::Bytes;

/// A record with a field of every kind that indexes treat differently.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Person {
    pub(crate) name: String,
    pub(crate) age: i64,
    pub(crate) city: Option<String>,
    pub(crate) email: Option<String>,
    pub(crate) tags: Vec<String>,
}

pub(crate) struct People;

pub(crate) type Id = (u32,);

/// The name of a person that the codec cannot encode.
pub(crate) const UNWRITABLE: &str = "Unwritable";

impl Codec for People {
    type Key = Id;
    type Record = Person;

    fn encode(&self, it: &Person) -> Result<Bytes, CodecError> {
        if it.name == UNWRITABLE {
            return Err(CodecError::new("it cannot be written"));
        }
        let tags: Tuple = it.tags.iter().map(|tag| Element::from(tag.as_str())).collect();
        tuple::pack(&(&it.name, it.age, &it.city, &it.email, tags))
            .map(Bytes::from)
            .map_err(CodecError::new)
    }

    fn decode(&self, bytes: Bytes) -> Result<Person, CodecError> {
        let (name, age, city, email, tags): (_, _, _, _, Tuple) =
            tuple::unpack(&bytes).map_err(CodecError::new)?;
        let tags = tags.into_elements().into_iter().filter_map(|tag| match tag {
            Element::String(tag) => Some(tag),
            _ => None,
        });
        Ok(Person { name, age, city, email, tags: tags.collect() })
    }

    fn field(&self, key: &Id, it: &Person, path: &str) -> Result<Vec<Element>, NoSuchField> {
        let optional = |value: &Option<String>| value.iter().map(|it| it.as_str().into()).collect();
        Ok(match path {
            "id" => vec![key.0.into()],
            "name" => vec![it.name.as_str().into()],
            "age" => vec![it.age.into()],
            "city" => optional(&it.city),
            "email" => optional(&it.email),
            "tags" => it.tags.iter().map(|tag| tag.as_str().into()).collect(),
            _ => return Err(NoSuchField::new(path)),
        })
    }
}

pub(crate) fn by_age() -> IndexDefinition<People> {
    IndexDefinition::new("by_age").field("age")
}

pub(crate) fn by_city() -> IndexDefinition<People> {
    IndexDefinition::new("by_city").field("city").field("age").covering("name")
}

pub(crate) fn by_email() -> IndexDefinition<People> {
    IndexDefinition::new("by_email").field("email").unique()
}

pub(crate) fn by_tag() -> IndexDefinition<People> {
    IndexDefinition::new("by_tag").each("tags")
}

pub(crate) fn adults_by_name() -> IndexDefinition<People> {
    IndexDefinition::new("adults_by_name").field("name").only(field("age").ge(18))
}

/// The initials of a name, in lower case.
pub(crate) fn by_initial() -> IndexDefinition<People> {
    IndexDefinition::extracted("by_initial", ["initial"], |_, person: &Person| {
        let words = person.name.split_whitespace();
        let initials = words.filter_map(|word| word.chars().next());
        initials.map(|letter| Tuple::new().with(letter.to_lowercase().to_string())).collect()
    })
}

/// Every kind of index; the unique one only where the placement allows it.
pub(crate) fn definition(placement: Placement) -> CollectionDefinition<People> {
    let several = matches!(placement, Placement::Local { partitions: 2.. });
    let plain = [by_age(), by_city(), by_tag(), adults_by_name(), by_initial()];
    let indexes = plain.into_iter().chain((!several).then(by_email));
    indexes
        .fold(CollectionDefinition::new(People).placement(placement), |it, index| it.index(index))
}

pub(crate) const PLACEMENTS: [Placement; 3] =
    [Placement::Local { partitions: 1 }, Placement::Local { partitions: 3 }, Placement::Global];

pub(crate) fn subspace() -> Subspace {
    Subspace::new("people/")
}

pub(crate) async fn open(database: &Database, placement: Placement) -> Collection<People> {
    Collection::open(database, &subspace(), definition(placement)).await.unwrap()
}

pub(crate) fn person(name: &str, age: i64, city: &str) -> Person {
    let city = (!city.is_empty()).then(|| city.to_owned());
    Person { name: name.to_owned(), age, city, ..Person::default() }
}
