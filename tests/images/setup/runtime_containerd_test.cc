#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "base/random.h"
#include "tests/images/setup/runtime_host.h"

using namespace p2p;
using namespace p2p::images::setup;
using namespace p2p::images::setup::test;

namespace {

constexpr const char* kConfig = "/etc/containerd/config.toml";
constexpr const char* kHosts = "/etc/containerd/certs.d/docker.io/hosts.toml";
const std::string kMark =
    "# Added by `p2p images setup`; `p2p images setup --undo` takes it out.\n";
const std::string kOurHost =
    kMark + "[host.\"http://127.0.0.1:7949\"]\n  capabilities = [\"pull\", \"resolve\"]\n";
const std::string kDigestHost = absl::StrReplaceAll(kOurHost, {{", \"resolve\"", ""}});
const std::string kFallbackHost = absl::StrReplaceAll(kOurHost, {{"7949", "7949/v2"}});

// As Debian's package has it.
const std::string kDebian =
    "version = 2\n\n[plugins]\n  [plugins.\"io.containerd.grpc.v1.cri\"]\n"
    "    [plugins.\"io.containerd.grpc.v1.cri\".cni]\n      bin_dir = \"/usr/lib/cni\"\n"
    "      conf_dir = \"/etc/cni/net.d\"\n";

using Paths = std::vector<std::string>;

}  // namespace

TEST_CASE("containerd without any configuration gets one, and loses it again") {
  RuntimeHost host;
  CHECK(host.change(Runtime::kContainerd) == Paths{kHosts, kConfig});
  CHECK(host.read(kHosts) == kOurHost);
  CHECK(host.read(kConfig) == kMark + "version = 2\n\n" + kMark +
                                  "[plugins.\"io.containerd.grpc.v1.cri\".registry]\n"
                                  "  config_path = \"/etc/containerd/certs.d\"\n");
  CHECK(host.notes.command == "systemctl restart containerd");
  CHECK(contains(host.said(), "--hosts-dir"));

  CHECK(host.change(Runtime::kContainerd).empty());
  CHECK(host.notes.command.empty());
  host.setup.mirror = "127.0.0.1:8000";
  CHECK(host.change(Runtime::kContainerd) == Paths{kHosts});

  CHECK(host.undo(Runtime::kContainerd) == Paths{kHosts, kConfig});
  CHECK_FALSE(host.has("/etc/containerd/certs.d/docker.io"));
  CHECK_FALSE(host.has(kConfig));
}

TEST_CASE("containerd's config.toml is extended in each of its versions") {
  const std::string path = "config_path = \"/etc/containerd/certs.d\"\n";
  const std::pair<std::string, std::string> cases[] = {
      {kDebian,
       kDebian + "\n" + kMark + "[plugins.\"io.containerd.grpc.v1.cri\".registry]\n  " + path},
      {"version = 3\n",
       "version = 3\n\n" + kMark + "[plugins.\"io.containerd.cri.v1.images\".registry]\n  " + path},
      {"oom_score = 1\n", "oom_score = 1\n\n" + kMark + "[plugins.\"cri\".registry]\n  " + path},
      {"# nothing yet\n", "# nothing yet\n\n" + kMark + "version = 2\n\n" + kMark +
                              "[plugins.\"io.containerd.grpc.v1.cri\".registry]\n  " + path},
      // As `containerd config default` writes it: the key is there, and empty.
      {"version = 2\n[plugins.\"io.containerd.grpc.v1.cri\".registry]\n\tconfig_path = \"\" # x\n\n"
       "\t[plugins.\"io.containerd.grpc.v1.cri\".registry.mirrors]\n",
       "version = 2\n[plugins.\"io.containerd.grpc.v1.cri\".registry]\n"
       "\t# `p2p images setup` replaced: config_path = \"\" # x\n\t" +
           path + "\n\t[plugins.\"io.containerd.grpc.v1.cri\".registry.mirrors]\n"},
      {"version = 2\n[plugins.\"io.containerd.grpc.v1.cri\".registry] # mine\n",
       "version = 2\n[plugins.\"io.containerd.grpc.v1.cri\".registry] # mine\n  " + kMark + "  " +
           path}};
  for (const auto& [before, after] : cases) {
    RuntimeHost host;
    host.write(kConfig, before);
    host.change(Runtime::kContainerd);
    CHECK(host.read(kConfig) == after);
    CHECK(host.read(std::string(kConfig) + ".before-p2p") == before);
    CHECK(host.change(Runtime::kContainerd).empty());
    host.undo(Runtime::kContainerd);
    CHECK(host.read(kConfig) == before);
  }
}

TEST_CASE("files keep their byte-order mark, line ends and tabs") {
  for (const std::string& before :
       {"\xef\xbb\xbf" + kDebian, absl::StrReplaceAll(kDebian, {{"\n", "\r\n"}}),
        absl::StrReplaceAll(kDebian, {{"  ", "\t"}})}) {
    RuntimeHost host;
    host.write(kConfig, before);
    host.change(Runtime::kContainerd);
    const std::string after = host.read(kConfig);
    CHECK(after.starts_with(before));
    CHECK(contains(after, "\r\n") == contains(before, "\r\n"));
    CHECK(absl::StrReplaceAll(after, {{"\r\n", ""}}).find('\r') == std::string::npos);
    host.undo(Runtime::kContainerd);
    CHECK(host.read(kConfig) == before);
  }
}

TEST_CASE("a text without an end of its last line gets one") {
  RuntimeHost host;
  host.write(kConfig, "version = 3");
  host.change(Runtime::kContainerd);
  CHECK(host.read(kConfig).starts_with("version = 3\n\n"));
  host.undo(Runtime::kContainerd);
  CHECK(host.read(kConfig) == "version = 3");
}

TEST_CASE("other hosts of a registry stay as they are, behind the mirror") {
  RuntimeHost host;
  host.setup.urls = {{"docker.io", "https://mirror.example"}};
  const std::string server = "server = \"https://registry-1.docker.io\" # the hub\n\n";
  const std::string other =
      "# ours\n[host.\"https://mirror.example\"]\n  ca = \"ca.crt\"\n"
      "  [host.\"https://mirror.example\".header]\n    x-team = [\"a\"]\n";
  host.write(kHosts, server + other);
  host.change(Runtime::kContainerd);
  CHECK(host.read(kHosts) == server + kOurHost + "\n" + other);

  // What people add to the mirror's host stays as well, also when the mirror moves.
  host.write(kHosts, server + kOurHost + "  dial_timeout = \"1s\"\n\n" + other);
  CHECK(host.change(Runtime::kContainerd).empty());
  host.setup.mirror = "127.0.0.1:8000";
  host.change(Runtime::kContainerd);
  CHECK(host.read(kHosts) == server + absl::StrReplaceAll(kOurHost, {{"7949", "8000"}}) +
                                 "  dial_timeout = \"1s\"\n\n" + other);
  host.undo(Runtime::kContainerd);
  CHECK(host.read(kHosts) == server + other);
}

TEST_CASE("a cache resolves tags before the mirror, unless it is the agent's upstream") {
  RuntimeHost host;
  const std::string cache = "[host.\"https://cache.example\"]\n";
  const std::string released = kOurHost + "\n" + cache;
  const std::string wanted = kDigestHost + "\n" + cache + "\n" + kFallbackHost;
  for (const std::string& before :
       {cache, released, absl::StrReplaceAll(wanted, {{"7949", "80"}})}) {
    host.write(kHosts, before);
    host.change(Runtime::kContainerd);
    CHECK(host.read(kHosts) == wanted);
  }
  host.setup.urls = {{"docker.io", "https://cache.example"}};
  host.change(Runtime::kContainerd);
  CHECK(host.read(kHosts) == released);

  host.setup.urls.clear();
  host.write(kHosts, released + "capabilities = [\"pull\"]\n");
  CHECK(host.change(Runtime::kContainerd).empty());
}

TEST_CASE("the certificates of a folder still count once it has a hosts.toml") {
  RuntimeHost host;
  const std::string folder = "/etc/containerd/certs.d/docker.io/";
  for (const char* name : {"ca.crt", "me.cert", "me.key", "both.cert"})
    host.write(folder + name, "x");
  host.change(Runtime::kContainerd);
  CHECK(host.read(kHosts) == kMark +
                                 "ca = [\"ca.crt\"]\n"
                                 "client = [[\"both.cert\", \"\"], [\"me.cert\", \"me.key\"]]\n\n" +
                                 kOurHost);
  host.undo(Runtime::kContainerd);
  CHECK_FALSE(host.has(kHosts));
  CHECK(host.has(folder + "ca.crt"));
}

TEST_CASE("the mirror goes to the folder that containerd reads for a registry") {
  RuntimeHost host;
  host.setup.registries = {"docker.io", "quay.io", "registry.example:5000"};
  host.write("/etc/containerd/certs.d/_default/hosts.toml", "[host.\"https://all.example\"]\n");
  host.write("/etc/containerd/certs.d/registry.example_5000_/hosts.toml", "");
  host.write("/etc/containerd/certs.d/quay.io/hosts.toml", "server = \"https://quay.io\"\n");
  host.change(Runtime::kContainerd);
  // A new folder for docker.io would hide _default from it.
  CHECK_FALSE(host.has("/etc/containerd/certs.d/docker.io"));
  for (const char* name : {"_default", "registry.example_5000_", "quay.io"}) {
    const std::string path = absl::StrCat("/etc/containerd/certs.d/", name, "/hosts.toml");
    CHECK(contains(host.read(path), "127.0.0.1:7949"));
  }
}

TEST_CASE(
    "config_path is left where it points, and a list of folders is made one where it can be") {
  const auto config = [](const std::string& path) {
    return "version = 3\n[plugins.\"io.containerd.cri.v1.images\".registry]\nconfig_path = '" +
           path + "'\n";
  };
  RuntimeHost host;
  host.write(kConfig, config("/srv/hosts"));
  CHECK(host.change(Runtime::kContainerd) == Paths{"/srv/hosts/docker.io/hosts.toml"});
  CHECK(host.notes.command.empty());

  RuntimeHost two;
  two.write(kConfig, config("/etc/containerd/certs.d:/etc/docker/certs.d"));
  two.change(Runtime::kContainerd);
  CHECK(contains(two.read(kConfig), "\nconfig_path = \"/etc/containerd/certs.d\"\n"));
  two.undo(Runtime::kContainerd);
  CHECK(two.read(kConfig) == config("/etc/containerd/certs.d:/etc/docker/certs.d"));

  RuntimeHost used;
  used.write(kConfig, config("/etc/containerd/certs.d:/etc/docker/certs.d"));
  used.write("/etc/containerd/certs.d/a.example/hosts.toml", "");
  used.write("/etc/docker/certs.d/b.example/ca.crt", "x");
  CHECK(used.change(Runtime::kContainerd) == Paths{kHosts});
  CHECK(contains(used.said(), "several folders"));
}

TEST_CASE("the file that decides is the last that says something of the plugin") {
  RuntimeHost host;
  host.write(kConfig,
             "version = 2\nimports = [\"/etc/containerd/conf.d/*.toml\", \"more.toml\"]\n");
  host.write("/etc/containerd/conf.d/a.toml",
             "[plugins.\"io.containerd.grpc.v1.cri\"]\nsandbox_image = \"x\"\n");
  host.write("/etc/containerd/more.toml", "oom_score = 1\n");
  CHECK(host.change(Runtime::kContainerd) == Paths{kHosts, "/etc/containerd/conf.d/a.toml"});
  CHECK(host.change(Runtime::kContainerd).empty());
}

TEST_CASE("what containerd would not start with is refused, with its line") {
  const std::string plugin = "version = 2\n[plugins.\"io.containerd.grpc.v1.cri\".registry.";
  const std::pair<std::string, const char*> cases[] = {
      {plugin + "mirrors.\"docker.io\"]\nendpoint = "
                "[]\n[plugins.\"io.containerd.grpc.v1.cri\".registry]\nconfig_path = '/a'\n",
       "registry.mirrors"},
      {plugin + "configs.\"a.example\".tls]\nca_file = \"x\"\n", "registry.configs.*.tls"}};
  for (const auto& [text, what] : cases) {
    RuntimeHost host;
    host.write(kConfig, text);
    const std::string refusal = host.refusal(Runtime::kContainerd);
    CAPTURE(refusal);
    CHECK(contains(refusal, "config.toml:2: "));
    CHECK(contains(refusal, what));
  }
}

TEST_CASE("what cannot be read or extended is an error with its file and line") {
  const std::pair<std::string, std::string> cases[] = {
      {"version = 2\nplugins = \n", "config.toml:2: invalid TOML"},
      {"version = 2\n\nplugins = {x = {}}\n", "config.toml:3: `p2p images setup` cannot extend"}};
  for (const auto& [text, expected] : cases) {
    RuntimeHost host;
    host.write(kConfig, text);
    const std::string refusal = host.refusal(Runtime::kContainerd);
    CAPTURE(refusal);
    CHECK(contains(refusal, expected));
  }
  RuntimeHost host;
  host.write(kHosts, "host = {}\n");
  CHECK(contains(host.refusal(Runtime::kContainerd), "hosts.toml:1: "));
  host.write(kHosts, std::string("a\0b", 3));
  CHECK(contains(host.refusal(Runtime::kContainerd), "save it as UTF-8"));
}

TEST_CASE("containerd whose CRI plugin is disabled keeps its config.toml") {
  RuntimeHost host;
  host.write(kConfig, "disabled_plugins = [\"cri\"]\n");
  CHECK(host.change(Runtime::kContainerd) == Paths{kHosts});
  CHECK(contains(host.said(), "disables the CRI plugin"));
}

TEST_CASE("config_path stays for registries of others") {
  RuntimeHost host;
  host.change(Runtime::kContainerd);
  host.write("/etc/containerd/certs.d/a.example/hosts.toml", "server = \"https://a.example\"\n");
  CHECK(host.undo(Runtime::kContainerd) == Paths{kHosts});
  CHECK(contains(host.said(), "keeps config_path"));
}

TEST_CASE("k3s and RKE2 get hosts files, and their generated configuration stays") {
  for (const std::string name : {"k3s", "rke2"}) {
    RuntimeHost host;
    const std::string folder = "/var/lib/rancher/" + name + "/agent/etc/containerd";
    const std::string header = "# File generated by " + name + ". DO NOT EDIT.\n";
    host.write(folder + "/config.toml", header + "version = 3\n");
    REQUIRE(find_runtimes(host.root.path()).size() == 1);
    CHECK(contains(host.refusal(Runtime::kContainerd), "registries.yaml"));

    host.write(
        folder + "/config.toml",
        absl::StrCat(header, "version = 3\n[plugins.'io.containerd.cri.v1.images'.registry]\n",
                     "config_path = '", folder, "/certs.d'\n"));
    const std::string generated = folder + "/certs.d/quay.io/hosts.toml";
    host.write(
        generated,
        header + "\nserver = 'https://quay.io/v2'\n\n[host]\n[host.'https://a.example/v2']\n");
    const auto before = host.snapshot();
    CHECK(host.change(Runtime::kContainerd) == Paths{folder + "/certs.d/docker.io/hosts.toml"});
    CHECK(host.notes.command.empty());
    CHECK_FALSE(contains(host.said(), "registries.yaml"));
    host.setup.registries.emplace_back("quay.io");
    CHECK(host.change(Runtime::kContainerd) == Paths{generated});
    CHECK(host.read(generated).starts_with(header));
    CHECK(contains(host.said(), "first endpoint of quay.io in registries.yaml"));
    host.undo(Runtime::kContainerd);
    CHECK(host.snapshot() == before);
  }
}

TEST_CASE("a list of folders stays where containerd splits it, as on EKS") {
  const std::string roots = "config_path = '/etc/containerd/certs.d:/etc/docker/certs.d'\n";
  const std::string v2 = "[plugins.'io.containerd.grpc.v1.cri'",
                    v3 = "[plugins.'io.containerd.cri.v1.images'";
  const std::pair<std::string, bool> cases[] = {
      {"version = 2\n" + v2 + ".containerd]\ndiscard_unpacked_layers = true\n" + v2, true},
      {"version = 3\n" + v3 + "]\ndiscard_unpacked_layers = true\n" + v3, true},
      {"version = 3\n" + v3 + "]\nuse_local_image_pull = true\n" + v3, true},
      {"version = 3\n" + v3 + "]\ndisable_snapshot_annotations = false\n" + v3, true},
      {"version = 3\n" + v3 + "]\ndiscard_unpacked_layers = false\n" + v3, false}};
  for (const auto& [start, stays] : cases) {
    RuntimeHost host;
    host.write(kConfig, absl::StrCat(start, ".registry]\n", roots));
    CHECK(host.change(Runtime::kContainerd) == (stays ? Paths{kHosts} : Paths{kHosts, kConfig}));
    CHECK(host.notes.command.empty() == stays);
  }
}

TEST_CASE("flags name containerd's configuration or its hosts folder") {
  RuntimeHost host;
  host.write("/opt/c/main.toml", kDebian);
  host.setup.containerd_config = "/opt/c/main.toml";
  CHECK(host.change(Runtime::kContainerd) ==
        Paths{"/opt/c/certs.d/docker.io/hosts.toml", "/opt/c/main.toml"});
  CHECK(contains(host.read("/opt/c/main.toml"), "config_path = \"/opt/c/certs.d\""));
  host.setup.containerd_hosts = "/opt/c/certs.d/";
  CHECK(host.change(Runtime::kContainerd).empty());
  CHECK(host.notes.skipped.empty());

  host.setup.containerd_hosts = "/srv/hosts";
  CHECK(host.change(Runtime::kContainerd) == Paths{"/srv/hosts/docker.io/hosts.toml"});
  CHECK(contains(host.said(), "main.toml is /srv/hosts"));
  CHECK(host.undo(Runtime::kContainerd) == Paths{"/srv/hosts/docker.io/hosts.toml"});
}

TEST_CASE("config_path is removed unless hosts were added or edited after the set-up") {
  const std::string other = "/etc/containerd/certs.d/a.example/hosts.toml";
  for (const std::string& edited : {std::string(), other, std::string(kHosts)}) {
    RuntimeHost host;
    host.write(kConfig, kDebian);
    host.write(other, "# old\n");
    host.write(kHosts, "# old\n");
    host.change(Runtime::kContainerd);
    // File times advance in ticks of some milliseconds.
    const auto set_up = std::filesystem::last_write_time(host.place(kConfig));
    while (!edited.empty() && std::filesystem::last_write_time(host.place(edited)) <=
                                  set_up + std::chrono::milliseconds(20))
      host.write(edited, "# new\n");
    host.undo(Runtime::kContainerd);
    CHECK((host.read(kConfig) == kDebian) == edited.empty());
  }
}

// Files of random sections, comments and blank lines.
TEST_CASE("setting up twice is setting up once, and --undo gives back what was there") {
  const char* lines[] = {"# note",
                         "",
                         "server = \"https://docker.io\"",
                         "[host.\"https://a.example\"]",
                         "  capabilities = [\"pull\", \"resolve\"] # all",
                         "[host.\"https://a.example\".header]",
                         "\tx = [\n  \"[host]\",\n]",
                         "[host.\"https://b.example\"]",
                         "skip_verify = true",
                         "[header]",
                         "y = '''\n[host.\"http://127.0.0.1:7949\"]\n'''"};
  Random random(7);
  int tried = 0;
  for (int round = 0; round < 400; ++round) {
    std::string before;
    for (std::uint64_t left = random.below(9); left > 0; --left)
      before += std::string(lines[random.below(std::size(lines))]) + "\n";
    RuntimeHost host;
    host.write(kHosts, before);
    RuntimeFiles files(host.root.path());
    if (!set_up_runtime(Runtime::kContainerd, files, host.setup)) continue;  // twice the same key
    ++tried;
    CAPTURE(before);
    host.change(Runtime::kContainerd);
    const std::string after = host.read(kHosts);
    REQUIRE((contains(after, kOurHost) ||
             (contains(after, kDigestHost) && after.ends_with(kFallbackHost))));
    REQUIRE(host.change(Runtime::kContainerd).empty());
    host.undo(Runtime::kContainerd);
    REQUIRE(host.read(kHosts) == before);
  }
  CHECK(tried > 100);
}

TEST_CASE("a configuration that cannot be looked up is not taken for a missing one") {
  for (const char* folder : {"/var/lib/rancher", "/etc/containerd/conf.d"}) {
    RuntimeHost host;
    host.write(kConfig, "version = 2\nimports = [\"conf.d/*.toml\"]\n");
    std::filesystem::create_directories(host.place(folder).parent_path());
    std::filesystem::create_symlink(host.place(folder), host.place(folder));
    CHECK(contains(host.refusal(Runtime::kContainerd), folder));
  }
}

TEST_CASE("a pattern uses _default and the folders of its matches, and hides nothing") {
  const std::string root = "/etc/containerd/certs.d/", fallback = root + "_default/hosts.toml";
  RuntimeHost host;
  host.setup.patterns = {"*.a.test"};
  host.write(root + "x.a.test/ca.crt", "");
  host.write(root + "b.test/ca.crt", "");
  host.write(root + "y.a.test/hosts.toml", "capabilities = [\"push\"]\n");
  CHECK(host.change(Runtime::kContainerd) ==
        Paths{fallback, root + "x.a.test/hosts.toml", kConfig});
  CHECK(host.read(fallback) == kOurHost);
  CHECK(contains(host.read(root + "x.a.test/hosts.toml"), "ca = [\"ca.crt\"]"));
  CHECK(contains(host.said(), "images of y.a.test do not use"));
  CHECK(host.change(Runtime::kContainerd).empty());

  host.write("/etc/docker/certs.d/c.test/ca.crt", "");
  CHECK(host.change(Runtime::kContainerd) == Paths{fallback, kHosts});
  CHECK(contains(host.said(), "a _default would hide"));
  CHECK(host.change(Runtime::kContainerd).empty());
  host.write(root + "c.test/ca.crt", "");
  CHECK(host.change(Runtime::kContainerd) == Paths{fallback, kHosts});

  host.write(fallback, "server = \"https://cache.test\"\n");
  CHECK(host.change(Runtime::kContainerd).empty());
  CHECK(contains(host.said(), "*.a.test do not use"));
  for (const Runtime other : {Runtime::kPodman, Runtime::kDocker}) {
    host.change(other);
    CHECK(contains(host.said(), "only containerd takes a pattern"));
  }
}

TEST_CASE("a pattern extends registry.mirrors by its wildcard") {
  RuntimeHost host;
  host.setup.patterns = {"*.a.test"};
  host.write(kConfig,
             "version = 2\n[plugins.\"io.containerd.grpc.v1.cri\".registry.mirrors.\"x.a.test\"]\n"
             "  endpoint = [\"https://x.a.test\"]\n");
  CHECK(host.change(Runtime::kContainerd) == Paths{kConfig});
  CHECK(contains(host.read(kConfig), "\"*\"]\n  endpoint = [\"http://127.0.0.1:7949\"]"));
  CHECK(contains(host.read(kConfig), "7949\",\"https://x.a.test\"]"));
  CHECK(host.change(Runtime::kContainerd).empty());
}
