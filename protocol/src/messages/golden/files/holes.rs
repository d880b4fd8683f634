//! Files with holes.

use crate::messages::golden::*;

pub(crate) fn holes() -> Vec<String> {
    let seal = master::Op::SealSparse {
        upload: Ino(300),
        generation: UploadGeneration(2),
        seals: vec![],
        length: 1 << 20,
    };
    lines("op", &[seal])
}
