#include "storage/scan/changing_file.h"

#include <catch2/catch.hpp>

#include "storage/update/surplus.h"

using namespace p2p;

TEST_CASE("the trust in a changing file follows from its writer and its first bytes") {
  using namespace std::literals;
  using enum ChangingFile::Activity;
  using Warning = VersionTrust::Warning;
  using Spares = VersionTrust::Spares;
  constexpr auto kText = "1,2\n"sv, kBinary = "\0\n"sv;
  constexpr std::uint64_t kSize = 9000;
  const VisibleWriter plain, appender{.appends = true}, errors{.is_stderr = true};
  const VersionTrust whole, log{.warning = Warning::kIfShorter},
      guarded{kSize, Warning::kHalfSaved},
      exported{kSize, Warning::kHalfSaved, Spares::kAll, VersionTrust::Writing::kEmptyOrText},
      saved{kSize, Warning::kHalfSaved, Spares::kAll, VersionTrust::Writing::kBinary};

  const std::vector<std::tuple<const char*, ChangingFile, VersionTrust>> table = {
      {"no writer", {kNone, kBinary, kSize}, whole},
      {"an export", {kGrowing, kText, kSize, plain}, exported},
      {"a paused export", {kOpen, kText, kSize, plain, 9min}, exported},
      {"the same on NFS", {kNone, kText, kSize, plain, 9min}, exported},
      {"a finished export", {kOpen, kText, kSize, plain, kIdleWriterTime}, whole},
      {"a late clock", {kGrowing, kText, kSize, plain, 1h}, exported},
      {"a checkpoint", {kOpen, kBinary, kSize, plain}, saved},
      {"an idle database", {kOpen, kBinary, kSize, plain, kIdleWriterTime}, whole},
      {"a lock, or a truncated file",
       {kOpen, "", 0, plain},
       {0, Warning::kNone, Spares::kItsExtension, exported.writing}},
      {"an idle lock", {kOpen, "", 0, plain, kIdleWriterTime}, whole},
      {"an empty stderr",
       {kOpen, "", 0, errors},
       {0, Warning::kNone, Spares::kNothing, exported.writing}},
      {"stderr",
       {kGrowing, kText, kSize, errors},
       {std::nullopt, Warning::kIfShorter, Spares::kNothing, exported.writing}},
      {"a binary stderr",
       {kGrowing, kBinary, kSize, errors},
       {kSize, saved.warning, Spares::kNothing, saved.writing}},
      {"O_APPEND", {kGrowing, kText, kSize, appender}, log},
      {"a binary log", {kGrowing, kBinary, kSize, appender}, guarded},
      {"a rotated log", {kOpen, "", 0, appender}, whole},
      {"an invisible writer of text", {kGrowing, kText, kSize}, log},
      {"one of a checkpoint",
       {kGrowing, kBinary, kSize},
       {kSize, Warning::kHalfSaved, Spares::kItsExtension}},
      {"one that has paused", {kOpen, kBinary, kSize}, guarded},
      {"one that has truncated", {kOpen, "", 0}, {0}},
  };
  for (const auto& [what, file, trust] : table) {
    INFO(what);
    CHECK((judge_changing_file(file) == trust));
  }
}

TEST_CASE("an editor's swap file has no writer") {
  const auto is_trusted = [](std::string_view name) {
    return judge_changing_file(
               {ChangingFile::Activity::kGrowing, "b0VIM", 4096, VisibleWriter(), {}, name}) ==
           VersionTrust();
  };
  for (const char* name : {".a.swp", ".a.py.swo", ".a.swa", ".swp", ".a.kate-swp"}) {
    CAPTURE(name);
    CHECK(is_trusted(name));
  }
  for (const char* name :
       {"a.swp", ".a.swq", ".a.sw", ".aswp", ".a.swp.pt", "a.kate-swp", ".", ""}) {
    CAPTURE(name);
    CHECK_FALSE(is_trusted(name));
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
