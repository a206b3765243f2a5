// OptionalLibrary: a shared library that not every host has, opened at run time.
#pragma once

#include <dlfcn.h>

#include <string>
#include <vector>

namespace p2p {

class OptionalLibrary {
 public:
  // The first of these that is there. It stays open until the process ends: threads of it may still
  // be running.
  explicit OptionalLibrary(const std::vector<std::string>& names) {
    for (const std::string& name : names) {
      library_ = dlopen(name.c_str(), RTLD_NOW | RTLD_LOCAL);
      if (library_ != nullptr) break;
    }
  }
  explicit operator bool() const { return library_ != nullptr; }

  template <typename Pointer>
  Pointer find(const char* name) {
    void* const function = dlsym(library_, name);
    if (function == nullptr) missing_ = name;
    return reinterpret_cast<Pointer>(function);
  }
  // A function that was looked for and is not there; empty: all are.
  const std::string& missing() const { return missing_; }

 private:
  void* library_ = nullptr;
  std::string missing_;
};

}  // namespace p2p
