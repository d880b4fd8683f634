fn main() -> std::process::ExitCode {
    gabion::run(gabion_cli::main)
}
