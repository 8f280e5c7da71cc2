# Links the small libraries statically, so that the program runs on distributions that have other versions of them
# (docs/internals/adr/0087-one-build-for-all-distributions.md). packaging/bundled.txt lists them for the licence notices.
# Sanitizer builds keep the shared libraries, which their suppressions name.

# Replaces the shared library of PkgConfig::NAME with the first of the given archives that exists.
function(prefer_archive name)
  find_library(ARCHIVE_${name} NAMES ${ARGN})
  if(ARCHIVE_${name})
    set_target_properties(PkgConfig::${name} PROPERTIES INTERFACE_LINK_LIBRARIES ${ARCHIVE_${name}})
  else()
    message(STATUS "Not found: ${ARGV1}. The program will need the shared library.")
  endif()
endfunction()

if(NOT CHRONOS_SANITIZE)
  prefer_archive(NGHTTP2 libnghttp2.a)
  prefer_archive(PROTOBUF_C libprotobuf-c.a)
  prefer_archive(UV libuv.a libuv_a.a)
  prefer_archive(XXHASH libxxhash.a)
  prefer_archive(YAML libyaml.a)
  prefer_archive(ZLIB libz.a)
  if(LLHTTP_FOUND)
    prefer_archive(LLHTTP libllhttp.a)
  endif()
endif()
