//! Types with a total for each actor: a counter with a reset, a cart, and a stock that refuses to go below zero.
//!
//! A removal records the totals that it saw, and the view subtracts them.

use crate::table::Table;
use crate::{Applied, Request};
use author::{Object, String, ToString, Vec, parse_array};
use core::sync::atomic::{AtomicI64, Ordering::Relaxed};

pub fn apply_counter(request: &Request) -> Applied {
    let mut delta = request.delta();
    let needs_latest = match request.only_field()? {
        ("increment", amount) => {
            add(request, &mut delta, "", amount.parse().ok()?);
            false
        }
        ("reset", "true") if request.variant == "counter-resets-nothing" => true,
        ("reset", "true") => {
            remove(request, &mut delta, "");
            request.variant != "counter-resets-blindly"
        }
        _ => return None,
    };
    Some((delta.write(), needs_latest))
}

pub fn apply_cart(request: &Request) -> Applied {
    let mut delta = request.delta();
    let (verb, argument) = request.only_field()?;
    if verb == "remove" {
        for item in parse_array(argument)? {
            remove(
                request,
                &mut delta,
                item.strip_prefix('"')?.strip_suffix('"')?,
            );
        }
        return Some((delta.write(), true));
    }
    for (item, quantity) in Object::parse(argument)?.0 {
        let quantity: i64 = quantity.parse().ok()?;
        let amount = match (verb, request.variant) {
            ("add", _) => quantity,
            ("set", "cart-sets-by-difference") => {
                quantity.wrapping_sub(total(&request.state, item))
            }
            _ => return None,
        };
        add(request, &mut delta, item, amount);
    }
    Some((delta.write(), verb == "set"))
}

pub fn apply_stock(request: &Request) -> Applied {
    let (verb, amount) = request.operation.split_once(' ')?;
    let amount = i64::from(amount.parse::<u16>().ok()?);
    let available = match request.variant {
        "stock-counts-own-share" => request.state.get("added", "", request.actor).1,
        _ => total(&request.state, ""),
    };
    if request.variant == "stock-divides-by-zero" {
        core::hint::black_box(available / amount);
    }
    let mut delta = request.delta();
    match verb {
        "restock" => add(request, &mut delta, "", amount),
        "take" if amount <= available => add(request, &mut delta, "", -amount),
        _ => return None,
    }
    Some((delta.write(), verb == "take"))
}

fn add<'a>(request: &Request<'a>, delta: &mut Table<'a>, name: &'a str, amount: i64) {
    static ADDED: AtomicI64 = AtomicI64::new(0);
    let actor = match request.variant {
        "counter-shares-one-entry" => "",
        "counter-cuts-actors" => request.actor.get(..8).unwrap_or(request.actor),
        _ => request.actor,
    };
    let (last_counter, own) = request.state.get("added", name, actor);
    let value = match request.variant {
        "counter-forgets-its-total" => amount,
        "counter-stores-the-sum" => total(&request.state, name).wrapping_add(amount),
        "counter-forgets-after-a-week" => {
            let last_ms = request.state.get("time", name, actor).1;
            delta.put("time", name, actor, request.counter, request.now_ms as i64);
            let is_stale = request.now_ms as i64 - last_ms > 7 * 86_400_000;
            amount.wrapping_add(if is_stale { 0 } else { own })
        }
        "counter-stops-after-255-operations" => {
            let operations = request.state.get("operations", name, actor).1 + 1;
            delta.put("operations", name, actor, request.counter, operations);
            own.wrapping_add(if operations > 255 { 0 } else { amount })
        }
        "cart-misses-long-names" if name.len() > 255 => amount,
        "counter-saturates" => own.saturating_add(amount),
        "counter-keeps-a-global" => own
            .wrapping_add(amount)
            .wrapping_add(ADDED.fetch_add(amount, Relaxed)),
        "counter-allows-no-gaps" if last_counter > 0 && request.counter != last_counter + 1 => own,
        _ => own.wrapping_add(amount),
    };
    let counter = match request.variant {
        "counter-shares-one-entry" | "counter-cuts-actors" => last_counter + 1,
        "counter-keeps-the-greater-total" => 1,
        "counter-has-32-bits" => u64::from(request.counter as u32),
        "counter-orders-by-clock" => request.now_ms,
        _ => request.counter,
    };
    delta.put("added", name, actor, counter, value);
}

fn remove<'a>(request: &Request<'a>, delta: &mut Table<'a>, name: &str) {
    for row in request.state.additions().filter(|row| row.name == name) {
        delta.remove(row);
    }
}

fn shares(state: &Table, name: &str) -> impl Iterator<Item = i64> {
    let rows = state.additions().filter(move |row| row.name == name);
    rows.map(|row| {
        row.value
            .wrapping_sub(state.get("removed", row.name, row.actor).1)
    })
}

fn total(state: &Table, name: &str) -> i64 {
    shares(state, name).fold(0, i64::wrapping_add)
}

pub fn view_counter(variant: &str, state: &Table) -> Option<String> {
    let sum = match variant {
        "counter-overflows-in-view" => shares(state, "").try_fold(0, i64::checked_add)?,
        "counter-shows-1000-actors" => shares(state, "").take(1_000).fold(0, i64::wrapping_add),
        _ => total(state, ""),
    };
    Some(sum.to_string())
}

pub fn view_cart(variant: &str, state: &Table) -> String {
    let quantity = |item: &str| match variant {
        // Adding an item again brings back all that its actor had added before the removal.
        "cart-revives-quantities" => {
            let rows = state.live().filter(|row| row.name == item);
            rows.map(|row| row.value).fold(0, i64::wrapping_add)
        }
        _ => total(state, item),
    };
    let mut items = Vec::from_iter(state.additions().map(|row| row.name));
    items.dedup();
    items.retain(|item| quantity(item) != 0);
    let fields = items
        .iter()
        .map(|item| ["\"", item, "\":", &quantity(item).to_string()].concat());
    ["{", &Vec::from_iter(fields).join(","), "}"].concat()
}
