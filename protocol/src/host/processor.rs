//! Checks that the processor has the instructions that this build uses.

/// Returns an error message if this build cannot run on this processor.
#[must_use]
pub fn mismatch() -> Option<String> {
    let missing = missing_instructions();
    (!missing.is_empty()).then(|| {
        format!(
            "this build of Gabion needs instructions that the processor lacks: {}\n  \
             help   in a virtual machine, choose a newer processor model, such as `host`\n  \
             help   otherwise, build Gabion for this processor; see \"Processors\" in docs/start/install.md",
            missing.join(", ")
        )
    })
}

/// Returns the missing instructions, by their names in `/proc/cpuinfo`.
///
/// `is_x86_feature_detected!` cannot do this, because it is always true for a feature that the build enables.
#[cfg(target_arch = "x86_64")]
fn missing_instructions() -> Vec<&'static str> {
    let Some(processor) = raw_cpuid::CpuId::new().get_feature_info() else {
        return Vec::new();
    };
    let instructions = [
        ("pni", cfg!(target_feature = "sse3"), processor.has_sse3()),
        ("ssse3", cfg!(target_feature = "ssse3"), processor.has_ssse3()),
        ("sse4_1", cfg!(target_feature = "sse4.1"), processor.has_sse41()),
        ("sse4_2", cfg!(target_feature = "sse4.2"), processor.has_sse42()),
        ("popcnt", cfg!(target_feature = "popcnt"), processor.has_popcnt()),
        ("cx16", cfg!(target_feature = "cmpxchg16b"), processor.has_cmpxchg16b()),
        (
            "pclmulqdq",
            cfg!(target_feature = "pclmulqdq"),
            processor.has_pclmulqdq(),
        ),
    ];
    let mut missing = Vec::new();
    for (name, is_used, is_present) in instructions {
        if is_used && !is_present {
            missing.push(name);
        }
    }
    missing
}

/// On other architectures, the default build uses only the instructions that every processor has.
#[cfg(not(target_arch = "x86_64"))]
fn missing_instructions() -> Vec<&'static str> {
    Vec::new()
}
