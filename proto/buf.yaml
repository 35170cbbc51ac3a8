version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
  # `Edit` and `Pipe` answer with the same frames, because a line carries the calls of both. All
  # watches share their responses, too. `QueryRequest` is a message of series, and `GetRequest` one of rows.
  ignore_only:
    RPC_REQUEST_RESPONSE_UNIQUE: [proto/ebla/v1/edit.proto, proto/ebla/v1/kv.proto, proto/ebla/v1/query.proto, proto/ebla/v1/spans.proto, proto/ebla/v1/watch.proto, proto/ebla/v1/transaction.proto]
    RPC_REQUEST_STANDARD_NAME: [proto/ebla/v1/edit.proto, proto/ebla/v1/file.proto, proto/ebla/v1/query.proto, proto/ebla/v1/spans.proto, proto/ebla/v1/transaction.proto]
    RPC_RESPONSE_STANDARD_NAME: [proto/ebla/v1/edit.proto, proto/ebla/v1/file.proto, proto/ebla/v1/query.proto, proto/ebla/v1/watch.proto]
breaking:
  use:
    - FILE
