//! The features that were added after the first release, and the feature level at which each becomes available **[format]**.
//!
//! A program announces the highest level that it supports in its handshake, and a cluster has one level that all its servers
//! support. A request may be sent to any peer that supports its level. Whatever is logged, stored or sent to chunkservers as an
//! instruction must wait until the cluster has reached the level. A released level is closed, so a new feature goes into the last one.

macro_rules! features {
    ($($level:literal { $($(#[$doc:meta])* $feature:ident,)* })*) => {
        /// Something that the first release cannot do.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Feature {
            $($($(#[$doc])* $feature,)*)*
        }

        impl Feature {
            /// Returns the first feature level that has this feature.
            #[must_use]
            pub const fn level(self) -> u32 {
                match self {
                    $($(Self::$feature => $level,)*)*
                }
            }
        }
    };
}

features! {
    2 {
        /// One request carries several commands to a master, or several small chunks to a chunkserver.
        Batches,
        /// A command can have a precondition and set attributes, and symlinks have extended attributes.
        Edits,
        /// The masters keep a log of events.
        Events,
        /// A query can begin at an inode, and a located file comes with its handle.
        Handles,
        /// An upload can leave holes.
        Holes,
        /// Chunkservers report how much they read and write.
        Traffic,
        /// An unlinked file is kept for its readers.
        UnlinkedReaders,
        /// The masters record the directory that each upload goes to.
        UploadTargets,
    }
    3 {
        /// Keys can be confined and revoked, and the masters keep an audit trail.
        Access,
        /// Chunkservers report their configured addresses.
        Addresses,
        /// Chunks can be erasure coded.
        Erasure,
        /// A leader counts its lease from the message that a follower has really answered.
        ExactLease,
        /// A compaction may take extents that are not adjacent, and survives writes to some of them.
        Gather,
        /// A file's generation wraps around instead of stopping at its maximum.
        GenerationWrap,
        /// Hints for salvage are stored beside chunks.
        Hints,
        /// Inodes count the bytes in their holes.
        HoleCounts,
        /// Masters list disks in pages, and estimate what a chunkserver holds.
        LargeFleets,
        /// File locks apply across machines, and mounts receive notices.
        Locks,
        /// Files have hard links, special types and exact times, and mounts change them with mutations.
        Posix,
        /// Servers report their version and uptime.
        Programs,
        /// Masters make backups and can be restored.
        Recovery,
        /// The root key can be rotated.
        Roots,
        /// Files can be salvaged from their chunks.
        Salvage,
        /// Masters tell clients how long a session lasts.
        SessionLifetime,
        /// Operators change settings at run time, and masters report their configuration to each other.
        Settings,
        /// Connections can use TLS.
        Tls,
        /// Directories can be delegated to a mount.
        WriteBack,
    }
    4 {
        /// The masters carry out `fallocate` and conditional changes of attributes in one step, and keep an open file that is moved
        /// to the trash.
        AtomicCalls,
        /// The leader computes how much file data still fits.
        Capacity,
        /// Chunkservers move replicas between their own disks.
        DiskBalance,
        /// Servers report whether their disks are encrypted.
        DiskEncryption,
        /// Requests, replies and logged commands have optional fields.
        Envelope,
        /// Clients report reads and writes that keep failing.
        FailureReports,
        /// The masters store hidden attributes, and report the revision of an inode.
        HiddenAttributes,
        /// A directory can be the mirror of one in another cluster.
        Mirrors,
        /// The masters issue the keys of confined clients to operators.
        KeyIssue,
        /// Mounts hold leases on directories.
        Leases,
        /// Processes report their bad network paths, and followers relay connections to the leader.
        Paths,
        /// A chunkserver rewrites only the bad blocks of a damaged replica.
        RepairInPlace,
        /// Chunkservers keep a copy of the revoked keys.
        Revocations,
        /// Snapshots have schedules and locks. The masters index them by directory, and track what changes between them.
        Schedules,
        /// A mount can report that its queue waits for space, so that others may remove files meanwhile.
        Stall,
        /// A restore of the masters suspends all client keys, and invalidates all earlier tokens and tickets.
        Suspension,
        /// Directories can keep the old versions of their files, and lock them.
        Versions,
        /// A client can forbid its commands to follow symlinks.
        WithoutSymlinks,
    }
    5 {
        /// One query locates several files.
        BatchedOpens,
        /// Writers queue for a chunkserver's memory, and slow disks are reported and avoided.
        BusyDisks,
        /// A tree with snapshots can be delegated to a mount.
        DelegatedSnapshots,
        /// The directory of an S3 key that ends in a slash can be locked.
        FolderLocks,
        /// The leader computes by how much the quotas let a file grow.
        GrowthLeft,
        /// A version can be created with the time that it had in another store.
        ImportedVersions,
        /// An S3 access key can have a policy of its own, and an expiry date.
        KeyPolicies,
        /// Mirrors record their failures, repair lost data, roll back without copying, and work with a key that can only read the
        /// source. Mirrors and schedules remember the paths of their directories.
        MirrorRecovery,
        /// A mount gets its renewals, recalls and notices with one request.
        MountChannel,
        /// A versioned directory allows hard links, long names and the renaming of trees. Suspending it leaves the trash on, and a
        /// copy of it has no old versions.
        OrdinaryVersions,
        /// Files have POSIX ACLs, and inherit permissions from their directory or from the file that they replace.
        Permissions,
        /// Masters recycle the files of their Raft log. Older releases cannot detect damage in such a file.
        RecycledRaftLog,
        /// The disks of a chunkserver whose key is revoked can return under a new name and key.
        RenamedServers,
        /// An operator can limit how far ahead retentions and the locks of snapshots end.
        RetentionLimit,
        /// An S3 object loses its `Content-Encoding` when it is rewritten in place.
        RewrittenObjects,
        /// A confined key can fill only a part of a table that all keys share, and copies have room beyond the limit on snapshots.
        SharedTables,
        /// The leader reports the load of each key, and operators can limit it. Servers tell how long they have worked for a connection.
        Shares,
        /// A client key can sign people in, who then have the grants of their groups.
        SignIn,
        /// The masters list quotas, account for the space in use, and keep its history.
        SpaceAccounting,
        /// The leader tells SSDs from hard disks, and directories can have storage policies.
        StorageClasses,
        /// A mirror's target takes over the source's keys, quotas, schedules and S3 settings. Its hidden attributes can be changed.
        Takeover,
        /// The masters remember removed directories for restores, restore entries from inside a directory in the trash, and let a key
        /// read the history of its own directory.
        TreeRestores,
        /// The writer of an upload can reserve quota as it writes, and can overwrite, truncate and read what it has sent. An append
        /// reserves less than a chunk.
        UploadChanges,
    }
    6 {
        /// The commands, fields, rows and rules that release 0.5.0 has added.
        SafeDefaults,
    }
}

/// Declares the constants under which release 0.2.0 has exported the levels of features.
macro_rules! released_levels {
    ($($name:ident = $feature:ident,)*) => {$(
        #[doc(hidden)]
        #[deprecated(note = "use `Feature`")]
        pub const $name: u32 = $crate::Feature::$feature.level();
    )*};
}

pub(crate) use released_levels;
