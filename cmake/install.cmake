# Installs the manual pages, completion scripts, services and documentation, for `make install` and `make dist`.
#
# The prefix is known only at installation (cmake --install --prefix), so install_made.cmake runs then.
install(CODE "
  set(chronos_program \"${CHRONOS_EMULATOR};$<TARGET_FILE:chronos>\")
  set(chronos_source \"${CMAKE_SOURCE_DIR}\")")
install(SCRIPT ${CMAKE_SOURCE_DIR}/cmake/install_made.cmake)
install(FILES packaging/systemd/chronos-sendmail.socket packaging/systemd/chronos-sendmail@.service
              packaging/systemd/chronos-failed.service packaging/systemd/chronos-worker-failed.service
              packaging/systemd/chronos-worker-stop.service
        DESTINATION lib/systemd/system)
install(FILES packaging/systemd/multi-user.conf DESTINATION lib/systemd/system/multi-user.target.d RENAME chronos.conf)
install(FILES packaging/systemd/chronos.sysusers DESTINATION lib/sysusers.d RENAME chronos.conf)
install(FILES packaging/systemd/chronos.tmpfiles DESTINATION lib/tmpfiles.d RENAME chronos.conf)
install(FILES README.md CHANGELOG.md SECURITY.md packaging/publisher.conf DESTINATION share/doc/chronos)
install(DIRECTORY examples DESTINATION share/doc/chronos PATTERN __pycache__ EXCLUDE
        PATTERN node_modules EXCLUDE PATTERN chronosv1 EXCLUDE PATTERN .npmrc EXCLUDE)
install(DIRECTORY docs DESTINATION share/doc/chronos PATTERN internals EXCLUDE)
