//! The union of a cart's `items`; the optional `coupon` is that of the first cart that has one.
#![no_std]

use author::*;

plugin!(
    "optional-coupon",
    (
        "cart/anna",
        [
            r#"{"items":["milk"]}"#,
            r#"{"coupon":"SUMMER","items":["eggs","milk"]}"#,
            r#"{"items":["tea"]}"#
        ]
    )
);

fn resolve(_key: &[u8], siblings: &[Sibling]) -> Option<String> {
    let (mut items, mut coupon) = (Vec::new(), None);
    for sibling in siblings {
        let cart = Object::parse(sibling.text()?)?;
        items.extend(parse_array(cart.get("items")?)?);
        coupon = coupon.or(cart.get("coupon"));
    }
    let items = array_to_json(&set_of(items));
    let mut cart = Object::default();
    cart.set("items", &items);
    if let Some(coupon) = coupon {
        cart.set("coupon", coupon);
    }
    Some(cart.to_json())
}
