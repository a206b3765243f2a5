// A source folder of `p2p cp`, and the job that a host on the same disk gets for it.
#pragma once

#include "copy/location.h"
#include "crypto/digest.h"
#include "storage/scan/scan.h"
#include "tests/support/file_tree.h"
#include "tests/support/temp_state.h"

namespace p2p::test {

struct CopyJob {
  CopyJob() {
    write_tree(source, files);
    std::filesystem::create_directory(home);
    manifest = scan().manifest;
    job.source = copy::describe_source(source, "run", *manifest);
    job.source.link = {.content = content_id_of(encode_manifest(*manifest)),
                       .secret = Secret::random()};
    job.path = destination;
    job.dereferences = false;
  }

  Scan scan() const {
    ScanOptions options;
    options.tree.archive = true;
    return scan_path(source, options).value();
  }

  TempState state;
  TempFolder temp;
  const FileTree files = {{"a", "first"}, {"b", "second"}};
  const std::filesystem::path source = temp / "src/run", home = temp / "home";
  const std::filesystem::path destination = temp / "data", place = destination / "run";
  std::shared_ptr<const Manifest> manifest;
  copy::FetchJob job;
};

}  // namespace p2p::test
