//! Answers the plugin contract and its exports `updater` and `querier` with a [`DataType`].
//!
//! Invariant: the key and the params play no part in an answer.

use crate::{DataType, Dot, Queried};
use bindings::exports::rejoin::updater::updater::{Applied, Guest, Refusal, Shown, Writer};
use contract::exports::rejoin::plugin::{about, resolver};
use contract::{Merge, Plugin, Sample};
use query_bindings::exports::rejoin::query::querier;
use std::marker::PhantomData;

pub mod bindings {
    wit_bindgen::generate!({
        path: "../../wit/updater-v1",
        world: "updater-plugin",
        pub_export_macro: true,
        export_macro_name: "export_updater",
    });
}

pub mod query_bindings {
    wit_bindgen::generate!({
        path: "../../wit/query-v1",
        world: "querier-plugin",
        pub_export_macro: true,
        export_macro_name: "export_querier",
    });
}

/// Makes a crate the plugin of one [`DataType`]. Native linkers refuse the contract's names, so off Wasm it does nothing.
#[macro_export]
macro_rules! export_type {
    ($type:ty) => {
        #[cfg(target_family = "wasm")]
        mod exported {
            use $crate::plugin::bindings;

            #[global_allocator]
            static ALLOCATOR: $crate::allocator::Allocator = $crate::allocator::Allocator::empty();

            type Updater = $crate::plugin::TypePlugin<$type>;
            contract::export!(Updater with_types_in contract);
            bindings::export_updater!(Updater with_types_in bindings);
        }
    };
}

/// The same for a type that is [`Queried`].
#[macro_export]
macro_rules! export_queried_type {
    ($type:ty) => {
        $crate::export_type!($type);

        #[cfg(target_family = "wasm")]
        mod exported_queries {
            use $crate::plugin::query_bindings;

            type Querier = $crate::plugin::TypePlugin<$type>;
            query_bindings::export_querier!(Querier with_types_in query_bindings);
        }
    };
}

/// The exports of a data type.
pub struct TypePlugin<T>(PhantomData<T>);

impl<T: DataType> Merge for TypePlugin<T> {
    const NAME: &'static str = T::NAME;
    const VERSION: &'static str = env!("CARGO_PKG_VERSION");
    const CONTENT_TYPE: &'static str = "application/octet-stream";

    /// Each typical operation in turn, with the next two applied concurrently by other actors.
    fn samples() -> Vec<Sample> {
        let mut samples = Vec::new();
        let mut state = None;
        for (operations, counter) in T::OPERATIONS.windows(3).zip(1..) {
            let after = |state: Option<&[u8]>, index: usize, actor: &[u8]| {
                let delta = T::apply(
                    state,
                    operations[index].as_bytes(),
                    crate::Writer {
                        dot: Dot { actor, counter },
                        now_ms: counter,
                    },
                )
                .ok()?;
                T::join(state.unwrap_or(&delta.state), &delta.state).ok()
            };
            state = after(state.as_deref(), 0, b"a");
            let left = after(state.as_deref(), 1, &[b'b', b'0' + counter as u8]);
            let right = after(state.as_deref(), 2, &[b'c', b'0' + counter as u8]);
            samples.push(Sample {
                params: String::new(),
                values: [state.clone(), left, right].into_iter().flatten().collect(),
            });
        }
        samples
    }

    fn check_params(params: &[u8]) -> Result<(), String> {
        contract::without_params(T::NAME, params)
    }

    fn merge(values: &[&[u8]], _params: &[u8]) -> Result<Vec<u8>, String> {
        join_all::<T>(values).map_err(|_| ["a sibling is not a state of ", T::NAME].concat())
    }
}

impl<T: DataType> about::Guest for TypePlugin<T> {
    fn describe() -> about::Description {
        let mut description = Plugin::<Self>::describe();
        description
            .extras
            .extend(T::IS_DELTA_WHOLE.then(|| about::Extra {
                name: "whole-state".into(),
                value: Vec::new(),
            }));
        description
    }

    fn check_params(params: Vec<u8>) -> Result<(), String> {
        Plugin::<Self>::check_params(params)
    }
}

impl<T: DataType> resolver::Guest for TypePlugin<T> {
    fn resolve(
        key: Vec<u8>,
        siblings: Vec<resolver::Sibling>,
        extras: Vec<resolver::Extra>,
        params: Vec<u8>,
    ) -> resolver::Resolution {
        Plugin::<Self>::resolve(key, siblings, extras, params)
    }
}

impl<T: DataType> Guest for TypePlugin<T> {
    fn apply(
        _key: Vec<u8>,
        state: Option<Vec<u8>>,
        operation: Vec<u8>,
        by: Writer,
        _params: Vec<u8>,
    ) -> Result<Applied, Refusal> {
        let dot = Dot {
            actor: by.actor.as_bytes(),
            counter: by.counter,
        };
        let by = crate::Writer {
            dot,
            now_ms: by.now_ms,
        };
        let delta = T::apply(state.as_deref(), &operation, by).map_err(refusal::<T>)?;
        Ok(Applied {
            delta: delta.state,
            needs_latest: delta.needs_latest,
        })
    }

    fn view(_key: Vec<u8>, state: Vec<u8>, _params: Vec<u8>) -> Result<Shown, Refusal> {
        Ok(Shown {
            value: T::view(&state).map_err(refusal::<T>)?,
            content_type: "application/json".into(),
        })
    }

    fn operations(_params: Vec<u8>) -> Vec<Vec<u8>> {
        as_bytes(T::OPERATIONS)
    }
}

impl<T: Queried> querier::Guest for TypePlugin<T> {
    fn query(
        _key: Vec<u8>,
        state: Vec<u8>,
        query: Vec<u8>,
        _params: Vec<u8>,
    ) -> Result<querier::Answer, querier::Refusal> {
        let value = T::query(&state, &query).map_err(|refusal| {
            let (code, message) = refusal.for_query::<T>();
            querier::Refusal {
                code: code.into(),
                message,
            }
        })?;
        Ok(querier::Answer {
            value,
            content_type: "application/json".into(),
        })
    }

    fn queries(_params: Vec<u8>) -> Vec<Vec<u8>> {
        as_bytes(T::QUERIES)
    }
}

fn as_bytes(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

/// Joins halves, so that many siblings do not cost quadratic time.
fn join_all<T: DataType>(states: &[&[u8]]) -> Result<Vec<u8>, crate::Refusal> {
    match states {
        [] => Err(crate::Refusal::InvalidState),
        [one] => T::join(one, one),
        [one, other] => T::join(one, other),
        _ => {
            let (left, right) = states.split_at(states.len() / 2);
            T::join(&join_all::<T>(left)?, &join_all::<T>(right)?)
        }
    }
}

fn refusal<T: DataType>(refusal: crate::Refusal) -> Refusal {
    Refusal {
        code: refusal.code().into(),
        message: refusal.message::<T>(),
    }
}
