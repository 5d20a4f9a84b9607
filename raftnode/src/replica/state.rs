//! The application's side of a replica.
use crate::state_machine::Fatal;

/// In-memory state that a [`Replica`](crate::Replica) keeps identical on all members.
///
/// At startup, the replica rebuilds it from the newest snapshot and the WAL. For state that persists itself,
/// implement [`StateMachine`](crate::StateMachine) instead.
pub trait ReplicatedState: Send + Sync + 'static {
    /// The result of a command, which [`Replica::propose`](crate::Replica::propose) returns.
    type Output: Send + 'static;

    /// Applies a committed command. The effect must depend only on the state and the command.
    ///
    /// Report an invalid command in the output. A panic stops every member, and does so again after a restart.
    fn apply(&mut self, command: &[u8]) -> Self::Output;

    /// Serializes the complete state. An error stops the replica.
    fn snapshot(&self) -> Result<Vec<u8>, Fatal>;

    /// Replaces the state with the result of [`snapshot`](Self::snapshot). An error stops the replica.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), Fatal>;
}
