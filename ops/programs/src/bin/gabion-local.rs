fn main() -> std::process::ExitCode {
    gabion::run(gabion_local::main)
}
