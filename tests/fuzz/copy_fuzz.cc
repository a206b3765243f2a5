// A list of hosts gives plain names, and no message crashes `p2p cp` or a host.
#include <cstddef>
#include <cstdint>
#include <sstream>

#include "copy/coordinator.h"
#include "copy/executable.h"
#include "copy/host_list.h"
#include "copy/several_sources.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text = p2p::text_of(p2p::ByteView(data, size));
  p2p::copy::HostList hosts;
  (void)hosts.add_file(text);
  for (const std::string& name : hosts.names())
    P2P_CHECK(!name.empty() && name[0] != '-' &&
              name.find_first_of(" ;$`'\"") == std::string::npos);
  (void)p2p::copy::host_ranges(hosts.names());
  (void)p2p::copy::patterns_within({std::string(text)}, "name", size % 2 == 0);
  for (const std::string& stray :
       p2p::copy::stray_patterns({std::string(text)}, {"name", "other/"}, "dir/"))
    (void)p2p::copy::stray_meaning(stray, "name", true);
  if (const auto remote = p2p::copy::split_remote_path(text))
    (void)p2p::copy::check_no_port(*remote);
  (void)p2p::copy::dispatch<p2p::copy::SeedJob, p2p::copy::Objects, p2p::copy::FetchJob,
                            p2p::copy::Done>(
      {p2p::copy::Frame::Type::kMessage, 0, std::string(text)}, [](const auto& message) {
        const nlohmann::json json = message;
        P2P_CHECK(json == nlohmann::json(json.get<std::decay_t<decltype(message)>>()));
      });
  std::istringstream file{std::string(text)};
  if (const auto found = p2p::copy::read_executable(file)) P2P_CHECK(found->bytes.size() <= size);
  for (const std::size_t sender : {0, 1}) {
    const auto ignore = [](const auto&...) {};
    p2p::copy::Coordinator core({{"", "a"}, {{}, {}}, {}, {}},
                                {ignore, ignore, ignore, ignore, ignore, ignore}, {});
    core.on_timeout({});
    core.on_ready(0, {});
    core.on_ready(1, {});
    p2p::copy::FrameReader reader;
    reader.add(text);
    for (auto frame = reader.next(); frame && *frame; frame = reader.next())
      core.on_frame(sender, **frame, {});
    P2P_CHECK(core.totals().done + core.totals().failed <= 1);
  }
  return 0;
}
