set(cluster_world unit/cluster_world.c unit/node_world.c unit/node_stream.c
                  ${CMAKE_SOURCE_DIR}/tests/sim/fakes/sim_disk.c
                  ${CMAKE_SOURCE_DIR}/tests/sim/fakes/sim_disk_faults.c)
chronos_unit_test(membership DEPS duties node storage base SOURCES ${cluster_world})
chronos_unit_test(identity DEPS duties node storage base SOURCES ${cluster_world})
chronos_unit_test(cluster_clock DEPS duties node storage base SOURCES ${cluster_world})
