# Each tests/fuzz/fuzz_NAME.c becomes the program fuzz_NAME.
# With CHRONOS_FUZZ (clang) it is a libFuzzer target, and every folder is compiled once with counters
# on its branches. Otherwise it is the test fuzz.NAME, which replays the stored corpus. The corpus is
# packed in tests/fuzz/seeds/NAME.tar.xz, and unpacked to seeds/NAME of the build.
if(CHRONOS_FUZZ)
  target_compile_options(chronos_options INTERFACE -fsanitize=fuzzer-no-link)
  add_custom_target(fuzz_targets)
else()
  add_library(fuzz_replay OBJECT fuzz/replay.c)
  target_link_libraries(fuzz_replay PRIVATE chronos_warnings chronos_options)
endif()

file(GLOB fuzz_archives CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/fuzz/seeds/*.tar.xz)

# A target that is new may have none yet.
function(chronos_fuzz_seeds name)
  set(archive ${CMAKE_CURRENT_SOURCE_DIR}/fuzz/seeds/${name}.tar.xz)
  set(folder ${CMAKE_BINARY_DIR}/seeds/${name})
  if(NOT archive IN_LIST fuzz_archives)
    return()
  endif()
  add_custom_command(OUTPUT ${folder}.unpacked DEPENDS ${archive} VERBATIM
    COMMAND ${CMAKE_COMMAND} -E rm -rf ${folder}
    COMMAND ${CMAKE_COMMAND} -E make_directory ${folder}
    COMMAND ${CMAKE_COMMAND} -E chdir ${folder} ${CMAKE_COMMAND} -E tar xf ${archive}
    COMMAND ${CMAKE_COMMAND} -E touch ${folder}.unpacked)
  target_sources(fuzz_${name} PRIVATE ${folder}.unpacked)
endfunction()

function(chronos_fuzz name)
  chronos_test_program(fuzz_${name} fuzz/fuzz_${name}.c DEPS crontab server)
  chronos_fuzz_seeds(${name})
  if(CHRONOS_FUZZ)
    target_link_options(fuzz_${name} PRIVATE -fsanitize=fuzzer)
    add_dependencies(fuzz_targets fuzz_${name})
  else()
    target_link_libraries(fuzz_${name} PRIVATE fuzz_replay)
    add_test(NAME fuzz.${name} COMMAND fuzz_${name} ${CMAKE_BINARY_DIR}/seeds/${name})
  endif()
endfunction()

file(GLOB fuzz_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/fuzz_*.c)
foreach(source ${fuzz_sources})
  string(REGEX REPLACE ".*/fuzz_(.*)\\.c$" "\\1" name ${source})
  chronos_fuzz(${name})
endforeach()
target_sources(fuzz_args PRIVATE ${CMAKE_SOURCE_DIR}/src/main/cmd_schedule_group.c)
