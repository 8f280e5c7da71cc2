# The judges of the simulator that need nothing of it.
set(judge ${CMAKE_SOURCE_DIR}/tests/sim/checkers/history.c ${CMAKE_SOURCE_DIR}/tests/sim/checkers/linear.c
          ${CMAKE_SOURCE_DIR}/tests/sim/checkers/linear_spec.c ${CMAKE_SOURCE_DIR}/tests/sim/checkers/linear_history.c)

chronos_unit_test(linear DEPS base SOURCES ${judge})
chronos_unit_test(linear_cases DEPS base SOURCES ${judge})
chronos_unit_test(job_model DEPS fsm storage SOURCES unit/fsm_fixture.c
  ${CMAKE_SOURCE_DIR}/tests/sim/models/job_model.c ${CMAKE_SOURCE_DIR}/tests/sim/models/job_model_run.c ${CMAKE_SOURCE_DIR}/tests/sim/models/job_model_workers.c
  ${CMAKE_SOURCE_DIR}/tests/sim/models/job_model_times.c ${CMAKE_SOURCE_DIR}/tests/sim/models/job_model_queues.c
  ${CMAKE_SOURCE_DIR}/tests/sim/models/job_model_retention.c ${CMAKE_SOURCE_DIR}/tests/sim/models/job_model_after.c ${CMAKE_SOURCE_DIR}/tests/sim/models/job_model_places.c ${CMAKE_SOURCE_DIR}/tests/sim/models/job_model_access.c)
chronos_unit_test(sim_rule DEPS proto SOURCES ${CMAKE_SOURCE_DIR}/tests/sim/models/schedule_rule.c)
chronos_unit_test(sim_damage DEPS base SOURCES ${CMAKE_SOURCE_DIR}/tests/sim/faults/damage.c
  ${CMAKE_SOURCE_DIR}/tests/sim/fakes/sim_disk.c ${CMAKE_SOURCE_DIR}/tests/sim/fakes/sim_disk_faults.c)
