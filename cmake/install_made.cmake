# Runs at installation: see install.cmake.
set(root "$ENV{DESTDIR}${CMAKE_INSTALL_PREFIX}")
set(readable OWNER_READ OWNER_WRITE GROUP_READ WORLD_READ)

foreach(unit chronos.service chronos-worker.service)
  configure_file("${chronos_source}/packaging/systemd/${unit}.in" "${root}/lib/systemd/system/${unit}" @ONLY)
  file(CHMOD "${root}/lib/systemd/system/${unit}" PERMISSIONS ${readable})
endforeach()

file(MAKE_DIRECTORY "${root}/share/man/man1")
execute_process(COMMAND ${chronos_program} manual "${root}/share/man/man1" COMMAND_ERROR_IS_FATAL ANY)
file(GLOB pages "${root}/share/man/man1/chronos*.1")
file(CHMOD ${pages} PERMISSIONS ${readable})

function(completion shell file)
  get_filename_component(folder "${root}/${file}" DIRECTORY)
  file(MAKE_DIRECTORY "${folder}")
  execute_process(COMMAND ${chronos_program} completion ${shell} OUTPUT_FILE "${root}/${file}"
    COMMAND_ERROR_IS_FATAL ANY)
  file(CHMOD "${root}/${file}" PERMISSIONS ${readable})
  message(STATUS "Installing: ${root}/${file}")
endfunction()
completion(bash share/bash-completion/completions/chronos)
completion(zsh share/zsh/site-functions/_chronos)
completion(fish share/fish/vendor_completions.d/chronos.fish)
