//! The type of the conformance script's documents, and the steps that edit one.

use anyhow::{Context as _, bail};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Model {
    title: String,
    size: i64,
    balance: Balance,
    address: Address,
    #[serde(skip_serializing_if = "Option::is_none")]
    billing: Option<Address>,
    slots: Vec<Time>,
    items: Vec<Item>,
    log: Vec<Entry>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Balance(i64);

impl Default for Balance {
    fn default() -> Self {
        Self(100)
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Address {
    city: String,
    zip: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Item {
    id: i64,
    #[serde(default)]
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<Time>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Entry {
    text: String,
    at: Time,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct Time(Timestamp);

impl TryFrom<String> for Time {
    type Error = jiff::Error;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse().map(Self)
    }
}

impl From<Time> for String {
    fn from(time: Time) -> Self {
        time.0.to_string()
    }
}

impl Model {
    pub fn edit(&mut self, steps: &[Vec<Json>]) -> anyhow::Result<()> {
        for step in steps {
            let text = || Some(step.last()?.as_str()?.to_owned());
            let text = || text().context("the step has no text");
            let number = || {
                step.get(1)
                    .and_then(Json::as_i64)
                    .context("the step has no number")
            };
            let index = || anyhow::Ok(usize::try_from(number()?)?);
            match step.first().and_then(Json::as_str).unwrap_or_default() {
                "set_title" => self.title = text()?,
                "set_size" => self.size = number()?,
                "add_balance" => self.balance.0 += number()?,
                "set_city" => self.address.city = text()?,
                "set_zip" => self.address.zip = text()?,
                "bill_city" => self.billing.insert(Address::default()).city = text()?,
                "bill_zip" => self.billing.insert(Address::default()).zip = text()?,
                "remove_slot" => drop(self.slots.remove(index()?)),
                "remove_item" => drop(self.items.remove(index()?)),
                "remove_log" => drop(self.log.remove(index()?)),
                "rename_item" => self.items[index()?].name = text()?,
                "rename_log" => self.log[index()?].text = text()?,
                "add_item" => self.items.push(Item {
                    id: number()?,
                    name: text()?,
                    at: None,
                }),
                "append_log" => self.log.push(Entry {
                    text: text()?,
                    at: Time(Timestamp::UNIX_EPOCH),
                }),
                other => bail!("there is no step {other}"),
            }
        }
        Ok(())
    }
}
