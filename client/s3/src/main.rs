//! The program `gabion-s3`, which is the library beside it.

fn main() -> std::process::ExitCode {
    gabion_s3::main()
}
