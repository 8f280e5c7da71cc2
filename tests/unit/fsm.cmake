chronos_unit_test(job_state DEPS fsm)
chronos_unit_test(job_id DEPS fsm)
chronos_unit_test(idem DEPS fsm)
chronos_unit_test(numbers DEPS fsm)
chronos_unit_test(fsm DEPS fsm storage SOURCES unit/fsm_fixture.c)
chronos_unit_test(fsm_find DEPS fsm storage SOURCES unit/fsm_fixture.c unit/schedule_fixture.c)
chronos_unit_test(fsm_workers DEPS fsm storage SOURCES unit/fsm_fixture.c)
chronos_unit_test(fsm_patience DEPS fsm storage
  SOURCES unit/fsm_fixture.c unit/schedule_fixture.c)
chronos_unit_test(fsm_attempts DEPS fsm storage SOURCES unit/fsm_fixture.c)
chronos_unit_test(fsm_each DEPS fsm storage SOURCES unit/fsm_fixture.c)
chronos_unit_test(command DEPS fsm storage SOURCES unit/fsm_fixture.c unit/schedule_fixture.c)
chronos_unit_test(sched DEPS sched fsm storage SOURCES unit/fsm_fixture.c)
chronos_unit_test(fsm_oom DEPS sched fsm storage SOURCES unit/fsm_script.c unit/fsm_fixture.c
  unit/schedule_fixture.c
  LINK_OPTIONS -Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc,--wrap=strdup)
chronos_unit_test(fsm_store_faults DEPS fsm storage SOURCES unit/fsm_script.c unit/fsm_fixture.c
  unit/schedule_fixture.c)
chronos_unit_test(fsm_model DEPS fsm storage SOURCES unit/fsm_fixture.c unit/fsm_model.c
  unit/schedule_fixture.c unit/schedule_model.c)
chronos_unit_test(fsm_schedules DEPS fsm storage
  SOURCES unit/fsm_fixture.c unit/schedule_fixture.c unit/schedule_steps.c)
chronos_unit_test(fsm_ticks DEPS fsm storage
  SOURCES unit/fsm_fixture.c unit/schedule_fixture.c unit/schedule_steps.c)
chronos_unit_test(fsm_health DEPS fsm storage
  SOURCES unit/fsm_fixture.c unit/schedule_fixture.c unit/schedule_steps.c)
chronos_unit_test(fsm_promises DEPS fsm storage
  SOURCES unit/fsm_fixture.c unit/schedule_fixture.c unit/schedule_steps.c)
chronos_unit_test(fsm_follow DEPS fsm storage
  SOURCES unit/fsm_fixture.c unit/schedule_fixture.c unit/schedule_steps.c)
chronos_unit_test(fsm_clock DEPS fsm storage
  SOURCES unit/fsm_fixture.c unit/schedule_fixture.c unit/schedule_steps.c)
chronos_unit_test(fsm_tokens DEPS fsm storage SOURCES unit/fsm_fixture.c)
chronos_unit_test(fsm_tally DEPS fsm storage SOURCES unit/fsm_fixture.c)
chronos_unit_test(fsm_queues DEPS sched fsm storage SOURCES unit/fsm_fixture.c)
chronos_unit_test(fsm_due DEPS fsm storage SOURCES unit/fsm_fixture.c unit/schedule_fixture.c)
chronos_unit_test(fsm_after DEPS fsm storage SOURCES unit/fsm_fixture.c unit/schedule_fixture.c)
chronos_unit_test(require DEPS fsm base)
chronos_unit_test(fsm_retry DEPS fsm storage
  SOURCES unit/fsm_fixture.c unit/schedule_fixture.c unit/schedule_steps.c)
chronos_unit_test(fsm_retention DEPS fsm storage
  SOURCES unit/fsm_fixture.c unit/schedule_fixture.c unit/schedule_steps.c)
chronos_unit_test(fsm_join DEPS fsm storage SOURCES unit/fsm_fixture.c)
chronos_unit_test(fsm_notices DEPS fsm storage
  SOURCES unit/fsm_fixture.c unit/schedule_fixture.c unit/schedule_steps.c)
chronos_unit_test(fsm_audit DEPS fsm storage SOURCES unit/fsm_fixture.c unit/schedule_fixture.c)
chronos_unit_test(fsm_handover DEPS fsm storage SOURCES unit/fsm_fixture.c unit/schedule_fixture.c)
chronos_unit_test(fsm_cluster DEPS fsm storage SOURCES unit/fsm_fixture.c)
chronos_unit_test(fsm_memory DEPS fsm storage SOURCES unit/fsm_fixture.c unit/schedule_fixture.c
  LINK_OPTIONS -Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc,--wrap=free,--wrap=strdup)

# Not a test: processor time per job life, run by hand.
add_executable(bench_fsm EXCLUDE_FROM_ALL ${CMAKE_SOURCE_DIR}/tests/bench/bench_fsm.c)
target_link_libraries(bench_fsm PRIVATE chronos_warnings chronos_fsm chronos_storage)

# Not a test: how quickly jobs are found among millions, run by hand.
add_executable(bench_lists EXCLUDE_FROM_ALL ${CMAKE_SOURCE_DIR}/tests/bench/bench_lists.c)
target_link_libraries(bench_lists PRIVATE chronos_warnings chronos_fsm chronos_os)
