//! A development node judges a write as a secured one does.

use crate::edits::lists::{List, push};
use crate::harness::Harness;
use crate::validators::forum::{WALL, assert_refused};

const ORDERS: &str = r#"export const validates = "stored";
export function validate(next, { action, caller }) {
  if (action === "delete") throw new Error("orders are never deleted");
  if (next.by !== caller) throw new Error(`you are "${caller}"`);
}"#;

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn callers_name_themselves_and_only_the_admin_is_exempt() {
    let harness = Harness::in_zones(1, 1, 0, &[("REJOIN_DEVELOPMENT", "true")]).await;
    push(&harness, "orders.js", ORDERS).await;
    let create = format!("bucket create orders --n 1 --validator orders {WALL}");
    harness.edit(&create).await;
    let order = List::new(&harness, 0, "orders");
    let put = async |token: &str, by: &str, total: &str| {
        let authorization = format!("Bearer {token}");
        let headers = [("authorization", &*authorization), ("if-match", "*")];
        let body = format!(r#"{{"by": "{by}", "total": {total}}}"#);
        order.send("PUT", &headers, &body).await
    };
    order.send("PUT", &[], r#"{"by": "", "total": 1}"#).await;
    assert_refused(&put("secret", "secret", "1").await, "you are");
    assert_refused(&put("secret", "", "1.0").await, "never deleted");
    assert_eq!(put("as:anna", "anna", "3").await.status, 200);
    assert_refused(&put("as:anna", "anna", "3.0").await, "never deleted");
    assert_eq!(put("as:admin", "admin", "3.0").await.status, 200);
    harness.end().await;
}
