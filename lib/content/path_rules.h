// What a path or link target inside a content may look like. One strict rule for everything that
// comes from outside, so that a manifest can write nowhere but under its target, on any file
// system.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/result.h"

namespace p2p {

inline constexpr std::size_t kMaxPathBytes = 4096;
// Folders above an entry.
inline constexpr std::size_t kMaxPathDepth = 100;
inline constexpr std::size_t kMaxComponentBytes = 255;
inline constexpr std::size_t kMaxSymlinkBytes = 4095;

// Unicode's marks that change the direction of writing: with them a name looks like another on a
// screen ("exe.txt" for "txt.exe").
bool is_direction_mark(std::int32_t point);

// kLinux lifts the rules below on characters and drive letters, and refuses only NUL. Such a text
// must be escaped wherever it is shown.
enum class NameRules { kPortable, kLinux };

// A relative path of components joined by '/', which is all that parts them: valid UTF-8, no empty,
// "." or ".." component, no control or bidi-override character, no drive letter ("C:" as the start
// of the first component), within the limits above. "foo... bar" is fine, and so is a backslash,
// which only takes another version of the manifest (content/manifest.h).
Status check_path(std::string_view path, NameRules rules = NameRules::kPortable);

// A single component by the same rules: the name of a content.
Status check_name(std::string_view name, NameRules rules = NameRules::kPortable);

// A symlink target is kept as it is, and never followed when writing; it may point anywhere. Valid
// UTF-8, not empty, no NUL or control character, within the limit.
Status check_symlink_target(std::string_view target, NameRules rules = NameRules::kPortable);

// Whether `path` lies below `folder`, which is "" for the root.
inline bool is_below(std::string_view path, std::string_view folder) {
  return folder.empty() ||
         (path.size() > folder.size() && path.starts_with(folder) && path[folder.size()] == '/');
}

// Two paths with the same key are the same file on a file system that folds case or normalises
// Unicode: NFC and full case folding (utf8proc). Invalid bytes all count as one character.
std::string collision_key(std::string_view path);

}  // namespace p2p
