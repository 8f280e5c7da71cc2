chronos_unit_test(replica_ticks DEPS duties node storage base
  SOURCES unit/node_world.c unit/node_snapshot_fixture.c ${CMAKE_SOURCE_DIR}/tests/sim/fakes/sim_disk.c
    ${CMAKE_SOURCE_DIR}/tests/sim/fakes/sim_disk_faults.c)
