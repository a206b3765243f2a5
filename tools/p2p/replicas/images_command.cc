// p2p images: what came to this host's container runtime through the agent, and how it is set up.
#include <algorithm>
#include <memory>

#include "absl/strings/str_cat.h"
#include "base/counted.h"
#include "base/units.h"
#include "engine/report.h"
#include "images/image_service.h"
#include "images/logins.h"
#include "images/setup/runtime_setup.h"
#include "net/terminal_text.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/network_options.h"
#include "tools/p2p/pod.h"
#include "tools/p2p/progress_line.h"
#include "tools/p2p/replicas/image_replication.h"
#include "tools/p2p/service_text.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

struct ImagesCommandOptions {
  AgentOptions agent;
  std::string image;
  std::vector<std::string> platforms;
  bool json = false;
};

std::string ago(std::int64_t time) {
  return time == 0 ? "-" : ago_text(engine::wall_clock_seconds() - time);
}

void print_images(const std::vector<images::MirrorStatus::Image>& images) {
  std::vector<std::vector<std::string>> rows = {{"IMAGE", "RESPONSES", "LAST"}};
  for (const auto& image : images)
    rows.push_back(
        {image.image, absl::StrCat(image.answers), ago(std::max(image.answered, image.refused))});
  if (!images.empty()) print(table_text(rows));
  for (const auto& image : images) {
    const bool is_import = image.image.starts_with(absl::StrCat(kImportRegistry, "/"));
    if (image.remembered)
      print(net::terminal_text(image.image), is_import ? ": the tracker" : ": the registry",
            " did not respond; served the cached tag\n");
    const auto refused = image.refused;
    // Each private pull begins with a challenge.
    const bool is_login = image.refusal == "login";
    if (refused == 0 || (is_login && image.answered >= refused)) continue;
    print(net::terminal_text(image.image),
          is_login    ? ": needed a valid login "
          : is_import ? ": failed "
                      : ": fell back to the registry ",
          ago(refused), ": ", net::terminal_text(image.why), "\n");
  }
}

void print_running(const std::vector<images::RunningImageRow>& rows) {
  using State = images::RunningImageRow::State;
  if (rows.empty()) return;

  const auto count = [&](State state) {
    return std::ranges::count(rows, state, &images::RunningImageRow::state);
  };
  print("running    ", counted(rows.size(), "image"), "; a new node could start ",
        count(State::kStored) + count(State::kInCluster), " in an outage",
        count(State::kPending) > 0 ? absl::StrCat(", ", count(State::kPending), " not checked yet")
                                   : "",
        "\n");
  for (const auto& row : rows) {
    if (row.state == State::kIncomplete)
      print("  ", row.image, ": the cluster lacks parts of it; run `", row.command, "`\n");
    if (row.state == State::kPrivate)
      print("  ", row.image, ": needs a login, and ", row.registry, " is not in ",
            is_in_pod() ? "servePrivate" : "--serve-private", "\n");
  }
  for (const auto& [registry, number] : images::unmirrored_registries(rows))
    print("  ", registry, " bypasses the mirror (", counted(number, "image"), "); ",
          unmirrored_advice(), "\n");
}

std::string downloads_line(const agent::StatusDetails& status) {
  return absl::StrCat("received   ", format_bytes(status.received_bytes), " from peers, ",
                      format_bytes(status.origin_bytes), " from registries and other origins\n");
}

Result<int> show_images(const ImagesCommandOptions& options) {
  P2P_ASSIGN(const client::Client agent, require_agent(options.agent));
  P2P_ASSIGN(images::MirrorStatus mirror, images::mirror_status(agent));
  nlohmann::json& answer = mirror.json;
  P2P_ASSIGN(const auto setup,
             images::setup::parse_mirror_setup(mirror.mirror, mirror.registry_urls));
  const std::vector<images::setup::RuntimeStatus> runtimes =
      images::setup::runtime_status("/", setup);
  if (options.json) {
    for (const images::setup::RuntimeStatus& runtime : runtimes)
      answer["runtimes"].push_back({{"runtime", std::string(name_of(runtime.runtime))},
                                    {"set_up", runtime.is_set_up},
                                    {"status", runtime.sentence}});
    print_json(answer);
    return kOk;
  }
  print("mirror     ", mirror.mirror, ", for ",
        counted(mirror.registries.size(), "registry", "registries"), "\n");
  for (const images::setup::RuntimeStatus& runtime : runtimes)
    print(std::string(name_of(runtime.runtime)), ": ", runtime.sentence, "\n");
  if (runtimes.empty() && is_in_pod())
    print("runtime    the node's is not visible from this pod; ", kPodRuntimeAdvice, "\n");
  else if (runtimes.empty())
    print("runtime    no containerd, Podman, CRI-O or Docker is visible from here\n");
  print("requests   ", mirror.requests, ", ", mirror.forwarded, " forwarded past the store; ",
        format_bytes(mirror.bytes), " sent\n");
  if (const auto status = agent.full_status()) print(downloads_line(*status));
  if (mirror.services) print(service_lines(*mirror.services));
  print_running(mirror.running);
  print_images(mirror.images);
  return kOk;
}

Result<int> fetch_image(const ImagesCommandOptions& options) {
  P2P_ASSIGN(const client::Client agent, require_agent(options.agent));
  ProgressLine line;
  const auto show_progress = [&](const nlohmann::json& answer) {
    if (options.json) return print_json(answer);
    line.draw(image_progress_text(options.image, answer));
  };
  P2P_ASSIGN(const images::ImageName image, images::parse_image_name(options.image));
  images::ImagePull request{options.image, {}};
  P2P_ASSIGN(request.platforms, platform_names(options.platforms));
  request.login = images::find_login(image, kNever);
  P2P_ASSIGN(const nlohmann::json answer, images::fetch_image(agent, request, show_progress));
  line.wipe();
  const auto pulled = answer.get<images::PulledImage>();
  if (options.json)
    print_json(answer);
  else
    print("fetched ", pulled.image, ": ", format_bytes(pulled.bytes), " in ",
          counted(pulled.blobs, "blob", "blobs"), ", ", pulled.digest, "\n");
  return kOk;
}

}  // namespace

void add_images(CommandSpec& app, Run& run) {
  auto options = std::make_shared<ImagesCommandOptions>();
  CommandSpec* command = app.add_subcommand(
      "images", "Show or set up the registry mirror, or pre-pull or import an image");
  add_agent_options(*command, options->agent, false);
  add_json_flag(*command, options->json)->envname("P2P_JSON");
  add_runtime_setup(*command, run);
  add_image_import(*command, run);

  CommandSpec* fetch = command->add_subcommand("fetch", "Pre-pull an image into the agent's store");
  add_option(*fetch, "IMAGE", options->image,
             "An image reference, like debian:12 or HOST:5000/app:v1")
      ->required();
  add_platform_option(*fetch, options->platforms, "P2P_IMAGES_PLATFORM");
  fetch->footer("Example:\n  p2p images fetch debian:12 --platform linux/arm64");
  fetch->callback([options, &run] { run = body_of(options, fetch_image); });
  command->footer(
      "Example:\n"
      "  p2p agent --images 127.0.0.1:7949 ...   serves the mirror\n"
      "  p2p images setup                        points the container runtime at it\n"
      "  p2p images fetch debian:12              pre-pulls an image\n"
      "  p2p images                              shows what the mirror has served");
  command->callback([options, &run] { run = body_of(options, show_images); });
}

}  // namespace p2p::cli
