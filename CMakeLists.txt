cmake_minimum_required(VERSION 3.25)
project(chronos VERSION 0.4.0 LANGUAGES C)

# gnu17 for attributes, __typeof__ and the statement expression of TAKE_PTR; nothing else.
set(CMAKE_C_STANDARD 17)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS ON)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)

option(CHRONOS_CHECKS "assert whole-structure invariants after every public mutator" OFF)
option(CHRONOS_FUZZ "build the libFuzzer targets (clang)" OFF)
set(CHRONOS_SANITIZE "" CACHE STRING "sanitizers, comma separated")

find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
# GLOBAL: src/, proto/ and tests/ all link them.
pkg_check_modules(PROTOBUF_C REQUIRED IMPORTED_TARGET GLOBAL libprotobuf-c)
pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET GLOBAL libxxhash)
pkg_check_modules(UV REQUIRED IMPORTED_TARGET GLOBAL libuv)
pkg_check_modules(ROCKSDB REQUIRED IMPORTED_TARGET GLOBAL rocksdb)
pkg_check_modules(NGHTTP2 REQUIRED IMPORTED_TARGET GLOBAL libnghttp2)
# Debian ships it as sources. Not ours: no warnings of ours.
find_path(LLHTTP_INCLUDE llhttp.h PATHS /usr/share/include/llhttp /usr/include REQUIRED)
find_path(LLHTTP_SOURCE llhttp.c PATHS /usr/share/llhttp REQUIRED)
add_library(llhttp STATIC ${LLHTTP_SOURCE}/llhttp.c ${LLHTTP_SOURCE}/api.c ${LLHTTP_SOURCE}/http.c)
target_include_directories(llhttp SYSTEM PUBLIC ${LLHTTP_INCLUDE})
target_compile_options(llhttp PRIVATE -w)
target_compile_definitions(llhttp PUBLIC LLHTTP_STRICT_MODE=1)
pkg_check_modules(OPENSSL REQUIRED IMPORTED_TARGET GLOBAL openssl)
pkg_check_modules(CURL REQUIRED IMPORTED_TARGET GLOBAL libcurl)
pkg_check_modules(ZLIB REQUIRED IMPORTED_TARGET GLOBAL zlib)
pkg_check_modules(YAML REQUIRED IMPORTED_TARGET GLOBAL yaml-0.1)
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET GLOBAL jansson)
pkg_check_modules(CMOCKA REQUIRED IMPORTED_TARGET GLOBAL cmocka)
find_program(CCACHE ccache)
if(CCACHE)
  set(CMAKE_C_COMPILER_LAUNCHER ${CCACHE})
endif()

add_library(chronos_options INTERFACE)
target_compile_definitions(chronos_options INTERFACE _GNU_SOURCE
  $<$<BOOL:${CHRONOS_CHECKS}>:CHRONOS_CHECKS=1>)
target_compile_options(chronos_options INTERFACE
  -fstack-protector-strong -fno-omit-frame-pointer
  $<$<CONFIG:RelWithDebInfo>:-D_FORTIFY_SOURCE=2> -fcf-protection)
# Nothing here is a shared library. Without this gcc inlines no public function, not even in its own file.
target_compile_options(chronos_options INTERFACE $<$<CONFIG:RelWithDebInfo>:-fno-semantic-interposition>)
# Assertions name their file from the top of the tree, not by a path of the machine that built them.
target_compile_options(chronos_options INTERFACE $<$<CONFIG:RelWithDebInfo>:-fmacro-prefix-map=${CMAKE_SOURCE_DIR}/=>)
target_link_options(chronos_options INTERFACE -Wl,-z,relro,-z,now,-z,noexecstack,--as-needed)
target_include_directories(chronos_options INTERFACE ${CMAKE_SOURCE_DIR}/src)
if(CHRONOS_SANITIZE)
  target_compile_options(chronos_options INTERFACE -fsanitize=${CHRONOS_SANITIZE} -fno-sanitize-recover=all)
  target_link_options(chronos_options INTERFACE -fsanitize=${CHRONOS_SANITIZE})
  # Reports need only files and lines. Full debug information makes compiling and linking slower.
  foreach(type DEBUG RELWITHDEBINFO)
    string(REGEX REPLACE "-g( |$)" "-g1\\1" CMAKE_C_FLAGS_${type} "${CMAKE_C_FLAGS_${type}}")
  endforeach()
endif()

set(CHRONOS_WARNINGS -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wsign-conversion
  -Wmissing-prototypes -Wstrict-prototypes -Wswitch-enum -Wformat=2 -Wvla -Wundef -Wcast-align
  -Wwrite-strings -Werror)
add_library(chronos_warnings INTERFACE)
target_compile_options(chronos_warnings INTERFACE ${CHRONOS_WARNINGS})

include(cmake/chronos.cmake)

add_subdirectory(proto)
add_subdirectory(src)
option(CHRONOS_TESTS "build the tests" ON)
if(CHRONOS_TESTS)
  enable_testing()
  add_subdirectory(tests)
endif()

include(cmake/install.cmake)
