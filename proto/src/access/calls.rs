//! Every call of every service: which right it needs, and where. A call that does not stand here does not
//! start. A test compares the table with the descriptors of the protos, and another one with the manual.

use self::Needs::{Cluster, EachNamed, Named, Nothing, Token};
use ebla_kernel::access::Action::{self, Admin, Operate, Publish, Read, Subscribe, Write};

/// One call.
#[derive(Debug)]
pub struct Call {
    /// `/package.Service/Method`.
    pub path: &'static str,
    /// What its caller must be allowed.
    pub needs: Needs,
    /// Where, for people.
    pub place: &'static str,
    /// Whether it answers with a stream.
    pub streams: bool,
    /// Whether it answers once, after a stream of requests.
    pub listens: bool,
    /// Whether its messages carry calls, each of which may be refused on its own.
    pub has_calls: bool,
    /// Whether it carries calls with their own tokens. Its own token only opens it.
    pub has_tokens: bool,
    /// Whether it changes what operators look after: the audit log has each of them.
    pub is_act: bool,
    /// Whether only masters and tablet servers make it.
    pub is_between_servers: bool,
}

/// What a caller must be allowed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Needs {
    /// Nothing.
    Nothing,
    /// Any token. The answer has what the caller may know.
    Token,
    /// The action on the whole cluster.
    Cluster(Action),
    /// The action where the request says: its service asks before it answers.
    Named(Action),
    /// The action where each message of the request says: its service asks for each.
    EachNamed(Action),
}

impl Needs {
    /// The word of the manual.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Nothing => "none",
            Self::Token => "any",
            Self::Cluster(action) | Self::Named(action) | Self::EachNamed(action) => action.name(),
        }
    }
}

impl Call {
    const fn new(path: &'static str, needs: Needs, place: &'static str) -> Self {
        Self {
            path,
            needs,
            place,
            streams: false,
            listens: false,
            has_calls: false,
            has_tokens: false,
            is_act: false,
            is_between_servers: false,
        }
    }

    const fn between_servers(path: &'static str) -> Self {
        Self { is_between_servers: true, ..Self::new(path, Cluster(Admin), "between servers") }
    }

    const fn streaming(self) -> Self {
        Self { streams: true, ..self }
    }

    const fn listening(self) -> Self {
        Self { listens: true, ..self }
    }

    const fn carrying_calls(self) -> Self {
        Self { has_calls: true, ..self }
    }

    const fn carrying_tokens(self) -> Self {
        Self { has_tokens: true, ..self }
    }

    const fn act(self) -> Self {
        Self { is_act: true, ..self }
    }

    /// The call of a path.
    #[must_use]
    pub fn find(path: &str) -> Option<&'static Self> {
        let at = CALLS.binary_search_by(|call| call.path.cmp(path)).ok()?;
        CALLS.get(at)
    }

    /// `Service.Method`, without the package.
    #[must_use]
    pub fn name(&self) -> String {
        let name = self.path.rsplit('.').next().unwrap_or(self.path);
        name.replace('/', ".")
    }
}

const TABLETS: &str = "the tablets";
const CLUSTER: &str = "the cluster";

/// Sorted by path.
pub static CALLS: &[Call] = &[
    Call::new("/ebla.v1.AccessService/CreateToken", Cluster(Admin), CLUSTER).act(),
    Call::new("/ebla.v1.AccessService/DescribeToken", Cluster(Admin), CLUSTER),
    Call::new("/ebla.v1.AccessService/LimitToken", Cluster(Admin), CLUSTER).act(),
    Call::new("/ebla.v1.AccessService/ListTokens", Cluster(Admin), CLUSTER),
    Call::new("/ebla.v1.AccessService/RevokeToken", Cluster(Admin), CLUSTER).act(),
    Call::new("/ebla.v1.AccessService/RotateToken", Cluster(Admin), CLUSTER).act(),
    Call::new("/ebla.v1.AccessService/SetTokenKeys", Cluster(Admin), CLUSTER).act(),
    Call::new("/ebla.v1.AdminService/AddMaster", Cluster(Admin), CLUSTER).act(),
    Call::new("/ebla.v1.AdminService/CancelJob", Named(Operate), "the tablets of the job").act(),
    Call::new("/ebla.v1.AdminService/ChangeTable", Named(Operate), "the table; `read`, too, to publish it")
        .act(),
    Call::new(
        "/ebla.v1.AdminService/ChangeTableKey",
        Named(Operate),
        "the table; `write`, too, to destroy it",
    )
    .act(),
    Call::new("/ebla.v1.AdminService/CheckJob", Named(Operate), "those of the call that it checks"),
    Call::new("/ebla.v1.AdminService/CreateBackup", Named(Operate), "the cluster; `read` of the tables")
        .act(),
    Call::new(
        "/ebla.v1.AdminService/CreateTable",
        Named(Operate),
        "the table; `read`, too, to publish it or for a feed",
    )
    .act(),
    Call::new("/ebla.v1.AdminService/DeclareDead", Cluster(Operate), CLUSTER).act(),
    Call::new("/ebla.v1.AdminService/DescribeJob", Named(Operate), "the tablets of the job"),
    Call::new("/ebla.v1.AdminService/DescribeTable", Token, "a table that the token has a right to"),
    Call::new("/ebla.v1.AdminService/DescribeTablet", Named(Operate), TABLETS),
    Call::new("/ebla.v1.AdminService/DrillBackup", Named(Operate), "the cluster; `read` of the tables").act(),
    Call::new("/ebla.v1.AdminService/DropTable", Named(Operate), "the table; `write`, too").act(),
    Call::new("/ebla.v1.AdminService/ExplainTablet", Named(Operate), TABLETS),
    Call::new("/ebla.v1.AdminService/ForgetServer", Cluster(Operate), CLUSTER).act(),
    Call::new("/ebla.v1.AdminService/GetBalancer", Cluster(Operate), CLUSTER),
    Call::new("/ebla.v1.AdminService/GetStatus", Cluster(Operate), CLUSTER),
    Call::new("/ebla.v1.AdminService/ListBackupAttempts", Cluster(Operate), CLUSTER),
    Call::new("/ebla.v1.AdminService/ListBackupSchedules", Cluster(Operate), CLUSTER),
    Call::new("/ebla.v1.AdminService/ListJobs", Named(Operate), "lists the jobs whose tablets it has"),
    Call::new("/ebla.v1.AdminService/ListMasters", Cluster(Operate), CLUSTER),
    Call::new("/ebla.v1.AdminService/ListServers", Token, "lists all servers"),
    Call::new("/ebla.v1.AdminService/ListTables", Token, "lists the tables that the token has a right to"),
    Call::new("/ebla.v1.AdminService/ListTablets", Named(Operate), "lists the tablets that it has"),
    Call::new("/ebla.v1.AdminService/MergeTablets", Named(Operate), TABLETS).act(),
    Call::new("/ebla.v1.AdminService/MoveTablet", Named(Operate), TABLETS).act(),
    Call::new("/ebla.v1.AdminService/PauseBalancer", Cluster(Operate), CLUSTER).act(),
    Call::new("/ebla.v1.AdminService/ReconfigureTable", Named(Operate), "the table").act(),
    Call::new("/ebla.v1.AdminService/RecoverTablets", Named(Operate), "the tablets; the cluster for all")
        .act(),
    Call::new("/ebla.v1.AdminService/RemoveBackupSchedule", Cluster(Operate), CLUSTER).act(),
    Call::new("/ebla.v1.AdminService/RemoveMaster", Cluster(Admin), CLUSTER).act(),
    Call::new("/ebla.v1.AdminService/RestoreBackup", Named(Operate), "the cluster; `read` and `write`, too")
        .act(),
    Call::new("/ebla.v1.AdminService/SetBackupSchedule", Named(Operate), "the cluster; `read` of the tables")
        .act(),
    Call::new("/ebla.v1.AdminService/SetServerDuty", Cluster(Operate), CLUSTER).act(),
    Call::new("/ebla.v1.AdminService/SplitTablet", Named(Operate), TABLETS).act(),
    Call::new("/ebla.v1.AdminService/TransferLeader", Named(Operate), TABLETS).act(),
    Call::new("/ebla.v1.AuditService/TailAudit", Cluster(Admin), CLUSTER).streaming(),
    Call::between_servers("/ebla.v1.BackupService/Announce"),
    Call::between_servers("/ebla.v1.BackupService/ApplyVersions"),
    Call::between_servers("/ebla.v1.BackupService/Export").streaming(),
    Call::between_servers("/ebla.v1.BackupService/ExportRound").streaming(),
    Call::between_servers("/ebla.v1.BackupService/FoldJournals"),
    Call::between_servers("/ebla.v1.BackupService/Import").streaming(),
    Call::between_servers("/ebla.v1.BackupService/Probe"),
    Call::between_servers("/ebla.v1.BackupService/ReleaseTables"),
    Call::between_servers("/ebla.v1.BackupService/Replay").streaming(),
    Call::between_servers("/ebla.v1.BootstrapService/Bootstrap").streaming(),
    Call::between_servers("/ebla.v1.BootstrapService/HandOver"),
    Call::new("/ebla.v1.ChangeService/GetWrappedKey", Cluster(Admin), CLUSTER),
    Call::new("/ebla.v1.ChangeService/ReadChanges", Named(Read), "the range"),
    Call::new("/ebla.v1.ChangeService/WriteWithin", Cluster(Admin), CLUSTER),
    Call::new("/ebla.v1.DebugService/Inspect", Cluster(Admin), CLUSTER).streaming().act(),
    Call::new("/ebla.v1.DefinitionService/CreateLeaseTable", Named(Write), "any key"),
    Call::new(
        "/ebla.v1.DefinitionService/Define",
        Named(Operate),
        "the table; `write`, too, or `read` for a feed",
    )
    .act(),
    Call::new(
        "/ebla.v1.DefinitionService/EditTables",
        Named(Operate),
        "as `Define`, for both names of each table; `read`, too, to rename it",
    )
    .act(),
    Call::new("/ebla.v1.DefinitionService/PrepareTables", Named(Operate), "as `EditTables`").act(),
    Call::new("/ebla.v1.DefinitionService/RenewMarks", Cluster(Admin), CLUSTER),
    Call::new("/ebla.v1.DefinitionService/ResolveTables", Named(Operate), "the marked tables").act(),
    Call::between_servers("/ebla.v1.DigestService/CompareSoon"),
    Call::between_servers("/ebla.v1.DigestService/DigestPiece"),
    Call::between_servers("/ebla.v1.DigestService/DigestRange"),
    Call::new("/ebla.v1.FeedService/Hurry", Token, "any part"),
    Call::new(
        "/ebla.v1.FeedService/ListFeeds",
        Token,
        "lists the feeds of tables that it may read or operate",
    ),
    Call::new("/ebla.v1.FeedService/Verify", Named(Read), "the table"),
    Call::new("/ebla.v1.FeedService/Wait", Named(Read), "the table; or `operate`"),
    Call::new("/ebla.v1.FileService/AbortUpload", EachNamed(Write), "the path"),
    Call::new("/ebla.v1.FileService/BeginUpload", EachNamed(Write), "the path"),
    Call::new(
        "/ebla.v1.FileService/CommitUpload",
        EachNamed(Write),
        "the path; `read`, too, for a condition",
    ),
    Call::new("/ebla.v1.FileService/Delete", EachNamed(Write), "the path; `read`, too, for a condition"),
    Call::new("/ebla.v1.FileService/Get", EachNamed(Read), "the path").streaming(),
    Call::new("/ebla.v1.FileService/List", EachNamed(Read), "the prefix").streaming(),
    Call::new("/ebla.v1.FileService/ListUploads", EachNamed(Write), "the prefix").streaming(),
    Call::new("/ebla.v1.FileService/Put", EachNamed(Write), "the path; `read`, too, for a condition")
        .streaming(),
    Call::new("/ebla.v1.FileService/SetMeta", EachNamed(Write), "the path; `read`, too"),
    Call::new("/ebla.v1.FragmentService/Confirm", Named(Operate), "the table"),
    Call::new("/ebla.v1.FragmentService/Run", Named(Read), "the range"),
    Call::new("/ebla.v1.HeatService/GetHeat", Named(Operate), "lists the tables and keys that it has"),
    Call::new("/ebla.v1.HeatService/GetHeatHistory", Named(Operate), "lists the keys that it has"),
    Call::new("/ebla.v1.HoldService/CreateHold", Named(Read), "the range"),
    Call::new("/ebla.v1.HoldService/DropHold", Named(Read), "the range; or `operate` of the table"),
    Call::new("/ebla.v1.HoldService/ListHolds", Token, "lists those that it may drop"),
    Call::new("/ebla.v1.HoldService/MoveHold", Named(Read), "the range"),
    Call::new("/ebla.v1.KvService/Get", Named(Read), "the key"),
    Call::new("/ebla.v1.KvService/GetMany", Token, "the worker makes its calls with the same token"),
    Call::new("/ebla.v1.KvService/GetOutcome", Named(Write), "the key"),
    Call::new("/ebla.v1.KvService/OpenLine", EachNamed(Read), "as `Pipe`"),
    Call::new(
        "/ebla.v1.KvService/Pipe",
        EachNamed(Read),
        "the keys of each call; `write` for writes, commits and locks",
    )
    .streaming()
    .carrying_calls(),
    Call::new("/ebla.v1.KvService/Scan", Named(Read), "the range").streaming(),
    Call::new("/ebla.v1.KvService/Write", Named(Write), "the keys and ranges"),
    Call::new("/ebla.v1.LeaseService/GrantLease", Named(Write), "any key"),
    Call::new("/ebla.v1.LeaseService/RenewLease", Named(Write), "any key"),
    Call::new("/ebla.v1.LeaseService/RevokeLease", Named(Write), "any key"),
    Call::new("/ebla.v1.LockService/AcquireLock", Token, "the worker makes its calls with the same token"),
    Call::new("/ebla.v1.LockService/ReleaseLock", Token, "the worker makes its calls with the same token"),
    Call::new("/ebla.v1.LockService/RenewLock", Token, "the worker makes its calls with the same token"),
    Call::new("/ebla.v1.LogService/Consume", Named(Read), "the topic; `write`, too").streaming(),
    Call::new("/ebla.v1.LogService/DeleteGroup", Named(Write), "the topic"),
    Call::new("/ebla.v1.LogService/ListDeadLetters", Named(Read), "the topic"),
    Call::new("/ebla.v1.LogService/ListGroups", Named(Read), "the topic; without one, all keys"),
    Call::new("/ebla.v1.LogService/ListTopics", Named(Read), "all keys"),
    Call::new("/ebla.v1.LogService/Read", Named(Read), "the topic").streaming(),
    Call::new("/ebla.v1.LogService/SetGroup", Named(Write), "the topic"),
    Call::new("/ebla.v1.LostService/DiscardLost", Cluster(Operate), CLUSTER).act(),
    Call::new("/ebla.v1.LostService/ListLost", Named(Read), "lists the records of tables that it has"),
    Call::new("/ebla.v1.LostService/ShowLost", Named(Read), "shows the rows that it has").streaming(),
    Call::between_servers("/ebla.v1.MetaRaftService/Hello"),
    Call::between_servers("/ebla.v1.MetaRaftService/Send").listening(),
    Call::new("/ebla.v1.MetadataService/DiscardCopies", Cluster(Admin), CLUSTER).act(),
    Call::new("/ebla.v1.MetadataService/GetMetadata", Cluster(Admin), CLUSTER).streaming(),
    Call::new("/ebla.v1.MetadataService/SetMasters", Cluster(Admin), CLUSTER).act(),
    Call::between_servers("/ebla.v1.PromiseService/Promise").streaming(),
    Call::new("/ebla.v1.QueryService/Query", Token, "the worker makes its calls with the same token")
        .streaming(),
    Call::new("/ebla.v1.QuotaService/ListQuotas", Token, "lists those of keys that it may read or operate"),
    Call::new("/ebla.v1.QuotaService/SetQuota", Named(Operate), "the table").act(),
    Call::new("/ebla.v1.ReaderService/CheckPosition", Named(Read), "the key"),
    Call::new("/ebla.v1.ReaderService/Pin", Named(Read), "any key of the table").streaming(),
    Call::new("/ebla.v1.ReaderService/ReadClock", Token, "reads the clock of a server"),
    Call::between_servers("/ebla.v1.ReplicationService/Replicate").streaming(),
    Call::new("/ebla.v1.RevertService/Revert", Token, "the worker makes its calls with the same token"),
    Call::new("/ebla.v1.RightsService/CheckRight", Named(Read), "the range"),
    Call::new("/ebla.v1.RightsService/ListRights", Token, "lists its own rights"),
    Call::between_servers("/ebla.v1.RoomPeerService/Talk").streaming(),
    Call::new("/ebla.v1.RoomService/Publish", Named(Publish), "the room"),
    Call::new("/ebla.v1.RoomService/PublishStream", EachNamed(Publish), "the room of each message")
        .streaming(),
    Call::new(
        "/ebla.v1.RoomService/Subscribe",
        EachNamed(Subscribe),
        "each room; `read` of a row it publishes",
    )
    .streaming(),
    Call::new("/ebla.v1.RoomService/Who", Named(Subscribe), "the room"),
    Call::new("/ebla.v1.RouteService/GetRoutes", Token, "the tablets of keys that the token has a right to"),
    Call::new(
        "/ebla.v1.RouteService/WatchRoutes",
        Token,
        "the tablets of keys that the token has a right to",
    )
    .streaming(),
    Call::new("/ebla.v1.SearchService/Search", Named(Read), "the searched keys"),
    Call::new("/ebla.v1.SearchService/SearchPart", Named(Read), "the searched keys"),
    Call::new("/ebla.v1.SeriesService/GetSpreads", Token, "a table that the token has a right to"),
    Call::new("/ebla.v1.SeriesService/ListSeries", Named(Read), "the table"),
    Call::new("/ebla.v1.SeriesService/Query", Named(Read), "the table"),
    Call::new("/ebla.v1.SeriesService/SpreadSeries", Named(Operate), "the table").act(),
    Call::between_servers("/ebla.v1.ServerControlService/FollowMetadata").streaming(),
    Call::between_servers("/ebla.v1.ServerControlService/MayBeginAnew"),
    Call::between_servers("/ebla.v1.ServerControlService/Session").streaming(),
    Call::new(
        "/ebla.v1.SessionService/ListSessions",
        Token,
        "its own; all for `admin`. Any token learns the OIDs of the databases in use",
    ),
    Call::new("/ebla.v1.SessionService/ListStatements", Token, "its own; all for `admin`"),
    Call::new("/ebla.v1.SessionService/ResetStatements", Cluster(Admin), CLUSTER),
    Call::new("/ebla.v1.SessionService/SignalSession", Token, "its own; all for `admin`"),
    Call::new(
        "/ebla.v1.SnapshotService/CreateSnapshot",
        Token,
        "the worker makes its calls with the same token",
    ),
    Call::new("/ebla.v1.SplitService/SuggestSplit", Named(Operate), TABLETS),
    Call::new("/ebla.v1.StandbyService/CreateStandby", Cluster(Admin), CLUSTER).act(),
    Call::new("/ebla.v1.StandbyService/Demote", Cluster(Admin), CLUSTER).act(),
    Call::new("/ebla.v1.StandbyService/GetStandby", Cluster(Operate), CLUSTER),
    Call::new("/ebla.v1.StandbyService/Promote", Cluster(Admin), CLUSTER).act(),
    Call::new("/ebla.v1.SubscriptionService/Multiplex", Token, "each subscription has its own token")
        .streaming()
        .carrying_tokens(),
    Call::between_servers("/ebla.v1.TransactionPeerService/DrainTable"),
    Call::between_servers("/ebla.v1.TransactionPeerService/Relay").streaming(),
    Call::between_servers("/ebla.v1.TransactionPeerService/SettleDecision"),
    Call::new(
        "/ebla.v1.TransactionService/Commit",
        Named(Write),
        "the written keys; `read` for reads and checks",
    ),
    Call::new("/ebla.v1.TransactionService/CommitStream", Named(Write), "as `Commit`").listening(),
    Call::new("/ebla.v1.TransactionService/ListTransactions", Named(Operate), "lists the tables that it has"),
    Call::new("/ebla.v1.TransactionService/Lock", Named(Write), "the spans; `read`, too, for their rows"),
    Call::new("/ebla.v1.TransactionService/ReadEntries", Named(Read), "the range"),
    Call::new("/ebla.v1.TransactionService/Renew", Named(Write), "the key"),
    Call::new("/ebla.v1.TransactionService/Unlock", Named(Write), "the key"),
    Call::new("/ebla.v1.UpgradeService/FinalizeUpgrade", Cluster(Operate), CLUSTER).act(),
    Call::new("/ebla.v1.UsageService/GetUsage", Named(Read), "the prefix; or `operate`"),
    Call::new("/ebla.v1.VerifyService/VerifyTablet", Named(Operate), TABLETS).streaming().act(),
    Call::new(
        "/ebla.v1.WaitService/WaitEdit",
        Named(Read),
        "the row keys of the edit; `write` to change them",
    )
    .streaming(),
    Call::new("/ebla.v1.WatchService/Watch", Named(Read), "the range").streaming(),
    Call::new("/ebla.v1.WorkerService/AnnounceWorker", Cluster(Admin), CLUSTER),
    Call::new("/ebla.v1.WorkerService/ListWorkers", Token, "lists all workers"),
    Call::new("/grpc.health.v1.Health/Check", Nothing, "anywhere"),
    Call::new("/grpc.health.v1.Health/Watch", Nothing, "anywhere").streaming(),
    Call::new("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Nothing, "anywhere").streaming(),
    Call::new("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", Nothing, "anywhere")
        .streaming(),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DESCRIPTORS;
    use prost::Message;
    use std::collections::{BTreeMap, BTreeSet};

    // What is needed here of google/protobuf/descriptor.proto.

    #[derive(Clone, PartialEq, Message)]
    struct Files {
        #[prost(message, repeated, tag = "1")]
        files: Vec<File>,
    }

    #[derive(Clone, PartialEq, Message)]
    struct File {
        #[prost(string, tag = "2")]
        package: String,
        #[prost(message, repeated, tag = "6")]
        services: Vec<Service>,
    }

    #[derive(Clone, PartialEq, Message)]
    struct Service {
        #[prost(string, tag = "1")]
        name: String,
        #[prost(message, repeated, tag = "2")]
        methods: Vec<Method>,
    }

    #[derive(Clone, PartialEq, Message)]
    struct Method {
        #[prost(string, tag = "1")]
        name: String,
        #[prost(bool, tag = "5")]
        hears_a_stream: bool,
        #[prost(bool, tag = "6")]
        streams: bool,
    }

    /// Every call of the protos, with whether it answers with a stream, or once after one.
    fn declared() -> BTreeMap<String, (bool, bool)> {
        let mut declared = BTreeMap::new();
        for file in Files::decode(DESCRIPTORS).unwrap().files {
            for service in &file.services {
                for method in &service.methods {
                    let path = format!("/{}.{}/{}", file.package, service.name, method.name);
                    let listens = method.hears_a_stream && !method.streams;
                    declared.insert(path, (method.streams, listens));
                }
            }
        }
        declared
    }

    #[test]
    fn every_call_of_the_protos_names_its_right() {
        let declared = declared();
        assert!(declared.len() > 50, "the descriptors are read wrongly: {declared:?}");
        let listed = CALLS.iter().filter(|call| call.path.starts_with("/ebla."));
        let listed: BTreeMap<String, (bool, bool)> =
            listed.map(|call| (call.path.to_owned(), (call.streams, call.listens))).collect();
        assert_eq!(listed, declared);
    }

    #[test]
    fn each_call_is_found() {
        assert!(CALLS.is_sorted_by_key(|call| call.path));
        for call in CALLS {
            assert_eq!(Call::find(call.path).map(|found| found.path), Some(call.path));
        }
        assert!(Call::find("/ebla.v1.KvService/Steal").is_none());
        assert_eq!(Call::find("/ebla.v1.KvService/Get").unwrap().name(), "KvService.Get");
    }

    /// Encrypted servers let only servers call the former, so that no service may have both.
    #[test]
    fn a_service_is_between_servers_or_for_clients() {
        let service = |call: &Call| call.path.rsplit_once('/').map(|(service, _)| service.to_owned());
        let (between, for_clients): (Vec<&Call>, Vec<&Call>) =
            CALLS.iter().partition(|call| call.is_between_servers);
        let between: BTreeSet<_> = between.into_iter().map(service).collect();
        let for_clients: BTreeSet<_> = for_clients.into_iter().map(service).collect();
        assert_eq!((between.len(), between.intersection(&for_clients).count()), (9, 0), "{between:?}");
    }
}
