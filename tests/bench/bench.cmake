# Microbenchmarks. They are built and run by hand; the first comment of each explains how.
foreach(name api fsm lists metrics)
  chronos_test_program(bench_${name} bench/bench_${name}.c DEPS server EXCLUDE_FROM_ALL)
endforeach()

# The load generator for etcd and RabbitMQ. tools/peers.py installs its library and builds it.
pkg_check_modules(RABBITMQ IMPORTED_TARGET librabbitmq)
if(RABBITMQ_FOUND)
  chronos_test_program(peer_load bench/peer_load.c DEPS net EXCLUDE_FROM_ALL)
  target_link_libraries(peer_load PRIVATE PkgConfig::RABBITMQ)
endif()
