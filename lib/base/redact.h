// Keeps secrets out of messages. Every place that emits an error or a log line calls
// redact_secrets(), so the code that builds a message may quote its input. Thread-safe.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace p2p {

inline constexpr char kRedacted[] = "[redacted]";
// A fragment of a remembered secret is recognised from this length on.
inline constexpr std::size_t kSecretFragmentLength = 12;
// Shorter passwords are only recognised within a URL: elsewhere they may be ordinary words.
inline constexpr std::size_t kMinRememberedLength = 8;

// Replaces keys, link secrets, and passwords and tokens in URLs by kRedacted. Paths, hexadecimal
// ids and the public part of a link stay. Outside a link, an id in base64 looks like a key and is
// replaced.
std::string redact_secrets(std::string_view message);

// Remembers the secrets in an argument, a variable or a configured value for the life of the
// process. They are then also redacted after a parser has split, shortened or lowercased them.
void remember_secrets(std::string_view input);

// Whether `text`, which should be a path, is a key or the text of a key file.
bool is_key_text(std::string_view text);
inline constexpr char kKeyInsteadOfPath[] =
    "a key was given in place of a path; save the key in a file and pass that file's path";

}  // namespace p2p
