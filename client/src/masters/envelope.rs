//! Chooses the request that carries commands. It is the oldest kind that suffices, so that older masters understand it.

use gabion_protocol::messages::master::{LEVEL_WITHOUT_SYMLINKS, Request, UserCommand};

use super::Masters;

impl Masters {
    pub(super) fn request_for(&self, command: UserCommand) -> Request {
        match self.can_refuse_symlinks() {
            true => Request::CommandWithoutSymlinks(Box::new(command)),
            false => command.into(),
        }
    }

    pub(super) fn request_for_batch(&self, commands: Vec<UserCommand>) -> Request {
        if self.can_refuse_symlinks() {
            Request::CommandsWithoutSymlinks(commands)
        } else if commands.iter().any(|command| command.user.is_some()) {
            Request::CommandsFor(commands)
        } else {
            Request::Commands(commands.into_iter().map(|command| command.command).collect())
        }
    }

    /// The level is known by now, because a command has a session and the masters report their level when it is opened.
    fn can_refuse_symlinks(&self) -> bool {
        self.refuses_symlinks && self.has_reached(LEVEL_WITHOUT_SYMLINKS)
    }
}
