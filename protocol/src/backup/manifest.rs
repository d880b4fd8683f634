//! The manifest of a backup **[format]**: lines of text, the last of which is the SHA-256 of the others.

use std::fmt::Write as _;
use std::str::FromStr;

use crate::ids::{ClusterId, MasterId, Timeline};
use crate::keys::{hex, sha256, unhex};
use crate::messages::master::{BackupFile, BackupSource};

const FIRST_LINE: &str = "gabion backup 1";

/// What a backup contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// Where and when it was made.
    pub source: BackupSource,
    /// Its files.
    pub files: Vec<BackupFile>,
}

impl Manifest {
    /// Returns the total size of the files in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.files.iter().fold(0, |sum, file| sum.saturating_add(file.bytes))
    }

    /// Returns the text of the manifest.
    #[must_use]
    pub fn render(&self) -> String {
        let BackupSource {
            cluster,
            timeline,
            master,
            level,
            index,
            made_ms,
        } = self.source;
        let mut text = format!(
            "{FIRST_LINE}\ncluster {cluster}\ntimeline {timeline}\nmaster {master}\nlevel {level}\nindex {index}\nmade_ms {made_ms}\n"
        );
        // Writing to a String does not fail.
        for file in &self.files {
            let _ = writeln!(text, "file {} {} {}", hex(&file.sha256), file.bytes, file.name);
        }
        let checksum = hex(&sha256(&[text.as_bytes()]));
        let _ = writeln!(text, "sha256 {checksum}");
        text
    }

    /// Parses the text of a manifest. It accepts Windows line ends, which some tools add when they copy text files.
    ///
    /// # Errors
    /// A sentence that says what is wrong with it.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = String::from_utf8_lossy(bytes).replace("\r\n", "\n");
        let last_line = text.rfind("\nsha256 ").ok_or("it is incomplete")? + 1;
        let (body, checksum) = text.split_at(last_line);
        if checksum != format!("sha256 {}\n", hex(&sha256(&[body.as_bytes()]))) {
            return Err("its checksum does not match".to_owned());
        }
        let mut lines = body.lines();
        if lines.next() != Some(FIRST_LINE) {
            return Err("it was written by a newer release of Gabion".to_owned());
        }
        let source = BackupSource {
            cluster: ClusterId(unhex(&field::<String>(&mut lines, "cluster")?).ok_or("its cluster id is not valid")?),
            timeline: field::<Timeline>(&mut lines, "timeline")?,
            master: field::<MasterId>(&mut lines, "master")?,
            level: field(&mut lines, "level")?,
            index: field(&mut lines, "index")?,
            made_ms: field(&mut lines, "made_ms")?,
        };
        let files = lines.map(|line| file(line).ok_or_else(|| format!("the line {line:?} is not valid")));
        let files = files.collect::<Result<_, _>>()?;
        Ok(Self { source, files })
    }
}

/// Parses the next line, which must begin with `name`.
fn field<T: FromStr>(lines: &mut std::str::Lines<'_>, name: &str) -> Result<T, String> {
    let value = lines.next().and_then(|line| line.strip_prefix(name)?.strip_prefix(' '));
    let value = value.and_then(|value| value.parse().ok());
    value.ok_or_else(|| format!("its `{name}` field is missing or invalid"))
}

/// Parses the line about one file. Its name must not lead out of the directory into which the backup is restored.
fn file(line: &str) -> Option<BackupFile> {
    let mut words = line.strip_prefix("file ")?.splitn(3, ' ');
    let (sha256, bytes, name) = (unhex(words.next()?)?, words.next()?.parse().ok()?, words.next()?);
    let is_plain = name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    is_plain.then(|| BackupFile {
        name: name.to_owned(),
        bytes,
        sha256,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(name: &str) -> Manifest {
        Manifest {
            source: BackupSource {
                cluster: ClusterId([1; 16]),
                timeline: Timeline(2),
                master: MasterId(3),
                level: 4,
                index: 5,
                made_ms: 6,
            },
            files: vec![BackupFile {
                name: name.to_owned(),
                bytes: 7,
                sha256: [8; 32],
            }],
        }
    }

    #[test]
    fn the_text_is_frozen() {
        let frozen = include_str!("../golden/backup_manifest.txt");
        assert_eq!(manifest("000009.sst").render(), frozen);
        assert_eq!(Manifest::parse(frozen.as_bytes()), Ok(manifest("000009.sst")));
        let from_windows = frozen.replace('\n', "\r\n");
        assert_eq!(Manifest::parse(from_windows.as_bytes()), Ok(manifest("000009.sst")));
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_refused() {
        let bytes = manifest("CURRENT").render().into_bytes();
        for at in 0..bytes.len() {
            assert!(Manifest::parse(&bytes[..at]).is_err(), "cut at {at}");
            for bit in 0..8 {
                let mut damaged = bytes.clone();
                damaged[at] ^= 1 << bit;
                assert!(Manifest::parse(&damaged).is_err(), "bit {bit} of byte {at}");
            }
        }
    }

    #[test]
    fn a_name_cannot_lead_out_of_the_directory() {
        for name in ["../x", "/x", "..", "a/b", ""] {
            assert!(Manifest::parse(manifest(name).render().as_bytes()).is_err(), "{name}");
        }
    }
}
