// The test program of static_linking.cmake. It needs the C++ library.
#include <iostream>

int main() { std::cout << '\n'; }
