//! Files with holes.

use super::*;

pub(super) fn all(golden: &mut Golden) {
    let sparse = ClientCommand::SealSparse {
        upload: Ino(300),
        generation: UploadGeneration(2),
        seals: vec![],
        length: 1 << 20,
    };
    golden.client("seal_sparse", sparse);
}
