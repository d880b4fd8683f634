//! The program `gabion-mount`, which is the library beside it.

fn main() -> std::process::ExitCode {
    gabion_mount::main()
}
