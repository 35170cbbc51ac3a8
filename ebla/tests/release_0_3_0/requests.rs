//! Every new request, and every message inside one, with all its fields. The protos in `cluster-tests/released`
//! pin the types of the fields. Calls that only workers make to each other or to masters are left out.

use ebla_client::v1::*;

requests! {
    AbortUploadRequest { bucket, path, upload }
    BeginUploadRequest { bucket, path, content_type, meta }
    CheckRightRequest { table, from, to, or_operate }
    CommitUploadRequest { bucket, path, upload, parts, sha256, if_absent, if_sha256 }
    ConfirmRequest { table, key, version }
    ConsumeBatchesRequest { request }
    ConsumerFailed {}
    CreateDefinedTableRequest { table, leader_zone, definitions }
    CreateJwtTokenRequest { token, issuer, audience, keys }
    DeclareDeadRequest { server_ids, confirmed }
    DefineRequest { table, definition, remove }
    Definition { kind, name, version, content }
    DeleteFileRequest { bucket, path, if_sha256 }
    EditCall { id, request }
    EditFrame { calls, message_bytes_max, edits }
    EditRequest { table, dialect, key, edits, reads_only, snapshot, at_ts, timeout_ms, ack }
    GetFileRequest { bucket, path, offset, length, at_ts, unless_sha256 }
    GetWrappedKeyRequest { table }
    ListFeedsRequest {}
    ListFilesRequest { bucket, prefix, after, delimiter, limit, at_ts, next }
    ListUploadsRequest { bucket, prefix, next }
    ListWorkersRequest {}
    PutHeader { bucket, path, content_type, meta, size, sha256, offset, waits_for_offset, if_absent,
        if_sha256, ack, upload, part }
    PutRequest { header, data, end }
    QueryValue { text }
    ReadChangesRequest { table, table_id, from, to, since_ts, upto_ts, with_old, seen, skips_log, read_ts }
    ReconfigureTableRequest { name, replicas, min_in_sync, ack, retention_ms, dry_run }
    RejectOffset { lane, turn, offset }
    RunRequest { fragment, parts_max, input }
    SearchRequest { table, query, match_any, as_you_type, typos_off, filter, facets, facet_limit, sort,
        prefix, page_size, page, fresh, highlights, timeout_ms }
    SetGroupRequest { table, topic, group, from, tries_max, position }
    SetMetaRequest { bucket, path, content_type, meta, if_sha256 }
    SetTokenKeysRequest { name, keys }
    SqlRequest { sql, params, at_ts, ago_ms, page_size, page, partial, timeout_ms, fresh, bounded }
    VerifyRequest { feed, part }
    WaitRequest { feed, timeout_ms }
    WatchCommitsRequest { watch, quiet }
    WatchEditsRequest { dialect, watch }
    WriteWithinRequest { write, after_ts, until_ts }
}

cases! {
    run_request::Input { Scan(_), Series(_), Edit(_) };
    consume_batches_request::Request { Consume(_), Reject(_), Failed(_) };
    set_group_request::Position { Start(_), End(_), After(_) };
}
