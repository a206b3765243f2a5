#include "storage/scan/changing_file.h"

#include <catch2/catch.hpp>

#include "storage/scan/write_watch.h"
#include "storage/update/surplus.h"

using namespace p2p;

TEST_CASE("the trust in a changing file follows from its writer, its name and its first bytes") {
  using namespace std::literals;
  using enum ChangingFile::Activity;
  using Warning = VersionTrust::Warning;
  using Spares = VersionTrust::Spares;
  constexpr auto kText = "1,2\n"sv, kBinary = "\0\n"sv;
  constexpr std::uint64_t kSize = 9000;
  const VisibleWriter in_place, plain{.is_at_end = true}, appender{true, false, true},
      errors{false, true, true};
  const VersionTrust whole, log{.warning = Warning::kIfShorter},
      guarded{kSize, Warning::kHalfSaved}, sparing{kSize, Warning::kHalfSaved, Spares::kAnywhere},
      exported{kSize, Warning::kHalfSaved, Spares::kAtItsDepth};

  const std::vector<std::tuple<const char*, ChangingFile, VersionTrust>> table = {
      {"no writer", {kNone, "a.pt", kBinary, kSize}, whole},
      {"an export", {kGrowing, "a.csv", kText, kSize, plain}, exported},
      {"a temporary name", {kGrowing, "a.csv.tmp", kText, kSize, plain}, sparing},
      {"a paused export", {kOpen, "a.csv", kText, kSize, plain, 9min}, exported},
      {"the same on NFS", {kNone, "a.csv", kText, kSize, plain, 9min}, exported},
      {"a finished export", {kOpen, "a.csv", kText, kSize, plain, kIdleWriterTime}, whole},
      {"a late clock", {kGrowing, "a.csv", kText, kSize, plain, 1h}, exported},
      {"a pid file", {kOpen, "pid", kText, 4, plain}, {kSingleWriteBytes, Warning::kIfShorter}},
      {"text that is only open", {kOpen, "a.csv", kText, kSize, in_place}, log},
      {"an invisible writer", {kGrowing, "a.csv", kText, kSize}, log},
      {"O_APPEND", {kGrowing, "a.csv", kText, kSize, appender}, log},
      {"stderr", {kGrowing, "a.csv", kText, kSize, errors}, log},
      {".log", {kGrowing, "a.log", kText, kSize, plain}, log},
      {".out", {kGrowing, "a.out", kText, kSize, plain}, log},
      {".err", {kGrowing, "a.err", kText, kSize, plain}, log},
      {"a checkpoint", {kGrowing, "a.pt", kBinary, kSize}, sparing},
      {"a paused checkpoint", {kOpen, "a.log", kBinary, kSize, plain}, sparing},
      {"a binary log", {kGrowing, "a.bin", kBinary, kSize, appender}, guarded},
      {"a database", {kOpen, "a.db", kBinary, kSize, in_place}, guarded},
      {"an idle database", {kOpen, "a.db", kBinary, kSize, in_place, kIdleWriterTime}, whole},
      {"a rotated log", {kOpen, "a", "", 0, appender}, whole},
      {"a truncated file", {kOpen, "a.log", "", 0, plain}, {0}},
  };
  for (const auto& [what, file, trust] : table) {
    INFO(what);
    CHECK((judge_changing_file(file) == trust));
  }
}

TEST_CASE("files with the extension of a half saved one are spared, and so are their folders") {
  CHECK(saved_extension("a/b.pt.part") == ".pt");
  CHECK(saved_extension("a.d/b.tmp").empty());

  Manifest manifest{Manifest::Root::kFolder};
  manifest.entries.push_back({.path = "run/2.pt.tmp"});
  Surplus surplus{{"run/1.pt", "run/1/a/b.pt", "run/1/a/", "run/1/config", "run/1/", "run/1x",
                   "x.pt/y", "x.pt/"}};
  spare_extensions(surplus, manifest, {saved_extension(manifest.entries[0].path)});
  CHECK(surplus.all == std::vector<std::string>{"run/1x", "x.pt/y", "x.pt/"});
  CHECK(surplus.withheld == 5);
}

TEST_CASE("half saved text spares only files at its own depth") {
  Manifest manifest{Manifest::Root::kFolder};
  manifest.entries.push_back({.path = "day2/a.csv"});
  Surplus surplus{{"b.csv", "day1/b.csv", "day1/", "old/deep/a.csv", "old/deep/", "old/"}};
  spare_extensions(surplus, manifest, {extension_at_depth(manifest.entries[0].path)});
  CHECK(surplus.all == std::vector<std::string>{"b.csv", "old/deep/a.csv", "old/deep/", "old/"});
}
