// The commands of p2p. Each adds its subcommand and flags to the app; when it was chosen, `run` is
// set to its body, which returns the exit code.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/endpoint.h"
#include "base/result.h"
#include "content/link.h"
#include "content/peer_secret.h"
#include "crypto/keys.h"
#include "tools/p2p/parser/command_spec.h"
#include "tools/p2p/progress_line.h"

namespace p2p {
struct PartPatterns;
struct ScanOptions;
}  // namespace p2p

namespace p2p::cli {

using Run = std::function<int()>;

void add_cp(CommandSpec& app, Run& run);
void add_cp_host(CommandSpec& app, Run& run);
void add_seed(CommandSpec& app, Run& run);
void add_fetch(CommandSpec& app, Run& run);
void add_publish(CommandSpec& app, Run& run);
void add_follow(CommandSpec& app, Run& run);
void add_releases(CommandSpec& app, Run& run);
void add_replicate(CommandSpec& app, Run& run);
void add_replicas(CommandSpec& app, Run& run);
void add_drain(CommandSpec& app, Run& run);
void add_hosts(CommandSpec& app, Run& run);
void add_deploy(CommandSpec& app, Run& run);
void add_mount(CommandSpec& app, Run& run);
void add_umount(CommandSpec& app, Run& run);
void add_tracker(CommandSpec& app, Run& run);
void add_agent(CommandSpec& app, Run& run);
void add_kubernetes(CommandSpec& app, Run& run);
void add_grant(CommandSpec& app, Run& run);
void add_images(CommandSpec& app, Run& run);
void add_runtime_setup(CommandSpec& images, Run& run);  // `setup` of `p2p images`
void add_image_import(CommandSpec& images, Run& run);
void add_store_commands(CommandSpec& app, Run& run);
void add_node(CommandSpec& app, Run& run);
void add_members(CommandSpec& app, Run& run);
void add_reachability(CommandSpec& app, Run& run);
void add_doctor(CommandSpec& app, Run& run);
void add_lookup(CommandSpec& app, Run& run);
void add_init(CommandSpec& app, Run& run);
void add_join(CommandSpec& app, Run& run);
void add_set_store(CommandSpec& app, Run& run);
void add_keygen(CommandSpec& app, Run& run);
void add_keys(CommandSpec& app, Run& run);
void add_inspect(CommandSpec& app, Run& run);
void add_verify(CommandSpec& app, Run& run);
void add_version(CommandSpec& app, Run& run);
// What these two print is made from all that was added to the app, which must outlive the run.
void add_completion(CommandSpec& app, Run& run);
void add_man(CommandSpec& app, Run& run);

enum class Variables { kShared, kOwn };  // see add_own_option()
// Which files of a folder. Each argument is one pattern: a name may have commas.
void add_part_options(CommandSpec& command, PartPatterns& part, std::string_view only_help,
                      std::string_view except_help, Variables variables = Variables::kShared);

// --stall-timeout, of at least `least` seconds. Its default is the present value of `seconds`.
FlagSpec* add_stall_timeout_option(CommandSpec& command, double& seconds, std::string_view help,
                                   double least = 0);

// For transform() of a flag that takes seconds, `least` or more: "30", or a time like "5m"
// (base/units.h).
FlagSpec::Validator seconds_from(double least);

// Reads the command line and its --config file once more, for a daemon that takes over changes:
// callbacks of the commands are called again, with new options.
Status parse_command_line_again();
// The same for other words. origins() then describes those.
Status parse_command_line(const std::vector<std::string>& words);

// Prints the error to stderr, with --json also to stdout, and returns its exit code.
int fail(const Error& error);

// What a command runs: its body, whose error is printed and gives the exit code.
template <typename Options>
Run body_of(std::shared_ptr<Options> options, Result<int> (*body)(const Options&)) {
  return [options = std::move(options), body] {
    const Result<int> result = body(*options);
    return result ? *result : fail(result.error());
  };
}

// Adds a command that runs `body`. Its options live as long as the command.
template <typename Options>
std::pair<CommandSpec*, Options*> add_command(CommandSpec& app, Run& run, std::string_view name,
                                              Result<int> (*body)(const Options&),
                                              std::string_view help) {
  const auto options = std::make_shared<Options>();
  CommandSpec* const command = app.add_subcommand(name, help);
  command->callback([options, body, &run] { run = body_of(options, body); });
  return {command, options.get()};
}

// The first line on stdout of a tracker or a member.
void print_listening(const Endpoint& address, bool json);

// ADDR:PORT to listen at, with the flag's name in the error. ":7000" and "*:7000" are all addresses
// of this host, "localhost:7000" is its loopback.
Result<Endpoint> parse_place(const std::string& flag, const std::string& text);
// The same for a port that serves data without authentication: a port alone is on loopback.
Result<Endpoint> parse_local_place(const std::string& flag, const std::string& text);
// As parse_place(), of --listen. Without a text, any free port of all addresses.
Result<Endpoint> parse_listen(const std::string& text);
// A zone's name (base/zone.h).
Result<std::string> parse_zone(const std::string& text);
// The values of --tracker as an agent takes them: a host without a port gets the default one.
std::vector<std::string> with_tracker_ports(const std::vector<std::string>& texts);
// The HOST[:PORT] of each --tracker. A link must have room for them: at most kMaxLinkAddresses.
Result<std::vector<HostPort>> parse_trackers(const std::vector<std::string>& texts);
// The members that --join and a link name. kUsage.
Result<std::vector<HostPort>> parse_join(const std::vector<std::string>& texts,
                                         const std::vector<HostPort>& of_link);
// The HOST[:PORT] of each --advertise.
Result<std::vector<HostPort>> parse_advertised(const std::vector<std::string>& texts);
// A link as an argument, or "-": from stdin, which keeps its secret out of the process list. As
// content/pasted_link.h reads it.
Result<Link> read_link(const std::string& argument);
// The same text where it is none yet, of a content or of a name.
Result<std::string> read_link_text(const std::string& argument);
// "@/PATH" or "@./PATH", which those two read as they read stdin. No content has such a name.
bool names_link_file(const std::string& argument);
// A file of one short line (a password), without the blanks around it.
Result<std::string> read_short_file(const std::string& flag, const std::string& path);

// The addresses of a daemon's HTTP listeners.
struct HttpAddresses {
  std::optional<Endpoint> all;      // --http
  std::optional<Endpoint> metrics;  // --metrics
};

// Empty texts: the flag is not given.
Result<HttpAddresses> parse_http_addresses(const std::string& http, const std::string& metrics);

// How to scan: progress on the line, and the chunk size of the flag where it is given.
Result<ScanOptions> scan_options(ProgressLine& line, const std::string& chunk_size);

// Worker threads: half of the cores, 1 to 4.
unsigned default_threads();

}  // namespace p2p::cli
