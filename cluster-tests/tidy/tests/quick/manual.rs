//! The manual beside the sources: each reason, metric and limit stands on its page, and every link leads somewhere.
//! `ebla/tests/program/manual.rs` has the comparisons that need the program.

use ebla_tidy::{cells, check, files, read, root, sources};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The texts of all sources of the product.
fn product() -> Vec<String> {
    let is_product = |path: &str| !path.starts_with("cluster-tests/") && !path.starts_with("bench/");
    sources().into_iter().filter(|source| is_product(&source.path)).map(|source| source.text).collect()
}

/// What `{what}` stands for in names of metrics: see `tabletserver/src/copies/backup/mod.rs`.
const WHAT: [&str; 2] = ["export", "import"];

/// `FailedPrecondition` as gRPC writes it: `FAILED_PRECONDITION`.
fn canonical(code: &str) -> String {
    let mut name = String::new();
    for (at, letter) in code.char_indices() {
        if at > 0 && letter.is_ascii_uppercase() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// Every reason with its gRPC code; `-` for those that only the command line has.
fn reasons() -> BTreeMap<String, String> {
    let own = read("ebla/src/exit.rs");
    let own = own.split("reason: \"").skip(1).filter_map(|rest| rest.split('"').next());
    let mut reasons: BTreeMap<_, _> = own.map(|reason| (reason.to_owned(), "-".to_owned())).collect();
    // Lines such as `BadRequest = "BAD_REQUEST", InvalidArgument;`
    let api = read("proto/src/error.rs");
    let api = api.lines().filter_map(|line| {
        let (_, line) = line.strip_suffix(';')?.split_once(" = \"")?;
        let (reason, code) = line.split_once("\", ")?;
        Some((reason.to_owned(), canonical(code)))
    });
    reasons.extend(api);
    reasons
}

#[test]
fn every_reason_is_explained() {
    const PAGE: &str = "docs/reference/errors.md";
    let is_reason = |text: &str| text.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
    let page = read(PAGE);
    let rows = page.lines().filter_map(|line| match cells(line)[..] {
        [reason, code, ..] => Some((reason.strip_prefix('`')?.strip_suffix('`')?, code)),
        _ => None,
    });
    let explained: BTreeMap<_, _> = rows.filter(|(reason, _)| is_reason(reason)).collect();
    let reasons = reasons();
    assert!(reasons.len() > 40, "the reasons were not found in the sources: {reasons:?}");
    let mut complaints = Vec::new();
    for (reason, code) in &reasons {
        match explained.get(reason.as_str()) {
            None => complaints.push(format!("{PAGE}: lacks a row for `{reason}` with {code}")),
            Some(told) if *told != code.as_str() => {
                complaints.push(format!("{PAGE}: the gRPC code of `{reason}` is {code}, not {told}"));
            }
            Some(_) => {}
        }
    }
    let unknown = explained.keys().filter(|reason| !reasons.contains_key(**reason));
    complaints.extend(unknown.map(|reason| format!("{PAGE}: there is no reason `{reason}`")));
    check(complaints);
}

/// The names of the metrics that a source registers.
fn metrics_in(text: &str) -> Vec<String> {
    let calls = ["counter!(", "gauge!(", "histogram!("];
    let calls = calls.iter().flat_map(|call| text.split(*call).skip(1));
    let names = calls.filter_map(|call| call.split('"').nth(1));
    let names = names.filter(|name| name.starts_with("ebla_"));
    names.flat_map(|name| WHAT.iter().map(move |what| name.replace("{what}", what))).collect()
}

#[test]
fn every_metric_is_explained() {
    const PAGE: &str = "docs/monitoring.md";
    let texts = product().into_iter();
    let metrics: BTreeSet<String> = texts.flat_map(|text| metrics_in(&text)).collect();
    assert!(metrics.len() > 30, "the metrics were not found in the sources: {metrics:?}");
    let page = read(PAGE);
    let explained: BTreeSet<&str> = page.lines().filter_map(|line| cells(line).first().copied()).collect();
    let missing = metrics.iter().filter(|name| !explained.contains(format!("`{name}`").as_str()));
    let complaints: Vec<_> = missing.map(|name| format!("{PAGE}: lacks a row for `{name}`")).collect();
    check(complaints);
}

/// The row of each limit that an error names by its constant.
const LIMITS_IN_ERRORS: [(&str, &str); 172] = [
    ("ACCESS_TOKEN_NAME_BYTES_MAX", "name of an access token"),
    ("ADMIN_SECRET_CHARS_MAX", "secret in `--admin-token-file`"),
    ("ADMIN_SECRET_CHARS_MIN", "secret in `--admin-token-file`"),
    ("ARGUMENTS_MAX", "a Redis table"),
    ("ARRAY_DIMENSIONS_MAX", "dimensions of an array literal"),
    ("BACKUP_KEEP_MAX", "a schedule"),
    ("BACKUP_TEXT_BYTES_MAX", "URL and name of a backup"),
    ("BATCH_BYTES_MAX", "keys and values of a batch"),
    ("BATCH_JSON_BYTES_MAX", "JSON of a batch or transaction"),
    ("BATCH_OPS_MAX", "operations in a batch"),
    ("CALL_EDITS_MAX", "edits in one call"),
    ("CHAIN_MAX", "backups in a chain: a full one and those that add to it"),
    ("CLIENTS_MAX", "a Redis table"),
    ("CLOCK_OFFSET_MS_MAX", "timestamp of a read"),
    ("CHECKS_MAX", "reads and checks of a transaction"),
    ("COLUMNS_MAX", "a statement"),
    ("CONSTRAINTS_MAX", "constraints of a table"),
    ("CONSTRAINT_DEPTH_MAX", "constraints of a table"),
    ("COPIES_BYTES_MAX", "what a filter makes of one cell"),
    ("COPIES_MAX", "a statement with its views expanded"),
    ("COPIES_OF_CELL_MAX", "what a filter makes of one cell"),
    ("COPY_LINE_BYTES_MAX", "a row or a message of `COPY`"),
    ("DBSIZE_KEYS_MAX", "a Redis table"),
    ("DEFINITIONS_BYTES_MAX", "definitions of tables"),
    ("DEFINITION_BYTES_MAX", "definitions of tables"),
    ("DEFINITION_NAME_BYTES_MAX", "definitions of tables"),
    ("DELETE_RANGE_EXPANDED_ROWS_MAX", "rows that one write to a `crdt` table deletes as a range"),
    ("DEPTH_MAX", "a filter"),
    ("DIGITS_MAX", "digits of a decimal, and of a number in a key"),
    ("DOUBLINGS_MAX", "a statement"),
    ("EDIT_BYTES_MAX", "one write to a wide row"),
    ("ELEMENTS_MAX", "a typed value"),
    ("EPOCHS_PER_REPLICA_MAX", ""),
    ("EXPRESSIONS_MAX", "a statement with its views expanded"),
    ("FAMILIES_MAX", "families"),
    ("FAMILY_NAME_BYTES_MAX", "families"),
    ("FEED_STEPS_MAX", "expressions of a materialized view or a migration"),
    ("FIELDS_MAX", "a schema"),
    ("FILE_BYTES_MAX", "a file in a bucket"),
    ("FILE_PARTS_MAX", "a file in a bucket"),
    ("FILTER_BYTES_MAX", "a filter"),
    ("FILTER_PARTS_MAX", "a filter"),
    ("FRAME_BYTES_MAX", "a request at the S3 port"),
    ("FUNCTION_STEPS_MAX", "pairs of elements in `array_has_all` or `array_has_any`"),
    ("GRANTS_BYTES_MAX", "rights of an access token"),
    ("GRANTS_PER_TOKEN_MAX", "rights of an access token"),
    ("GRAPHQL_OPERATIONS_MAX", "operations of a [GraphQL](graphql.md#limits) socket"),
    ("GROUPING_SETS_MAX", "a statement with its views expanded"),
    ("HEADERS_BYTES_MAX", "a request at the S3 port"),
    ("HEADER_END_MAX", "header of a file for `ebla load`"),
    ("INDEX_COLUMNS_MAX", "columns of an index"),
    ("ISSUER_KEYS_MAX", "keys of a JWT issuer"),
    ("ISSUER_TEXT_BYTES_MAX", "JWT issuer, audience and key id; a JWKS URL"),
    ("JWKS_BYTES_MAX", "download of a JWKS"),
    ("JSONB_DEPTH_MAX", "levels of JSON in SQL"),
    ("JSON_DEPTH_MAX", "levels of JSON in SQL"),
    ("JSON_PATH_DEPTH_MAX", "a `jsonpath`"),
    ("JSON_PATH_TOKENS_MAX", "a `jsonpath`"),
    ("KEYS_MAX", "a request at the S3 port"),
    ("KEYS_REMEMBERED_MAX", "keys that `ebla load` checks for repeats"),
    ("KEY_BYTES_MAX", "key"),
    ("KEY_DIGITS_MAX", "digits of a decimal, and of a number in a key"),
    ("LABELS_MAX", "labels of an enum"),
    ("LABEL_BYTES_MAX", "what a filter makes of one cell"),
    ("LEASES_MAX", "leases"),
    ("LENGTH_MAX", "a type modifier"),
    ("LEVELS_MAX", "filter of a search"),
    ("LINE_BYTES_MAX", "a row in a file for `ebla load`"),
    ("LOBBY_CALLS_MAX", "calls at once on a connection on which no call was allowed yet"),
    ("LOCKED_SPANS_MAX", "advisory locks of a session"),
    ("LOG_GROUP_BYTES_MAX", "name of a consumer group"),
    ("LOG_LANES_MAX", "lanes of a topic"),
    ("LOG_ROUTING_KEY_BYTES_MAX", "routing key of a message"),
    ("LOG_TOPIC_BYTES_MAX", "name of a topic"),
    ("LOG_TRIES_MAX", "tries of a message by a consumer group"),
    ("LOG_UNACKED_MAX", "messages that a consumer has and did not acknowledge"),
    ("LONG_SCANS_MAX", "long scans at one Bigtable port"),
    ("MASTERS_MAX", "masters"),
    ("MEMORY_LIMIT_BYTES_MIN", "`--max-memory`"),
    ("MESSAGE_BYTES_MIN", "`message_bytes_max` of a gRPC request"),
    ("META_BYTES_MAX", "content type and metadata of a file"),
    ("MUTATIONS_MAX", "one write to a wide row"),
    ("NAMED_MAX", "prepared statements, and portals, of a connection"),
    ("NAME_BYTES_MAX", "labels of an enum"),
    ("NESTED_FIELDS_MAX", "a statement with its views expanded"),
    ("OPERATION_BYTES_MAX", "keys and values of a write to a `crdt` table"),
    ("OPLOG_GROUP_BYTES_MAX", ""),
    ("ORDERED_FIELDS_MAX", "a statement with its views expanded"),
    ("OUTBOX_BYTES_MAX", "outbox"),
    ("NOTIFICATIONS_MAX", "notifications of a transaction"),
    ("PAGE_ROWS_MAX", "rows of a page, or of a result over HTTP"),
    ("PARAMETER_BYTES_MAX", "the parameters of a portal, as text"),
    ("PARTS_MAX", "tablets of a batch or transaction"),
    ("PART_BYTES_MIN", "a request at the S3 port"),
    ("PATH_BYTES_MAX", "path of a file"),
    ("PATTERNS_MAX", "a Redis table"),
    ("PATTERN_BYTES_MAX", "a filter"),
    ("PAYLOAD_BYTES_MAX", "notifications of a transaction"),
    ("PLAN_NODES_MAX", "a statement with its views expanded"),
    ("POINTS_BYTES_MAX", "body with points in an HTTP request"),
    ("POINTS_SHOWN_MAX", "points, steps or series in an HTTP answer"),
    ("POINT_VALUES_MAX", "values of a point"),
    ("PRECISION_MAX", "a type modifier"),
    ("PREFIX_BYTES_MAX", "prefix of a replica"),
    ("PRE_SPLIT_TABLETS_MAX", "tablets of a new table"),
    ("QUALIFIED_NAME_BYTES_MAX", "table name"),
    ("QUALIFIER_BYTES_MAX", "row key, qualifier and value of a cell"),
    ("QUERIES_MAX", "concurrent statements"),
    ("QUEUED_MAX", "waiting statements"),
    ("QUOTAS_MAX", "quotas of a table"),
    ("RANGE_TOMBSTONE_BYTES_MAX", "[large range deletes](#batches)"),
    ("READ_POINTS_MAX", "samples in an answer to Prometheus"),
    ("REDIS_KEY_BYTES_MAX", "a Redis table"),
    ("REDIS_VALUE_BYTES_MAX", "a Redis table"),
    ("REGION_BYTES_MAX", "a request at the S3 port"),
    ("RELATIONS_MAX", "a statement with its views expanded"),
    ("REPLICAS_MAX", "copies of a tablet"),
    ("REPLICA_SOCKETS_MAX", "connected replicas"),
    ("REQUEST_BYTES_MAX", "a request, values of conditions included"),
    ("REQUEST_ITEMS_MAX", "calls and operations of a gRPC request or frame, except commits"),
    ("GET_MANY_BYTES_MAX", "keys and ranges of one `get-many`"),
    ("GET_MANY_SPANS_MAX", "keys and ranges of one `get-many`"),
    ("ROOM_GROUP_BYTES_MAX", "state of a member; name of a group"),
    ("ROOM_MESSAGE_BYTES_MAX", "message to a room"),
    ("ROOM_NAME_BYTES_MAX", "room name"),
    ("ROOM_STATE_BYTES_MAX", "state of a member; name of a group"),
    ("ROW_BYTES_MAX", "a wide row as one JSON object in HTTP"),
    ("ROW_CELLS_MAX", "a wide row as one JSON object in HTTP"),
    ("ROW_KEY_BYTES_MAX", "row key, qualifier and value of a cell"),
    ("RULE_PARTS_MAX", "families"),
    ("RUN_POINTS_MAX", "points of a series in one operation"),
    ("SAVEPOINTS_MAX", "savepoints of a transaction"),
    ("SCRIPTS_MAX", "a Redis table"),
    ("SCRIPT_BYTES_MAX", "a script for `ebla sql`"),
    ("SERIES_BLOCK_MS_MIN", "`block_ms` of a series table"),
    ("SERIES_NAME_BYTES_MAX", "name of a series"),
    ("SERVER_TEXT_BYTES_MAX", "address and zone of a server"),
    ("SETTINGS_BYTES_MAX", "all settings of a session"),
    ("SILENCE_MAX", "silence of a sender or reader"),
    ("SNAPSHOT_PARTS_MAX", "parts of a snapshot"),
    ("SOCKET_REQUESTS_MAX", "open requests of a [WebSocket](http.md#rooms)"),
    ("SOCKET_ROOMS_MAX", "rooms of a [WebSocket](http.md#rooms)"),
    ("SOCKET_WATCHES_MAX", "watches of a [WebSocket](http.md#many-watches)"),
    ("SPLIT_CHILDREN_MAX", "tablets that one split makes"),
    ("STATEMENT_BYTES_MAX", "a statement"),
    ("STORED_VALUE_BYTES_MAX", "row key, qualifier and value of a cell"),
    ("SUBJECT_BYTES_MAX", "`sub` of a JWT"),
    ("TABLE_HOLDS_MAX", "named watches and snapshots of a table"),
    ("TABLE_ID_BYTES_MAX", "id of a table at the Bigtable port"),
    ("TABLE_KEYS_MAX", "keys of an encrypted table"),
    ("TABLE_NAME_BYTES_MAX", "table name"),
    ("TEXTS_MAX", "text fields of a search index"),
    ("SYNONYMS_MAX", "synonyms"),
    ("SYNONYM_WORDS_MAX", "synonyms"),
    ("TOKEN_BYTES_MAX", "a JWT"),
    ("TOKEN_HOLDS_MAX", "named watches and snapshots of a table"),
    ("TOKEN_LEASES_MAX", "leases"),
    ("TRANSACTION_BYTES_MAX", "size of a transaction"),
    ("USAGE_PREFIXES_MAX", "prefixes of one `table usage`"),
    ("USER_GRANTS_MAX", "rights of a user, with all values of claims"),
    ("TRANSFERS_MAX", "transfers by HTTP, S3 and `FileService`"),
    ("UNSETTLED_WRITES_MAX", "pushed writes that are not settled"),
    ("UPLOADS_MAX", "resumable uploads of one path"),
    ("USER_SOCKETS_MAX", "connected replicas"),
    ("VALUE_BYTES_MAX", "value"),
    ("WAITERS_MAX", "edits that wait at one server"),
    ("WHOLE_ROW_BYTES_MAX", "a row that a Go client reads at the Bigtable port"),
    ("WORKERS_MAX", "workers"),
    // Users cannot exceed these.
    // Wide tables.
    ("WRITE_BYTES_MAX", "a write of a replica"),
    ("WRITE_JSON_BYTES_MAX", "a write of a replica"),
    ("WRITE_OPS_MAX", "a write of a replica"),
    ("XML_BYTES_MAX", "a request at the S3 port"),
];

/// The limits that the texts of a source name, such as `KEY_BYTES_MAX` in "above {KEY_BYTES_MAX}".
fn limits_in(text: &str) -> impl Iterator<Item = &str> {
    let is_name = |letter: char| letter.is_ascii_uppercase() || letter.is_ascii_digit() || letter == '_';
    let braces = text.split('{').skip(1);
    let names = braces.filter_map(move |inside| {
        let end = inside.find(|letter: char| !is_name(letter))?;
        inside[end..].starts_with(['}', ':']).then(|| &inside[..end])
    });
    names.filter(|name| name.ends_with("_MAX") || name.ends_with("_MIN"))
}

#[test]
fn every_limit_that_an_error_names_is_told() {
    const PAGE: &str = "docs/data-model.md";
    let page = read(PAGE);
    let told: BTreeSet<&str> = page.lines().filter_map(|line| cells(line).first().copied()).collect();
    let rows = BTreeMap::from(LIMITS_IN_ERRORS);
    let texts = product();
    let named: BTreeSet<&str> = texts.iter().flat_map(|text| limits_in(text)).collect();
    assert!(named.len() > 20, "the limits were not found in the sources: {named:?}");
    let mut complaints = Vec::new();
    for name in named {
        match rows.get(name) {
            None => complaints.push(format!("{PAGE}: give {name} a row, and name the row in this test")),
            Some(row) if !row.is_empty() && !told.contains(row) => {
                complaints.push(format!("{PAGE}: lacks the row | {row} | for {name}"));
            }
            Some(_) => {}
        }
    }
    check(complaints);
}

/// The lines of a page outside of its code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    page.lines().filter(move |line| {
        in_code ^= line.trim_start().starts_with("```");
        !in_code
    })
}

/// The anchors of the headings of a page, as GitHub makes them.
fn anchors(page: &str) -> BTreeSet<String> {
    let anchor = |heading: &str| {
        let kept =
            heading.trim().chars().filter(|letter| letter.is_alphanumeric() || " -_".contains(*letter));
        kept.collect::<String>().to_lowercase().replace(' ', "-")
    };
    prose(page)
        .filter(|line| line.starts_with('#'))
        .map(|line| anchor(line.trim_start_matches('#')))
        .collect()
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let mut complaints = Vec::new();
    for name in files(".md") {
        let page = read(&name);
        let links =
            prose(&page).flat_map(|line| line.split("](").skip(1)).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let path =
                if file.is_empty() { name.clone().into() } else { Path::new(&name).with_file_name(file) };
            let has_anchor = || anchor.is_empty() || anchors(&read(&path.to_string_lossy())).contains(anchor);
            if !root().join(&path).exists() || !has_anchor() {
                complaints.push(format!("{name}: {link} leads nowhere"));
            }
        }
    }
    check(complaints);
}

#[test]
fn the_indexes_list_every_page_and_decision() {
    let pages = files(".md");
    let mut complaints = Vec::new();
    for folder in ["docs/", "docs/internals/decisions/"] {
        let index = read(&format!("{folder}README.md"));
        for name in pages.iter().filter_map(|page| page.strip_prefix(folder)) {
            if !name.contains('/') && name != "README.md" && !index.contains(&format!("]({name})")) {
                complaints.push(format!("{folder}README.md: lacks a link to {name}"));
            }
        }
    }
    check(complaints);
}
