//! Handles to buckets of the shipped data types: they write each type's operations, and read its view.
//!
//! Invariant: a handle never computes a state. An operation that was applied is never reported as failed because of its view.

use crate::apply::Apply;
use crate::bucket::{Bucket, Get};
use crate::error::Error;
use crate::value::Found;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::marker::PhantomData;

/// A bucket whose operations are JSON, and whose view is the JSON of a `V`.
#[derive(Debug, Clone)]
pub struct TypedHandle<V> {
    bucket: Bucket,
    view: PhantomData<fn() -> V>,
}

/// A bucket of the type `counter`.
pub type CounterHandle = TypedHandle<i64>;
/// A bucket of the type `set`. Its view has the members in order.
pub type SetHandle = TypedHandle<Vec<Json>>;
/// A bucket of the type `map`.
pub type MapHandle = TypedHandle<serde_json::Map<String, Json>>;
/// A bucket of the type `cart`.
pub type CartHandle = TypedHandle<CartItems>;
/// A bucket of the type `max` or `min`.
pub type ExtremeHandle = TypedHandle<Option<Json>>;

/// The view of a cart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct CartItems {
    /// Quantities by item.
    pub items: BTreeMap<String, u64>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct SetAnswer {
    contains: Vec<bool>,
    size: u64,
}

impl<V: DeserializeOwned + Default> TypedHandle<V> {
    /// A handle for any type, also one of your own. The bucket is not checked until the first request.
    pub fn new(bucket: Bucket) -> Self {
        Self {
            bucket,
            view: PhantomData,
        }
    }

    /// The bucket, for deletes, scans and raw gets.
    pub fn bucket(&self) -> &Bucket {
        &self.bucket
    }

    /// The view of a key. A missing key reads as zero, empty or `None`. Refused with `NO_VIEW` if the key has no such view.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<V, Error> {
        self.read(self.bucket.get(key)).await
    }

    /// The type's answer to a query, or the default for a missing key.
    pub async fn query<A: DeserializeOwned + Default>(
        &self,
        key: impl AsRef<[u8]>,
        query: &Json,
    ) -> Result<A, Error> {
        self.read(self.bucket.get(key).query(query.to_string()))
            .await
    }

    async fn read<T: DeserializeOwned + Default>(&self, get: Get) -> Result<T, Error> {
        let fetched = get.fetch().await?;
        let cause = match fetched.read.found {
            Found::Nothing => return Ok(T::default()),
            Found::One(value) if fetched.is_view => match serde_json::from_slice(&value.bytes) {
                Ok(view) => return Ok(view),
                Err(error) => format!("it has another type: {error}"),
            },
            _ => "it has no type, or its plugin is not running".to_owned(),
        };
        Err(Error::Refused {
            reason: "NO_VIEW".to_owned(),
            message: format!(
                "the bucket {} did not return the expected view: {cause}",
                self.bucket.name
            ),
        })
    }

    /// Applies any operation of the type, such as several changes of a map at once.
    pub fn apply(&self, key: impl AsRef<[u8]>, operation: &Json) -> Apply<V> {
        let operation = operation.to_string().into();
        Apply::new(self.bucket.clone(), key.as_ref(), operation, |view| {
            serde_json::from_slice(&view).ok()
        })
    }
}

impl CounterHandle {
    /// Takes out all increments that its coordinator has seen.
    pub fn reset(&self, key: impl AsRef<[u8]>) -> Apply<i64> {
        self.apply(key, &json!({"reset": true}))
    }

    /// Adds one.
    pub fn increment(&self, key: impl AsRef<[u8]>) -> Apply<i64> {
        self.increment_by(key, 1)
    }

    /// Adds an amount, which may be negative.
    pub fn increment_by(&self, key: impl AsRef<[u8]>, amount: i64) -> Apply<i64> {
        self.apply(key, &json!({"increment": amount}))
    }
}

impl SetHandle {
    /// Whether the set has a member. The set is not downloaded.
    pub async fn contains(
        &self,
        key: impl AsRef<[u8]>,
        member: impl Into<Json>,
    ) -> Result<bool, Error> {
        let answer: SetAnswer = self
            .query(key, &json!({"contains": array([member])}))
            .await?;
        Ok(answer.contains == [true])
    }

    /// The number of members.
    pub async fn size(&self, key: impl AsRef<[u8]>) -> Result<u64, Error> {
        let answer: SetAnswer = self.query(key, &json!({"size": true})).await?;
        Ok(answer.size)
    }

    /// Removes all members that its coordinator has seen.
    pub fn clear(&self, key: impl AsRef<[u8]>) -> Apply<Vec<Json>> {
        self.apply(key, &json!({"clear": true}))
    }

    /// Adds members.
    pub fn add(
        &self,
        key: impl AsRef<[u8]>,
        members: impl IntoIterator<Item: Into<Json>>,
    ) -> Apply<Vec<Json>> {
        self.apply(key, &json!({"add": array(members)}))
    }

    /// Removes members. A concurrent add wins.
    pub fn remove(
        &self,
        key: impl AsRef<[u8]>,
        members: impl IntoIterator<Item: Into<Json>>,
    ) -> Apply<Vec<Json>> {
        self.apply(key, &json!({"remove": array(members)}))
    }
}

impl MapHandle {
    /// Those of the named fields that the map has.
    pub async fn fields(
        &self,
        key: impl AsRef<[u8]>,
        names: impl IntoIterator<Item: Into<String>>,
    ) -> Result<serde_json::Map<String, Json>, Error> {
        let names: Vec<String> = names.into_iter().map(Into::into).collect();
        self.query(key, &json!({"fields": names})).await
    }

    /// Removes all fields that its coordinator has seen.
    pub fn clear(&self, key: impl AsRef<[u8]>) -> Apply<serde_json::Map<String, Json>> {
        self.apply(key, &json!({"clear": true}))
    }

    /// Sets a field.
    pub fn set(
        &self,
        key: impl AsRef<[u8]>,
        field: &str,
        value: impl Into<Json>,
    ) -> Apply<serde_json::Map<String, Json>> {
        let value: Json = value.into();
        self.apply(key, &json!({"set": {field: value}}))
    }

    /// Removes a field.
    pub fn remove(
        &self,
        key: impl AsRef<[u8]>,
        field: &str,
    ) -> Apply<serde_json::Map<String, Json>> {
        self.apply(key, &json!({"remove": [field]}))
    }

    /// Adds an amount to the counter in a field.
    pub fn increment(
        &self,
        key: impl AsRef<[u8]>,
        field: &str,
        amount: i64,
    ) -> Apply<serde_json::Map<String, Json>> {
        self.apply(key, &json!({"increment": {field: amount}}))
    }

    /// Adds members to the set in a field.
    pub fn add(
        &self,
        key: impl AsRef<[u8]>,
        field: &str,
        members: impl IntoIterator<Item: Into<Json>>,
    ) -> Apply<serde_json::Map<String, Json>> {
        self.apply(key, &json!({"add": {field: array(members)}}))
    }

    /// Removes members from the set in a field.
    pub fn discard(
        &self,
        key: impl AsRef<[u8]>,
        field: &str,
        members: impl IntoIterator<Item: Into<Json>>,
    ) -> Apply<serde_json::Map<String, Json>> {
        self.apply(key, &json!({"discard": {field: array(members)}}))
    }
}

impl CartHandle {
    /// Removes all items that its coordinator has seen.
    pub fn clear(&self, key: impl AsRef<[u8]>) -> Apply<CartItems> {
        self.apply(key, &json!({"clear": true}))
    }

    /// Adds to the quantity of an item.
    pub fn add(&self, key: impl AsRef<[u8]>, item: &str, quantity: u64) -> Apply<CartItems> {
        self.apply(key, &json!({"add": {item: quantity}}))
    }

    /// Sets the quantity of an item.
    pub fn set(&self, key: impl AsRef<[u8]>, item: &str, quantity: u64) -> Apply<CartItems> {
        self.apply(key, &json!({"set": {item: quantity}}))
    }

    /// Removes an item.
    pub fn remove(&self, key: impl AsRef<[u8]>, item: &str) -> Apply<CartItems> {
        self.apply(key, &json!({"remove": [item]}))
    }
}

impl ExtremeHandle {
    /// Offers a number or a string. The key keeps the greatest one, or in a `min` bucket the least.
    pub fn offer(&self, key: impl AsRef<[u8]>, value: impl Into<Json>) -> Apply<Option<Json>> {
        let value: Json = value.into();
        self.apply(key, &json!({"offer": value}))
    }
}

fn array(members: impl IntoIterator<Item: Into<Json>>) -> Json {
    Json::Array(members.into_iter().map(Into::into).collect())
}
