//! Makes long chains and cycles of items that refer to each other, as parents, aliases and dependencies do.
//!
//! Invariant: a chain hangs from an item of the sample, and the three values together hold all of its links.

use super::items::{numbered, replaced, words};
use super::probe::{Probe, Values};
use crate::laws::rng::SplitMix64;
use crate::laws::search::syntax::{ItemList, is_binary, lists};
use std::ops::Range;

/// Each passes some usual limits.
const LENGTHS: [usize; 4] = [24, 130, 270, 1_030];
/// Cycles that no sibling has alone.
const CYCLE_LENGTHS: [usize; 2] = [3, 24];
/// A resolver that makes one pass over sorted items is right for some of these orders only.
const LAYOUTS: [(Order, Split); 4] = [
    (Order::Shuffled, Split::Thirds),
    (Order::Ascending, Split::Alternating),
    (Order::Descending, Split::Thirds),
    (Order::Descending, Split::Prefixes),
];
/// Lists of a value, items of a list, and words of an item that are searched for a reference.
const SEARCHED_MAX: usize = 8;

/// The shortest first. None if no item of the sample refers to another.
pub fn probes(values: &Values) -> impl Iterator<Item = Probe> {
    Link::find(values).into_iter().flat_map(|link| {
        let cycles = CYCLE_LENGTHS.map(|length| (length, LAYOUTS[0], true));
        let chains = LENGTHS
            .into_iter()
            .flat_map(|length| LAYOUTS.map(|layout| (length, layout, false)));
        let plans = cycles.into_iter().chain(chains);
        plans.map(move |(length, (order, split), is_cycle)| Probe {
            values: link.values(&link.chain(length, order, is_cycle), split),
            depth: length,
        })
    })
}

/// How the names run from the start of a chain to its end.
#[derive(Clone, Copy)]
enum Order {
    Ascending,
    Descending,
    Shuffled,
}

/// Which links each of the three values has.
#[derive(Clone, Copy)]
enum Split {
    Thirds,
    Alternating,
    /// No value has a dangling reference.
    Prefixes,
}

/// An item of the sample that refers to another one.
struct Link<'a> {
    value: &'a [u8],
    list: ItemList,
    item: &'a [u8],
    name: Range<usize>,
    /// Comes after the name.
    target: Range<usize>,
}

impl<'a> Link<'a> {
    /// An item with a later word that is an earlier word of another item. Failing that, an item that is a pair of similar words.
    fn find(values: &'a Values) -> Option<Self> {
        let mut items = Vec::new();
        for value in values.iter().filter(|value| !is_binary(value)) {
            for list in lists(value).into_iter().take(SEARCHED_MAX) {
                for span in list.items.iter().take(SEARCHED_MAX) {
                    let item = &value[span.clone()];
                    let mut words = words(item);
                    words.truncate(SEARCHED_MAX);
                    items.push((&value[..], list.clone(), item, words));
                }
            }
        }
        let mut pair = None;
        for (value, list, item, words) in &items {
            for (rank, name) in words.iter().enumerate() {
                for target in &words[rank + 1..] {
                    let wanted = &item[target.clone()];
                    // A reference is another name of the same kind.
                    if wanted == &item[name.clone()]
                        || numbered(wanted, 0) != numbered(&item[name.clone()], 0)
                    {
                        continue;
                    }
                    let link = || Self {
                        value,
                        list: list.clone(),
                        item,
                        name: name.clone(),
                        target: target.clone(),
                    };
                    let is_named = items.iter().any(|(_, _, other, own)| {
                        own.len() == words.len() && &other[own[rank].clone()] == wanted
                    });
                    if is_named {
                        return Some(link());
                    }
                    let is_pair = words.len() == 2 && &item[name.end..target.start] != b" ";
                    if is_pair && list.items.len() > 1 && pair.is_none() {
                        pair = Some(link());
                    }
                }
            }
        }
        pair
    }

    fn chain(&self, length: usize, order: Order, is_cycle: bool) -> Vec<Vec<u8>> {
        let own = &self.item[self.name.clone()];
        let mut names: Vec<_> = (0..length).map(|number| numbered(own, number)).collect();
        match order {
            Order::Ascending => {}
            Order::Descending => names.reverse(),
            Order::Shuffled => SplitMix64::new(length as u64).shuffle(&mut names),
        }
        let first_target = if is_cycle {
            &names[length - 1][..]
        } else {
            own
        };
        let targets = [first_target]
            .into_iter()
            .chain(names.iter().map(Vec::as_slice));
        names
            .iter()
            .zip(targets)
            .map(|(name, target)| {
                replaced(&replaced(self.item, &self.target, target), &self.name, name)
            })
            .collect()
    }

    fn values(&self, links: &[Vec<u8>], split: Split) -> Values {
        [0, 1, 2].map(|sibling| {
            let own = links.iter().enumerate().filter(|&(index, _)| match split {
                Split::Thirds => 3 * index / links.len() == sibling,
                Split::Alternating => index % 3 == sibling,
                Split::Prefixes => 3 * index / links.len() <= sibling,
            });
            let mut items = self.list.read(self.value);
            items.extend(own.map(|(_, link)| link.clone()));
            let mut value = self.value.to_vec();
            self.list.write(&mut value, &items);
            value
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_follows_the_reference_of_the_sample() {
        let value = br#"[{"id":"n1","parent":null},{"id":"n2","parent":"n1"}]"#;
        let values = [(); 3].map(|()| value.to_vec());
        let chain = Link::find(&values)
            .unwrap()
            .chain(2, Order::Ascending, false);
        assert_eq!(
            chain.join(&b','),
            br#"{"id":"n100000","parent":"n2"},{"id":"n100001","parent":"n100000"}"#
        );
        assert!(Link::find(&["a=1\nb=2", "a=3", "c=1"].map(Vec::from)).is_none());
    }
}
