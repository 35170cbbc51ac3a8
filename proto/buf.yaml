version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
  ignore_only:
    # The package is part of the path of a call, so the internal files have that of the others.
    PACKAGE_DIRECTORY_MATCH: [proto/ebla/internal]
    PACKAGE_SAME_DIRECTORY: [proto/ebla]
    PACKAGE_SAME_GO_PACKAGE: [proto/ebla]
    # `QueryRequest` is a message of series, and `GetRequest` one of rows. Edits have the same messages in a pipe.
    RPC_REQUEST_STANDARD_NAME: [proto/ebla/internal/edit.proto, proto/ebla/v1/file.proto, proto/ebla/v1/query.proto, proto/ebla/v1/transaction.proto]
    RPC_RESPONSE_STANDARD_NAME: [proto/ebla/internal/edit.proto, proto/ebla/v1/file.proto, proto/ebla/v1/query.proto]
