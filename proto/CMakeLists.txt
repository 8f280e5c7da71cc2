# Everything that is generated from the schemas: the protobuf-c sources, the descriptors that the server's
# reflection serves, and the tables of tools/generate.
find_program(PROTOC protoc REQUIRED)
find_program(PROTOC_C protoc-c REQUIRED)
file(GLOB_RECURSE protos CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.proto)
set(out ${CMAKE_CURRENT_BINARY_DIR})
set(sources)

# This descriptor set has no comments, so editing a comment does not recompile the program.
add_custom_command(OUTPUT ${out}/schema.pb
  COMMAND ${PROTOC} -I. -o ${out}/schema.pb.new ${protos}
  COMMAND ${CMAKE_COMMAND} -E copy_if_different ${out}/schema.pb.new ${out}/schema.pb
  DEPENDS ${protos} WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
foreach(proto ${protos})
  string(REGEX REPLACE "\\.proto$" ".pb-c" stem ${out}/${proto})
  add_custom_command(OUTPUT ${stem}.c ${stem}.h
    COMMAND ${PROTOC_C} --c_out=${out} --descriptor_set_in=${out}/schema.pb ${proto}
    DEPENDS ${out}/schema.pb)
  list(APPEND sources ${stem}.c ${stem}.h)
endforeach()

set(public_protos ${protos})
list(FILTER public_protos EXCLUDE REGEX "/internal/")
add_custom_command(OUTPUT ${out}/public.pb
  COMMAND ${PROTOC} --include_imports --descriptor_set_in=${out}/schema.pb -o ${out}/public.pb ${public_protos}
  DEPENDS ${out}/schema.pb)

# The generator needs the system's Python, for which the protobuf module is installed.
find_program(SYSTEM_PYTHON python3 PATHS /usr/bin NO_DEFAULT_PATH)
find_program(SYSTEM_PYTHON python3 REQUIRED)
file(GLOB generators CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/tools/generate/*.py)
set(generated api_handlers.h call_rule_table.h command_functions.h command_table.h field_numbers.h method_table.h
  json_fields.h openapi.json record_shapes.h records.h route_table.h rule_names.h rule_tables.h schema_limits.h
  spec_option_tables.h cli_names.h label_names.h label_functions.h queue_limits.h queue_record_copies.h
  queue_api_copies.h)
list(TRANSFORM generated PREPEND ${out}/chronos/generated/)
add_custom_command(OUTPUT ${generated}
  COMMAND ${SYSTEM_PYTHON} -B ${CMAKE_SOURCE_DIR}/tools/generate/generate.py ${generated}
  DEPENDS ${protos} ${generators} ${CMAKE_SOURCE_DIR}/src/lib/codec/release.h)
list(APPEND sources ${generated})

# Makes the bytes of a file available as the array SYMBOL, declared in SYMBOL.h.
macro(embed file symbol)
  add_custom_command(OUTPUT ${out}/${symbol}.c ${out}/${symbol}.h
    COMMAND ${CMAKE_COMMAND} -DINPUT=${file} -DOUTPUT=${out}/${symbol}.c -DSYMBOL=${symbol}
      -P ${CMAKE_SOURCE_DIR}/cmake/embed.cmake
    DEPENDS ${file} ${CMAKE_SOURCE_DIR}/cmake/embed.cmake)
  list(APPEND sources ${out}/${symbol}.c ${out}/${symbol}.h)
endmacro()
embed(${out}/public.pb proto_descriptors)
embed(${out}/chronos/generated/openapi.json openapi_document)

add_library(chronos_proto STATIC ${sources})
chronos_quick(chronos_proto OPTIMIZE -Og)
target_include_directories(chronos_proto SYSTEM PUBLIC ${out})
target_link_libraries(chronos_proto PUBLIC PkgConfig::PROTOBUF_C PRIVATE chronos_options)
