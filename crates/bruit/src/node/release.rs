//! Frees a slot of the node when its holder is dropped.

use crate::runtime::handle::CommandSender;
use crate::runtime::task::ControlMessage;
use bruit_node::Node;
use bruit_proto::Context;
use bruit_stacks::Stack;

type Release = Box<dyn FnOnce(&mut Stack, &mut Context<'_, Stack>) + Send + Sync>;

/// Sends a command to the node when dropped, on any thread.
///
/// Create it inside the command that takes the slot, and return it from there. If the caller was
/// cancelled meanwhile, the result is dropped, which frees the slot. A guard that is created after
/// the `await` would leak it.
pub(crate) struct ReleaseOnDrop {
    commands: CommandSender<Stack>,
    release: Option<Release>,
}

impl ReleaseOnDrop {
    pub(crate) fn new(
        commands: CommandSender<Stack>,
        release: impl FnOnce(&mut Stack, &mut Context<'_, Stack>) + Send + Sync + 'static,
    ) -> ReleaseOnDrop {
        ReleaseOnDrop { commands, release: Some(Box::new(release)) }
    }

    /// Drops the guard without a command, because the node has freed the slot itself.
    #[cfg(any(feature = "aggregate", feature = "kv"))]
    pub(crate) fn disarm(mut self) {
        self.release = None;
    }

    /// Sends the command now, unless it has been sent.
    pub(crate) fn release(&mut self) {
        let Some(release) = self.release.take() else { return };
        let command = ControlMessage::Command(Box::new(move |node: &mut Node<Stack>, now| {
            node.command(now, release)
        }));
        self.commands.send_detached(command);
    }
}

impl Drop for ReleaseOnDrop {
    fn drop(&mut self) {
        self.release();
    }
}
