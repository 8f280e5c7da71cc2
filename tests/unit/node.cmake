set(node_world unit/node_world.c unit/node_stream.c ${CMAKE_SOURCE_DIR}/tests/sim/fakes/sim_disk.c
    ${CMAKE_SOURCE_DIR}/tests/sim/fakes/sim_disk_faults.c)
foreach(t duties proposals reads events peers sessions beats silence backlog drain scheduler unmatched)
  chronos_unit_test(node_${t} DEPS duties node storage base SOURCES ${node_world})
endforeach()
foreach(t snapshots transfers disk)
  chronos_unit_test(node_${t} DEPS duties node storage base
    SOURCES ${node_world} unit/node_snapshot_fixture.c)
endforeach()
chronos_unit_test(base DEPS base)
chronos_unit_test(order DEPS base)
chronos_unit_test(wire DEPS fsm proto)
chronos_unit_test(new_cluster DEPS node storage base
  SOURCES unit/fsm_fixture.c unit/schedule_fixture.c)
chronos_unit_test(clock_agree DEPS node storage base)
chronos_unit_test(raft_wire DEPS node storage base)
