//! On a processor that lacks an instruction, every program says so instead of dying of `SIGILL`.

use std::path::Path;

use gabion_tests::binaries::binary;
use gabion_tests::command::Tool;
use gabion_tests::skip::{missing, skip};

const EMULATOR: &str = "qemu-x86_64";
const PROGRAMS: [&str; 8] = [
    "",
    "-master",
    "-chunkserver",
    "-mount",
    "-s3",
    "-verify",
    "-local",
    "-bench",
];

#[test]
fn programs_name_the_instructions_that_are_missing() {
    let unusual = (!cfg!(target_feature = "pclmulqdq")).then(|| "needs the default build for x86-64".to_owned());
    if let Some(why) = unusual.or_else(|| missing(&[EMULATOR])) {
        return skip("programs_name_the_instructions_that_are_missing", &why);
    }
    for suffix in PROGRAMS {
        let program = binary(&format!("gabion{suffix}"));
        let run_on = |model| {
            let emulator = Tool::new(Path::new(EMULATOR)).args(["-cpu", model]);
            emulator.arg(&program).arg("--version").run()
        };
        run_on("Opteron_G3").fails(1, &["ssse3, sse4_1, sse4_2, pclmulqdq"]);
        run_on("Nehalem").fails(1, &["lacks: pclmulqdq"]);
        run_on("Westmere").ok();
    }
}
