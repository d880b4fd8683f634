fn main() -> std::process::ExitCode {
    gabion::run(gabion_ops::program::main)
}
