//! Checks that the processor has the instructions that this build uses. Otherwise a program would die of `SIGILL`, without a
//! message and possibly in the middle of its work. Every program links this library.

/// The check runs before `main`, and before the constructors of RocksDB, which already use such instructions.
#[used]
#[allow(
    unsafe_code,
    reason = "the loader calls the entries of this section, and this one is a function that it may call"
)]
#[unsafe(link_section = ".init_array.00100")]
static CHECK: extern "C" fn() = check_processor;

extern "C" fn check_processor() {
    if let Some(message) = gabion_protocol::processor::mismatch() {
        eprintln!("error: {message}");
        std::process::exit(1);
    }
}
