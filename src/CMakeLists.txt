# The layers, lowest first. A folder may depend only on folders of lower levels
# (docs/ARCHITECTURE.md; tests/tools/check_layers.py proves it on the includes).

# level 0
chronos_folder(base DEPS proto LIBS PkgConfig::XXHASH)
# level 1
chronos_folder(raft DEPS base proto)
chronos_folder(storage DEPS base)
chronos_folder(os DEPS base proto LIBS PkgConfig::UV PkgConfig::ROCKSDB PkgConfig::NGHTTP2 PkgConfig::OPENSSL PkgConfig::ZLIB PkgConfig::CURL llhttp Threads::Threads)
# level 2
chronos_folder(fsm DEPS base proto)
chronos_folder(keeper DEPS os base)
# level 3
chronos_folder(json DEPS fsm base proto LIBS PkgConfig::JANSSON)
chronos_folder(sched DEPS fsm base proto)
# level 4
chronos_folder(node DEPS sched fsm raft storage base proto)
# level 5
chronos_folder(duties DEPS node sched fsm raft base proto)
# level 6
chronos_folder(api DEPS json duties node os base proto)
chronos_folder(worker DEPS sched fsm keeper os base proto)
chronos_folder(sim DEPS duties node storage base proto)
chronos_folder(cli DEPS json node sched fsm storage raft os base proto LIBS PkgConfig::JANSSON PkgConfig::YAML)
chronos_folder(bench DEPS fsm os base proto)
# level 7
add_subdirectory(cmd)

# Tests spend their time in these folders, and sanitizers make code that is not optimized very slow.
if(CHRONOS_SANITIZE MATCHES address AND CMAKE_BUILD_TYPE STREQUAL Debug)
  foreach(folder base raft storage fsm sched)
    target_compile_options(chronos_${folder} PRIVATE -O1)
  endforeach()
endif()

# Each attempt has a keeper, a program of its own: small, quick to start, and brought along inside
# `chronos`. Sanitizers need the shared C library.
file(GLOB keeper_sources CONFIGURE_DEPENDS keeper/*.c)
add_executable(chronos-keeper cmd/chronos_keeper.c ${keeper_sources} os/cgroup.c os/clock.c os/descendants.c
  os/procstat.c os/spawn.c base/defs.c base/err.c base/lease.c)
set_target_properties(chronos-keeper PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
target_link_libraries(chronos-keeper PRIVATE chronos_warnings chronos_options)
if(NOT CHRONOS_SANITIZE AND NOT CMAKE_C_FLAGS MATCHES coverage)
  target_link_options(chronos-keeper PRIVATE -static -s)
endif()
set_source_files_properties(worker/keeper_image.c PROPERTIES
  COMPILE_DEFINITIONS KEEPER_IMAGE_FILE="$<TARGET_FILE:chronos-keeper>"
  OBJECT_DEPENDS ${CMAKE_BINARY_DIR}/chronos-keeper)
add_dependencies(chronos_worker chronos-keeper)

# Only those that tell it: another version compiles nothing else anew.
set_source_files_properties(node/replica.c worker/worker_session.c cli/cmd_version.c cli/manual.c PROPERTIES
  COMPILE_DEFINITIONS CHRONOS_VERSION="${PROJECT_VERSION}")

# The dashboard is made by node, while the compiler works; without node or its packages its files are empty.
set(dashboard ${CMAKE_BINARY_DIR}/dashboard)
set(dashboard_files ${dashboard}/index.html.gz ${dashboard}/app.js.gz ${dashboard}/app.css.gz ${dashboard}/icon.svg.gz)
file(GLOB dashboard_sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/web/src/* ${CMAKE_SOURCE_DIR}/web/*.js
  ${CMAKE_SOURCE_DIR}/web/*.sh ${CMAKE_SOURCE_DIR}/web/package-lock.json)
add_custom_command(OUTPUT ${dashboard_files} COMMAND ${CMAKE_SOURCE_DIR}/web/build.sh ${dashboard}
  DEPENDS ${dashboard_sources} COMMENT "Making the dashboard" VERBATIM)
add_custom_target(dashboard DEPENDS ${dashboard_files})
set_source_files_properties(api/dashboard_files.c PROPERTIES
  COMPILE_DEFINITIONS DASHBOARD_DIRECTORY="${dashboard}" OBJECT_DEPENDS "${dashboard_files}")
