# The installed files, and the packages that cpack makes of them (`./dev package`). With --prefix DIR everything is
# installed below DIR and runs from there. With /usr the configuration goes to /etc.

install(TARGETS p2p RUNTIME DESTINATION bin)
install(CODE "set(P2P_COMMAND ${CMAKE_CROSSCOMPILING_EMULATOR} \"$<TARGET_FILE:p2p>\")")
install(CODE "set(P2P_DEPLOY \"${CMAKE_CURRENT_SOURCE_DIR}\")")
install(CODE "set(P2P_BUILD \"${CMAKE_BINARY_DIR}\")\nset(P2P_VERSION ${PROJECT_VERSION})")
install(SCRIPT install_generated.cmake)
install(SCRIPT install_services.cmake)
install(FILES ${PROJECT_SOURCE_DIR}/CHANGELOG.md DESTINATION share/doc/p2p)
install(PROGRAMS deploy.sh follow.sh install.sh release.sh DESTINATION share/p2p/deploy)
install(DIRECTORY ansible helm kubernetes DESTINATION share/p2p/deploy)

# The .rpm takes one script before an installation, so the check of the .deb is appended to it.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS rpm/pre debian/preinst)
file(READ rpm/pre create_user)
file(READ debian/preinst check_names)
set(CPACK_P2P_RPM_PRE ${CMAKE_CURRENT_BINARY_DIR}/rpm-pre)
file(WRITE ${CPACK_P2P_RPM_PRE} "${create_user}\n${check_names}")

set(CPACK_GENERATOR DEB)
set(CPACK_SET_DESTDIR ON) # /etc is outside the prefix
set(CPACK_INSTALL_PREFIX /usr)
set(CPACK_STRIP_FILES ON)
set(CPACK_DEBIAN_COMPRESSION_TYPE xz)
set(CPACK_PACKAGE_NAME p2p)
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "peer-to-peer distribution of files, container images and models")
set(CPACK_PACKAGE_DESCRIPTION
    "Copies files, folders, container images and models from one host to many.
Each host serves what it has downloaded, so the origin sends about one copy.
Transfers are encrypted, and every chunk is verified before it is kept.
Includes systemd services for the agent and the tracker. Neither is enabled
on installation.")
set(CPACK_PACKAGE_CONTACT "p2p maintainers <maintainers@p2p.example>")
set(CPACK_P2P_BUILD ${CMAKE_BINARY_DIR})
set(CPACK_P2P_PROCESSOR ${CMAKE_SYSTEM_PROCESSOR})
set(CPACK_P2P_IS_CROSS ${CMAKE_CROSSCOMPILING})
set(CPACK_P2P_GLIBC_SYSROOT "${P2P_GLIBC_SYSROOT}")
list(JOIN P2P_STATIC_FAILURES ", " CPACK_P2P_STATIC_FAILURES)
set(CPACK_PROJECT_CONFIG_FILE ${CMAKE_CURRENT_SOURCE_DIR}/cpack_options.cmake)
include(CPack)
