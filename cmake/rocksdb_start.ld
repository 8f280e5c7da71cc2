/* Takes RocksDB's constructors out of the list that runs at startup. See src/main/rocksdb_start.c. */
SECTIONS {
  .rocksdb_constructors : ALIGN(8) {
    rocksdb_constructors_begin = .;
    KEEP(*librocksdb.a:*(.init_array))
    rocksdb_constructors_end = .;
  }
} INSERT BEFORE .init_array;
