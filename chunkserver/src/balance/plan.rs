//! Decides between which disks of a server replicas move. This module has no side effects.
//!
//! Nothing moves while every disk is within the threshold of the server's mean utilisation. Otherwise replicas move from a disk above
//! the mean to the emptiest disk, until one of the two has reached the mean. No disk crosses the mean, so no move undoes another.

/// A disk that takes part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Usage {
    /// Its position among the server's disks.
    pub(super) disk: usize,
    /// The device of its file system.
    pub(super) device: u64,
    /// The size of its file system in bytes.
    pub(super) total: u64,
    /// The bytes that are used there, by any program.
    pub(super) used: u64,
}

impl Usage {
    fn share(&self) -> f64 {
        self.used as f64 / self.total as f64
    }
}

/// The positions of two disks, and how many bytes should move between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Transfer {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) bytes: u64,
}

/// Returns the transfers of which one should be carried out, the best first. A disk may be full of other programs' files, and then
/// has nothing to give.
pub(super) fn transfers(mut disks: Vec<Usage>, threshold_ppm: u32) -> Vec<Transfer> {
    // Directories that share a file system count as one disk.
    disks.sort_by_key(|disk| disk.device);
    disks.dedup_by_key(|disk| disk.device);
    disks.sort_by(|one, other| other.share().total_cmp(&one.share()));
    let sum = |bytes: fn(&Usage) -> u64| disks.iter().map(|disk| bytes(disk) as f64).sum::<f64>();
    let (mean, threshold) = (
        sum(|disk| disk.used) / sum(|disk| disk.total),
        f64::from(threshold_ppm) / 1e6,
    );
    let is_uneven = disks.iter().any(|disk| (disk.share() - mean).abs() > threshold);
    let Some(emptiest) = disks.last().filter(|_| is_uneven) else {
        return Vec::new();
    };
    let from_mean = |disk: &Usage| (disk.used as f64 - mean * disk.total as f64).abs() as u64;
    let is_source = |disk: &&Usage| disk.share() > mean && disk.share() - emptiest.share() > threshold;
    let transfer = |source: &Usage| Transfer {
        from: source.disk,
        to: emptiest.disk,
        bytes: from_mean(source).min(from_mean(emptiest)),
    };
    disks.iter().filter(is_source).map(transfer).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const FIVE_POINTS: u32 = 50_000;

    /// Returns disks with these sizes in GiB, and these utilisations in percent.
    fn disks(sizes: &[(u64, u64)]) -> Vec<Usage> {
        let usage = |(disk, (gib, percent)): (usize, &(u64, u64))| Usage {
            disk,
            device: disk as u64,
            total: gib << 30,
            used: (gib << 30) / 100 * percent,
        };
        sizes.iter().enumerate().map(usage).collect()
    }

    #[test]
    fn nothing_moves_between_even_disks_or_within_a_file_system() {
        assert_eq!(transfers(disks(&[(100, 54), (100, 46)]), FIVE_POINTS), []);
        assert_eq!(transfers(Vec::new(), FIVE_POINTS), []);
        let mut uneven = disks(&[(100, 56), (100, 44)]);
        assert_eq!(transfers(uneven.clone(), FIVE_POINTS).len(), 1);
        uneven[1].device = uneven[0].device;
        assert_eq!(transfers(uneven, FIVE_POINTS), []);
    }

    proptest! {
        #[test]
        fn all_disks_end_near_the_mean_and_none_both_gives_and_takes(
            sizes in proptest::collection::vec((1_u64..20_000, 0_u64..=100), 1..12),
        ) {
            let (mut disks, mut done) = (disks(&sizes), Vec::<Transfer>::new());
            while let Some(&next) = transfers(disks.clone(), FIVE_POINTS).first() {
                prop_assert!(done.len() < sizes.len(), "{done:?}");
                prop_assert!(done.iter().all(|earlier| earlier.from != next.to && earlier.to != next.from));
                disks[next.from].used -= next.bytes;
                disks[next.to].used += next.bytes;
                done.push(next);
            }
            let shares = || disks.iter().map(Usage::share);
            prop_assert!(shares().fold(0.0, f64::max) - shares().fold(1.0, f64::min) <= 0.1001, "{disks:?}");
        }
    }
}
