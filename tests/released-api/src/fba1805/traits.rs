//! The traits that each type implements, including the automatic ones that a new private field can take away.

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;

use gabion_client::health::{
    Activity, BackgroundWork, Check, ChunkGroup, ChunkSummary, Event, EventPage, EventsFrom, Finding, FleetSummary,
    MasterDisk, MasterOverview, Overview, ServerOverview, Severity, Thresholds,
};
use gabion_client::terminal::people::{Names, UserNames};
use gabion_client::terminal::{Column, Failure, FileProgress, Format, Output, Progress, Refusal, Table, Tally};
use gabion_client::{
    Action, Admin, AdminState, AdminStateChange, Appender, At, AttributeChange, AttributeFilter, AttributeUpdate,
    Attributes, BalancePlan, ChangeOptions, ChunkId, ChunkInfo, ChunkProblem, ChunkReport, ChunkState, Client,
    ClientBuilder, ClusterId, CompactionStatus, Config, CopyOptions, CreateOptions, Defaults, DirOptions, DiskInfo,
    DiskState, DownloadOptions, Entry, EntryKind, Error, ErrorCode, Extent, File, FilePart, FileReader, FileStream,
    FileVersion, FileWriter, FsPath, Generation, Health, IdParseError, Ino, KeptOpen, KeyFile, KeyFileError, KeyPage,
    KeyQuery, LinkAttributes, LinkOptions, ListedKey, Load, MasterId, MasterInfo, MasterLevel, Metadata, MetadataPage,
    Operator, Page, PathError, Precondition, QuotaChange, QuotaLimits, QuotaReport, QuotaUse, RangeWrite, Removed,
    Replica, ReplicaCheck, ReplicaNumber, ReplicaRepairState, ReplicaReport, ReplicaState, ResumedDownload,
    ResumedUpload, ScrubPass, ScrubProgress, ScrubStarted, ServerDisks, ServerFill, ServerId, ServerInfo,
    ServerInventory, ServerMoves, ServerPlan, ServerScrub, ServerState, Settings, SnapshotInfo, SourceRange, StateTime,
    Status, Timeline, Token, TrashAfter, TrashEntry, TrashId, TrashPage, TrashRef, TrashTotals, Trashed, TreeCopier,
    TreeProgress, Tried, UnhealthyChunk, UpgradeStatus, UploadGeneration, VolumeId, Walk, WireError, WriteStream,
};
use gabion_object_store::GabionStore;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncSeek, AsyncWrite};

implements!([AsyncRead + AsyncSeek + Debug + Send + Unpin] for FileStream);
implements!([AsyncWrite + Debug + Send + Unpin] for WriteStream);
implements!([Clone + Debug + Default + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for
    AttributeFilter, AttributeUpdate, Attributes, ChangeOptions, ChunkSummary, EventPage, KeyPage, KeyQuery
);
implements!([Clone + Debug + Default + Send + Sync + Unpin] for ClientBuilder, CreateOptions, LinkAttributes, Settings);
implements!([Clone + Debug + DeserializeOwned + Display + Eq + Send + Serialize + Sync + Unpin] for TrashRef);
implements!([Clone + Debug + DeserializeOwned + Display + FromStr + Hash + Ord + Send + Serialize + Sync + Unpin] for
    FsPath
);
implements!([Clone + Debug + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for
    Admin, AttributeChange, BalancePlan, ChunkInfo, ChunkReport, DiskInfo, Entry, EntryKind, Event, Extent, Finding,
    ListedKey, MasterDisk, MasterInfo, MasterLevel, MasterOverview, Metadata, MetadataPage, Overview, Page, QuotaReport,
    Replica, ReplicaCheck, ReplicaReport, ServerDisks, ServerFill, ServerInfo, ServerInventory, ServerOverview,
    ServerPlan, ServerScrub, ServerState, SnapshotInfo, SourceRange, Status, TrashEntry, TrashPage, TreeProgress, Tried,
    UnhealthyChunk, UpgradeStatus
);
implements!([Clone + Debug + Display + Send + Sync + Unpin] for GabionStore);
implements!([Clone + Debug + Eq + Send + Sync + Unpin] for FilePart, RangeWrite, Refusal, ScrubStarted);
implements!([Clone + Debug + Send + Sync + Unpin] for
    At, Client, Config, File, FileReader, KeyFile, Operator, Progress
);
implements!([Clone + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin + std::error::Error] for WireError);
implements!([Clone + Eq + Send + Sync + Unpin + std::error::Error] for IdParseError);
implements!([Clone + Send + Sync + Unpin + std::error::Error] for Error);
implements!([Copy + Debug + Default + DeserializeOwned + Display + FromStr + Hash + Ord + Send + Serialize + Sync + Unpin] for
    Generation, MasterId, ReplicaNumber, ServerId, StateTime, Timeline, UploadGeneration, VolumeId
);
implements!([Copy + Debug + Default + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for
    Activity, AdminState, BackgroundWork, FleetSummary, Load, QuotaLimits, ScrubProgress, TrashTotals
);
implements!([Copy + Debug + Default + Eq + FromStr + Send + Sync + Unpin] for Format);
implements!([Copy + Debug + Default + Eq + Send + Sync + Unpin] for
    CompactionStatus, DirOptions, DownloadOptions, Removed, ResumedDownload, ResumedUpload, Thresholds
);
implements!([Copy + Debug + Default + Send + Sync + Unpin] for CopyOptions, LinkOptions);
implements!([Copy + Debug + DeserializeOwned + Display + Eq + FromStr + Send + Serialize + Sync + Unpin] for
    FileVersion
);
implements!([Copy + Debug + DeserializeOwned + Display + Eq + Hash + Send + Serialize + Sync + Unpin] for ErrorCode);
implements!([Copy + Debug + DeserializeOwned + Display + FromStr + Hash + Ord + Send + Serialize + Sync + Unpin] for
    ChunkId, ClusterId
);
implements!([Copy + Debug + DeserializeOwned + Display + Hash + Ord + Send + Serialize + Sync + Unpin] for Ino);
implements!([Copy + Debug + DeserializeOwned + Eq + Send + Serialize + Sync + Unpin] for
    Action, AdminStateChange, ChunkGroup, ChunkProblem, ChunkState, Defaults, DiskState, EventsFrom, Health,
    Precondition, QuotaChange, QuotaUse, ReplicaRepairState, ReplicaState, ScrubPass, ServerMoves, Token, TrashAfter
);
implements!([Copy + Debug + DeserializeOwned + Hash + Ord + Send + Serialize + Sync + Unpin] for Severity);
implements!([Copy + Debug + DeserializeOwned + Ord + Send + Serialize + Sync + Unpin] for TrashId);
implements!([Copy + Debug + Eq + Send + Sync + Unpin] for Check, Column, Trashed);
implements!([Copy + Eq + Send + Sync + Unpin + std::error::Error] for PathError);
implements!([Debug + Default + Send + Sync + Unpin] for Names, Tally, UserNames);
implements!([Debug + Display + Send + Sync + Unpin] for Table);
implements!([Debug + Send + Sync + Unpin] for Appender, Failure, FileProgress, FileWriter, KeptOpen, TreeCopier, Walk);
implements!([Debug + Send + Unpin] for Output);
implements!([Send + Sync + Unpin + std::error::Error] for KeyFileError);

implements!([From<Precondition>] for ChangeOptions);
implements!([From<WireError> + From<PathError>] for Error);
implements!([From<WireError> + From<Error>] for Failure);
implements!([FromStr<Err = IdParseError>] for ChunkId, ClusterId);
implements!([FromStr<Err = PathError> + TryFrom<String, Error = PathError> + Into<String>] for FsPath);
