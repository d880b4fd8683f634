//! `RENAME_WHITEOUT`, by which overlayfs moves a file and hides the same name in its lower layers. The whiteout is a character device
//! with the number 0. One command moves the file and creates the whiteout, so no client ever finds the old name free.

use gabion_client::{AttributeFilter, AttributeUpdate, ChangeOptions, Client, Error, FsPath, Ino, Precondition};
use gabion_protocol::messages::master::{
    DeviceNumber, Edit, EditAction, Mutated, Mutation, MutationTimes, SpecialFile,
};

use crate::locks::{Author, Locks};
use crate::write_back::WriteBack;

#[derive(Debug)]
pub(crate) struct Rename {
    mutations: [Mutation; 3],
    /// What the command looks like to write-back: both names exist afterwards, and lead to other inodes.
    exchange: Edit,
    /// The open file that it replaces.
    replaced: Option<Ino>,
}

impl Rename {
    /// Adds a whiteout that has `attributes` to the edit `rename`.
    pub(crate) fn new(rename: &Edit, attributes: AttributeUpdate, times: MutationTimes) -> Self {
        let EditAction::Rename { from_base, from, .. } = &rename.action else {
            unreachable!("only a rename leaves a whiteout");
        };
        let kind = SpecialFile::CharacterDevice(DeviceNumber { major: 0, minor: 0 });
        let whiteout = Edit {
            base: *from_base,
            path: from.clone(),
            action: EditAction::CreateSpecial { kind, mode: 0.into() },
            options: ChangeOptions {
                attributes,
                ..ChangeOptions::default()
            },
        };
        // The answer describes only the last mutation.
        let description = Edit {
            action: EditAction::Update,
            options: ChangeOptions::default(),
            ..rename.clone()
        };
        let (other_base, other) = (*from_base, from.clone());
        Self {
            mutations: [rename.clone(), whiteout, description].map(|edit| Mutation { edit, times }),
            exchange: Edit {
                action: EditAction::Exchange { other_base, other },
                ..rename.clone()
            },
            replaced: match rename.options.precondition {
                Some(Precondition::Inode(ino)) if rename.options.keep_open => Some(ino),
                _ => None,
            },
        }
    }

    /// Returns the answer that the plain rename would have had, but without the directory of the source.
    pub(crate) async fn send(
        &self,
        author: Author,
        locks: &Locks,
        write_back: Option<&WriteBack>,
    ) -> Result<Mutated, Error> {
        let direct = match write_back {
            Some(write_back) => Some(write_back.begin_edit(&self.exchange).await?),
            None => None,
        };
        let result = locks.change(&[author], |clients| self.attempt(clients.names)).await;
        if let Some(direct) = direct {
            direct.end_edit(&self.exchange, &result);
        }
        result
    }

    async fn attempt(&self, client: Client) -> Result<Mutated, Error> {
        let mut answer = client.mutate(self.mutations.to_vec()).await?;
        if let Some(replaced) = self.replaced {
            // In doubt it is kept, which does no harm to a file that has another name.
            let found = client.at(replaced).stat(&FsPath::root(), AttributeFilter::None).await;
            answer.is_kept_open = !found.is_ok_and(|found| found.parent.is_some());
        }
        Ok(answer)
    }
}
