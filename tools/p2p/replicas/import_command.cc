// p2p images import: makes the cluster keep and serve the image of an archive (replica/imports.h).
#include <fcntl.h>
#include <unistd.h>

#include "absl/strings/str_join.h"
#include "base/units.h"
#include "engine/report.h"
#include "images/import/blob_upload.h"
#include "images/import/saved_image.h"
#include "images/name.h"
#include "net/log.h"
#include "os/temp_folder.h"
#include "replica/import_steps.h"
#include "replica/request.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/operator_keys.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/replicas/origin_replication.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

struct ImportOptions : NetworkOptions {
  std::string archive, name;
  CopiesOptions copies;
  bool json = false;
};

Result<images::ImageName> import_name(const std::string& text) {
  if (text.empty()) return usage_error("--as is required, like --as ", kImportRegistry, "/app:1");
  P2P_ASSIGN(images::ImageName name, images::parse_image_name(text));
  if (name.registry != kImportRegistry)
    return usage_error("--as must begin with ", kImportRegistry,
                       "/, so that the image cannot shadow one of a real registry");
  if (name.digest) return usage_error("--as takes a tag, and no digest");
  return name;
}

Result<images::SpooledTar> spool_archive(const std::string& path) {
  const Fd file(path == "-" ? dup(STDIN_FILENO) : open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file) return system_error("open", path, errno);
  if (isatty(file.get()) != 0) return usage_error("it is a terminal; pipe `docker save` into it");

  ProgressLine line;
  std::uint64_t total = 0;
  const auto input = [&](MutableBytes out) -> Result<std::size_t> {
    const ssize_t bytes = TEMP_FAILURE_RETRY(read(file.get(), out.data(), out.size()));
    if (bytes < 0 && errno == EISDIR)
      return usage_error("it is a folder; pipe `tar -C FOLDER -c .` into `p2p images import -`");
    if (bytes < 0) return system_error("read", path, errno);
    total += static_cast<std::size_t>(bytes);
    line.draw("reading the archive  " + format_bytes(total));
    return static_cast<std::size_t>(bytes);
  };
  auto tar = images::SpooledTar::read(input, TemporaryFolder::place());
  if (tar || tar.error().code != ErrorCode::kDiskFull) return tar;
  return tar.error().reworded("it does not fit into ", TemporaryFolder::place().string(),
                              "; set TMPDIR to a folder on a larger disk");
}

Status replicate_import(const ImportOptions& options, const std::optional<client::Client>& agent,
                        const images::ImageName& name, const images::SavedImage& image,
                        const std::shared_ptr<const Fd>& spool) {
  const Sha256& digest = image.blobs.front().digest;
  replica::ReplicateOrder order = copies_order(options.copies);
  order.key = order.name =
      images::ImageName{name.registry, name.repository, "", digest}.to_string();
  order.owner = "tag " + name.tag;
  order.resolved = engine::wall_clock_seconds();
  order.wait = true;
  agent::UploadRequest upload{order.name};
  for (const images::SpooledFile& blob : image.blobs) {
    upload.blobs.push_back({blob.digest, blob.offset, blob.bytes});
    order.stored.push_back(blob_id(blob.digest, BlobKind::kOpen));
  }

  replica::ImportSteps steps(order.name, name.to_string());
  CopiesProgress progress(options.json);
  const auto on_event = [&](nlohmann::json event) {
    event["name"] = name.to_string();
    if (steps.is_copying()) progress.on_progress(event);
  };
  const auto start_upload = [&](const ReadContext& context) {
    const std::shared_ptr call =
        images::upload_blobs(context.callee, upload, spool, context.on_read);
    return [call] { call->interrupt(); };
  };
  P2P_ASSIGN(nlohmann::json done, steps.outcome(replicate_origin(
                                      options, agent, order, TimeLimit(0), on_event, start_upload,
                                      std::bind_front(&replica::ImportSteps::next, &steps))));

  done["name"] = name.to_string();
  progress.on_done(done);
  if (!options.json) print("sha256:", digest.hex(), "\n");
  return {};
}

Result<int> import_image(const ImportOptions& given) {
  ImportOptions options = given;
  options.json |= origin_of("--json") == "--json";  // also as `p2p images --json import`
  P2P_ASSIGN(const images::ImageName name, import_name(options.name));
  if (options.copies.copies.empty() || options.copies.copies == "0")
    return usage_error("--copies must be at least 1, or all: the replicas are the only copies");
  P2P_ASSIGN(const auto agent, choose_agent(options));
  P2P_TRY(check_can_replicate(options, agent, false, agent::UploadRequest::kOp));

  auto tar = spool_archive(options.archive);
  const auto image = tar ? images::find_saved_image(*tar) : tar.error();
  const std::string failed =
      "cannot import " + (options.archive == "-" ? "stdin" : options.archive);
  if (!image) return image.error().prefixed(failed + ": ");
  if (image->blobs.size() > replica::kMaxItems)
    return limit_error(failed, ": it has ", image->blobs.size(),
                       " layers, configs and manifests, above the limit of ", replica::kMaxItems);
  if (!image->absent_platforms.empty())
    net::log_info("the archive lacks these platforms of its index: ",
                  absl::StrJoin(image->absent_platforms, ", "));

  P2P_TRY(replicate_import(options, agent, name, *image, tar->spool()));
  return kOk;
}

}  // namespace

void add_image_import(CommandSpec& images, Run& run) {
  const auto [command, options] =
      add_command(images, run, "import", import_image,
                  "Keep a saved image as replicas, and serve it without a registry");
  add_option(*command, "FILE", options->archive,
             "An archive of `docker save` or `podman save`, also compressed; - for stdin")
      ->required();
  add_option(*command, "--as IMAGE", options->name,
             "The name to pull it by, like p2p.invalid/app:1");
  add_copies_option(*command, options->copies,
                    "Number of replicas, or all. They are the image's only copies");
  add_operator_key_option(*command, *options);
  add_network_options(*command, *options, WithZone::kNo);
  add_json_flag(*command, options->json, kJsonEventsHelp)->envname("P2P_JSON");
  command->footer(
      "Example:\n  docker save app:1 | p2p images import - --as p2p.invalid/app:1 --copies 3\n\n"
      "Prints the digest. Agents serve the image if their --registry lists p2p.invalid.");
}

}  // namespace p2p::cli
