//! What a background component reports after its turn.

/// Decides when the next turn is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TurnOutcome {
    /// Nothing is left to do before the component's next deadline, or before its reads have ended.
    Idle,
    /// More may be possible at once.
    Progressed,
    /// The component waits for a permit of the background rate.
    Throttled,
}

impl TurnOutcome {
    /// The outcome of a turn that completed this many items.
    pub fn of(items: usize) -> Self {
        match items {
            0 => Self::Idle,
            _ => Self::Progressed,
        }
    }
}
