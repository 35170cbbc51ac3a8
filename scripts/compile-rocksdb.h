// Headers that most files of RocksDB include. compile-rocksdb.sh precompiles them.
#include <cstdint>

#include "db/db_impl/db_impl.h"
#include "db/dbformat.h"
#include "file/filename.h"
#include "monitoring/perf_context_imp.h"
#include "options/cf_options.h"
#include "options/db_options.h"
#include "rocksdb/db.h"
#include "rocksdb/options.h"
#include "rocksdb/table.h"
