//! The span `request` of log lines, made only for a line that is written.
//!
//! A span that is opened in advance formats its fields, which cost a get 1.5 % of its CPU time.

use std::sync::Arc;
use tracing::Span;

tokio::task_local! {
    /// The id and the operation of the request that a task serves.
    static REQUEST: (Arc<str>, &'static str);
}

/// Serves a request so that [`current`] names it.
pub fn scope<F: Future>(
    id: Arc<str>,
    operation: &'static str,
    request: F,
) -> impl Future<Output = F::Output> {
    REQUEST.scope((id, operation), request)
}

/// The span of the request that is being served, if there is one.
pub fn current() -> Span {
    let span =
        REQUEST.try_with(|(id, operation)| tracing::info_span!("request", id = &**id, operation));
    span.unwrap_or_else(|_| Span::none())
}
