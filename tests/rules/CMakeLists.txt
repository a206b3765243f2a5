# Who may include whom, which room owns which library, how many lines the product may have.
set(rules ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/rules.py)
add_test(NAME "rules: the sources keep them" COMMAND ${rules} ${CMAKE_SOURCE_DIR})
add_test(NAME "rules: each violation is found" COMMAND ${rules} --self-test)

# A sanitized build leaves out some tests on purpose.
if(NOT P2P_SANITIZE)
  add_test(NAME "rules: every test is in an entry"
           COMMAND ${P2P_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/registered.py ${CMAKE_SOURCE_DIR} ${CMAKE_BINARY_DIR})
endif()
p2p_python_test("rules: each test without an entry is found" registered_test.py)
p2p_python_test("rules: ./dev asks before it installs large packages, and lints what has changed" dev_test.py)
