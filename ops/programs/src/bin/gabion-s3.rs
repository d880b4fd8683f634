fn main() -> std::process::ExitCode {
    gabion::run(gabion_s3::main)
}
