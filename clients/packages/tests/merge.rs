//! Puts two carts that conflict, and prints their merge. usage: merge NODE KEY

use rejoin_client::{Client, Options};
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = std::env::args().nth(1).ok_or("no node")?;
    let key = std::env::args().nth(2).ok_or("no key")?;
    let options = Options {
        deadline: Duration::from_secs(10),
        ..Options::default()
    };
    let carts = Client::with_options([node], options).await?.bucket("carts");
    carts.put(&key, r#"{"items":{"bread":2}}"#).w(3).await?;
    carts.put(&key, r#"{"items":{"eggs":12}}"#).w(3).await?;
    for cart in carts.get(&key).await?.found.values() {
        println!("{}", String::from_utf8_lossy(&cart.bytes));
    }
    Ok(())
}
