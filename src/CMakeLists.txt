# One static library for each top-level folder, lowest layer first. tests/lint/check_layers.py
# checks the includes against the same order, and against the finer order inside each folder.
chronos_library(base DEPS proto LIBS PkgConfig::XXHASH)
chronos_library(lib DEPS base LIBS PkgConfig::YAML)
chronos_library(core DEPS lib)
chronos_library(platform DEPS base LIBS PkgConfig::UV PkgConfig::OPENSSL Threads::Threads)
chronos_library(net DEPS platform lib LIBS PkgConfig::NGHTTP2 PkgConfig::ZLIB llhttp ${CMAKE_DL_LIBS})
target_include_directories(chronos_net SYSTEM PUBLIC ${CURL_INCLUDE_DIRS}) # The library is loaded on demand.
chronos_library(common DEPS net core)
chronos_library(worker DEPS common EMBEDS worker/process/keeper_image.c)
chronos_library(cli DEPS common)
chronos_library(crontab DEPS cli)
chronos_library(server DEPS worker common EMBEDS server/api/http/dashboard_files.c)

# Hashes and containers are small and hot, and a command of the CLI mostly waits for the network.
chronos_quick(chronos_base OPTIMIZE -O2)
chronos_quick(chronos_core HEADERS core/fsm/command.h core/fsm/fsm.h EXCEPT "^core/(raft|scheduler|storage)/")
chronos_quick(chronos_net HEADERS uv.h)
chronos_quick(chronos_worker OPTIMIZE -Og HEADERS uv.h chronos/v1/worker_service.pb-c.h)
foreach(library cli crontab)
  chronos_quick(chronos_${library} OPTIMIZE -Og HEADERS cli/call/common.h chronos/v1/cluster_service.pb-c.h
    chronos/v1/job_service.pb-c.h chronos/v1/schedule_service.pb-c.h)
endforeach()
chronos_quick(chronos_server HEADERS server/api/api_impl.h chronos/v1/cluster_service.pb-c.h
  chronos/v1/schedule_service.pb-c.h)

add_executable(chronos main/chronos.c main/cmd_schedule_group.c)
set_target_properties(chronos PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
target_link_libraries(chronos PRIVATE chronos_warnings chronos_crontab chronos_server chronos_worker)
install(TARGETS chronos RUNTIME DESTINATION bin)
include(../cmake/rocksdb.cmake)

if(HAVE_NGHTTP2_MAX_CONTINUATIONS)
  set_source_files_properties(net/rpc/h2_hub.c PROPERTIES COMPILE_DEFINITIONS HAVE_NGHTTP2_MAX_CONTINUATIONS)
endif()
set(CMAKE_REQUIRED_LIBRARIES PkgConfig::ROCKSDB)
check_symbol_exists(rocksdb_logger_create_callback_logger rocksdb/c.h HAVE_ROCKSDB_CALLBACK_LOGGER)
if(HAVE_ROCKSDB_CALLBACK_LOGGER)
  set_source_files_properties(platform/rocks/rocks_db.c PROPERTIES COMPILE_DEFINITIONS HAVE_ROCKSDB_CALLBACK_LOGGER)
endif()

# Tests spend most of their time in these libraries, and unoptimized code is very slow under ASan.
if(CHRONOS_SANITIZE MATCHES address AND CMAKE_BUILD_TYPE STREQUAL Debug)
  foreach(library base lib core)
    target_compile_options(chronos_${library} PRIVATE -O1)
  endforeach()
endif()

# Each attempt has a keeper, a program of its own: small, quick to start, and brought along inside
# `chronos`. Sanitizers need the shared C library.
file(GLOB keeper_sources CONFIGURE_DEPENDS worker/keeper/*.c)
add_library(keeper_objects OBJECT ${keeper_sources} platform/os/clock.c platform/os/files.c
  platform/process/cgroup.c platform/process/descendants.c platform/process/procstat.c platform/process/spawn.c
  base/array.c base/buf.c base/defs.c base/err.c base/words.c lib/codec/json_valid.c lib/codec/mail_body.c
  lib/job/lease.c platform/os/crash.c base/hex.c base/log.c lib/job/cron_input.c lib/secrets/credentials.c
  lib/secrets/passwords.c lib/secrets/shell_lexer.c)
target_link_libraries(keeper_objects PUBLIC chronos_warnings chronos_options)
target_include_directories(keeper_objects SYSTEM PUBLIC ${CMAKE_BINARY_DIR}/proto) # generated constants only
add_dependencies(keeper_objects chronos_proto)
target_compile_options(keeper_objects PRIVATE -ffunction-sections)
target_link_options(keeper_objects INTERFACE -Wl,--gc-sections)
add_executable(chronos-keeper main/chronos_keeper.c)
target_link_libraries(chronos-keeper PRIVATE keeper_objects)
# A static program cannot load PAM modules, so jobs that need them get a second keeper.
add_executable(chronos-keeper-pam main/chronos_keeper_pam.c platform/pam/pam_session.c
  platform/process/service_settings.c base/units.c)
target_link_libraries(chronos-keeper-pam PRIVATE keeper_objects PkgConfig::PAM)
set_target_properties(chronos-keeper chronos-keeper-pam PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})
include(../cmake/crash.cmake)
set_source_files_properties(worker/process/keeper_image.c PROPERTIES
  COMPILE_DEFINITIONS KEEPER_IMAGE_FILE="$<TARGET_FILE:chronos-keeper>"
  OBJECT_DEPENDS "${CMAKE_BINARY_DIR}/chronos-keeper;${CMAKE_BINARY_DIR}/chronos-keeper-pam")
add_dependencies(chronos_worker_embeds chronos-keeper chronos-keeper-pam)

# Only those that tell it: another version compiles nothing else anew.
set_source_files_properties(core/node/replica.c worker/worker_session.c cli/help/cmd_version.c cli/help/manual.c
  server/cmd_server.c server/server_start.c worker/http/http_message.c platform/os/crash.c
  net/rpc/rpc_client.c server/api/cluster/cluster.c PROPERTIES
  COMPILE_DEFINITIONS CHRONOS_VERSION="${PROJECT_VERSION}")

# The dashboard is made by node, while the compiler works; without node or its packages its files are empty.
set(dashboard ${CMAKE_BINARY_DIR}/dashboard)
set(dashboard_files ${dashboard}/index.html.gz ${dashboard}/app.js.gz ${dashboard}/app.css.gz ${dashboard}/icon.svg.gz)
file(GLOB dashboard_sources CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/web/src/*.* ${CMAKE_SOURCE_DIR}/web/src/*/*
  ${CMAKE_SOURCE_DIR}/web/*.js ${CMAKE_SOURCE_DIR}/web/*.sh ${CMAKE_SOURCE_DIR}/web/package-lock.json
  ${CMAKE_SOURCE_DIR}/proto/chronos/v1/*.proto ${CMAKE_SOURCE_DIR}/src/lib/codec/release.h)
if(CHRONOS_QUICK)
  set(dashboard_options --quick)
endif()
add_custom_command(OUTPUT ${dashboard_files} COMMAND ${CMAKE_SOURCE_DIR}/web/build.sh ${dashboard} ${dashboard_options}
  DEPENDS ${dashboard_sources} COMMENT "Making the dashboard" VERBATIM)
add_custom_target(dashboard DEPENDS ${dashboard_files})
set_source_files_properties(server/api/http/dashboard_files.c PROPERTIES
  COMPILE_DEFINITIONS DASHBOARD_DIRECTORY="${dashboard}" OBJECT_DEPENDS "${dashboard_files}")
