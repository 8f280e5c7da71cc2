# Schemas -> protobuf-c sources, and one FileDescriptorSet that the server's reflection serves.
pkg_check_modules(PROTOBUF_C REQUIRED IMPORTED_TARGET libprotobuf-c)
find_program(PROTOC_C protoc-c REQUIRED)
file(GLOB_RECURSE protos CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.proto)
set(sources)
foreach(p ${protos})
  string(REGEX REPLACE "\\.proto$" ".pb-c.c" c ${CMAKE_CURRENT_BINARY_DIR}/${p})
  string(REGEX REPLACE "\\.proto$" ".pb-c.h" h ${CMAKE_CURRENT_BINARY_DIR}/${p})
  add_custom_command(OUTPUT ${c} ${h}
    COMMAND ${PROTOC_C} --c_out=${CMAKE_CURRENT_BINARY_DIR} -I ${CMAKE_CURRENT_SOURCE_DIR} ${p}
    DEPENDS ${protos} WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
  list(APPEND sources ${c} ${h})
endforeach()

# What the server's reflection serves: the public schemas with everything they import.
find_program(PROTOC protoc REQUIRED)
set(public_protos ${protos})
list(FILTER public_protos EXCLUDE REGEX "/internal/")
set(descriptors ${CMAKE_CURRENT_BINARY_DIR}/proto_descriptors)
add_custom_command(OUTPUT ${descriptors}.pb
  COMMAND ${PROTOC} --include_imports --descriptor_set_out=${descriptors}.pb -I ${CMAKE_CURRENT_SOURCE_DIR} ${public_protos}
  DEPENDS ${protos} WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
add_custom_command(OUTPUT ${descriptors}.c ${descriptors}.h
  COMMAND ${CMAKE_COMMAND} -DINPUT=${descriptors}.pb -DOUTPUT=${descriptors}.c -DSYMBOL=proto_descriptors
    -P ${CMAKE_SOURCE_DIR}/cmake/embed.cmake
  DEPENDS ${descriptors}.pb ${CMAKE_SOURCE_DIR}/cmake/embed.cmake)
list(APPEND sources ${descriptors}.c ${descriptors}.h)

# The same with their comments, which describe /openapi.json.
set(comments ${CMAKE_CURRENT_BINARY_DIR}/proto_comments)
add_custom_command(OUTPUT ${comments}.pb
  COMMAND ${PROTOC} --include_source_info --descriptor_set_out=${comments}.pb -I ${CMAKE_CURRENT_SOURCE_DIR} ${public_protos}
  DEPENDS ${protos} WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
add_custom_command(OUTPUT ${comments}.c ${comments}.h
  COMMAND ${CMAKE_COMMAND} -DINPUT=${comments}.pb -DOUTPUT=${comments}.c -DSYMBOL=proto_comments
    -P ${CMAKE_SOURCE_DIR}/cmake/embed.cmake
  DEPENDS ${comments}.pb ${CMAKE_SOURCE_DIR}/cmake/embed.cmake)
list(APPEND sources ${comments}.c ${comments}.h)

# C tables that are derived from the schemas (tools/generate). The generators need the system's Python,
# for which the protobuf module is installed.
find_program(SYSTEM_PYTHON python3 PATHS /usr/bin NO_DEFAULT_PATH)
find_program(SYSTEM_PYTHON python3 REQUIRED)
file(GLOB generators CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tools/generate/*.py)
set(schema ${CMAKE_CURRENT_BINARY_DIR}/schema.pb)
add_custom_command(OUTPUT ${schema}
  COMMAND ${PROTOC} --include_imports --include_source_info --descriptor_set_out=${schema} -I ${CMAKE_CURRENT_SOURCE_DIR} ${protos}
  DEPENDS ${protos} WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set(generated ${CMAKE_CURRENT_BINARY_DIR}/chronos/generated)
set(records ${generated}/field_numbers.h ${generated}/records.h ${generated}/record_shapes.h)
add_custom_command(OUTPUT ${records}
  COMMAND ${SYSTEM_PYTHON} -B ${CMAKE_SOURCE_DIR}/tools/generate/records.py ${schema} ${generated}
  DEPENDS ${schema} ${generators})
list(APPEND sources ${records})

add_library(chronos_proto STATIC ${sources})
target_include_directories(chronos_proto SYSTEM PUBLIC ${CMAKE_CURRENT_BINARY_DIR})
target_link_libraries(chronos_proto PUBLIC PkgConfig::PROTOBUF_C PRIVATE chronos_options)
