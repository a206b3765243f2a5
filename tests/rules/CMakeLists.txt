# Who may include whom, which room owns which library, how many lines the product may have.
set(rules ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/rules.py)
add_test(NAME "rules: the sources keep them" COMMAND ${rules} ${CMAKE_SOURCE_DIR})
add_test(NAME "rules: each violation is found" COMMAND ${rules} --self-test)
