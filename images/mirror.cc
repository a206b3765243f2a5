#include "images/mirror.h"

#include <atomic>
#include <optional>
#include <stop_token>
#include <utility>

#include "absl/strings/str_cat.h"
#include "images/file_answer.h"
#include "images/route.h"
#include "net/json_text.h"
#include "net/log.h"

namespace p2p::images {
namespace {

constexpr char kVersionHeader[] = "Docker-Distribution-Api-Version";
constexpr char kVersion[] = "registry/2.0";
constexpr char kJson[] = "application/json";

// Of the distribution specification.
std::string_view code_of(Refusal reason, Item::Kind kind) {
  switch (reason) {
    case Refusal::kLogin:
      return "UNAUTHORIZED";
    case Refusal::kNoImage:
    case Refusal::kNotListed:
      return "NAME_UNKNOWN";
    default:
      return kind == Item::Kind::kBlob ? "BLOB_UNKNOWN" : "MANIFEST_UNKNOWN";
  }
}

std::string error_text(std::string_view code, std::string_view message) {
  net::JsonWriter json;
  json.begin_object().key("errors").begin_array().begin_object();
  json.field("code", code).field("message", message);
  return json.end_object().end_array().end_object().take() + "\n";
}

}  // namespace

// A request until it is answered: by a thread that waits for what it needs, or when that takes too
// long. Owns all that the thread uses, which may outlast the mirror.
class Mirror::Exchange {
 public:
  Exchange(net::HttpRequest request, Route route, net::HttpReply reply,
           std::shared_ptr<Source> source, std::shared_ptr<Counter> counter)
      : request_(std::move(request)),
        route_(std::move(route)),
        source_(std::move(source)),
        counter_(std::move(counter)),
        reply_(std::move(reply)) {}

  // `exchange` is refused when its time is over.
  static void limit_time(const std::shared_ptr<Exchange>& exchange) {
    exchange->until_ = net::Loop::now() + kAnswerTime;
    exchange->late_.emplace(exchange->source_->waiting().stop_at(exchange->until_),
                            std::function<void()>([weak = std::weak_ptr(exchange)] {
                              if (const auto late = weak.lock())
                                late->refuse({Refusal::kLate, "none of it came in time"});
                            }));
  }

  // On a thread that may wait.
  void answer() {
    if (is_answered_) return;
    if (route_.kind == Item::Kind::kBlob) return answer_blob();
    auto outcome = source_->manifest(route_.name, authorization(), until_, on_found());
    if (const auto* refused = std::get_if<Refused>(&outcome)) return refuse(*refused);
    const auto& found = std::get<FoundManifest>(outcome);
    if (found.was_here) counter_->add_hit(found.image);
    send(found.digest, found.manifest->media_type, found.text->size(), found.is_remembered,
         [text = found.text](std::uint64_t first, std::uint64_t length) {
           return text_body(text, first, length);
         });
  }

  void refuse(const Refused& refused) {
    if (is_answered_.exchange(true)) return;
    const std::string image = source_->image_of(route_.name);
    counter_->refused(refused.reason == Refusal::kNotListed ? "" : image, request_.remote.address,
                      refused);
    net::log_debug(absl::StrCat("images: no answer for ", image, ": ", refused.why));
    net::HttpHeaders headers = {{kVersionHeader, kVersion}};
    for (const std::string& challenge : refused.challenges)
      headers.emplace_back("WWW-Authenticate", challenge);
    reply_.send(refused.reason == Refusal::kLogin ? 401 : 404, kJson,
                error_text(code_of(refused.reason, route_.kind), refused.why), std::move(headers));
  }

 private:
  std::string authorization() const { return std::string(request_.header("authorization")); }
  std::function<void()> on_found() const {
    return
        [counter = counter_, image = source_->image_of(route_.name)] { counter->add_hit(image); };
  }

  template <typename MakeBody>
  void send(const Sha256& digest, const std::string& type, std::uint64_t bytes, bool is_remembered,
            MakeBody body) {
    if (is_answered_.exchange(true)) return;
    counter_->answered(source_->image_of(route_.name), request_.remote.address, is_remembered);
    const std::string name = "sha256:" + digest.hex();
    const auto counted = [body, counter = counter_](std::uint64_t first, std::uint64_t length) {
      return counted_body(body(first, length), counter);
    };
    send_file(request_, std::move(reply_),
              {type,
               absl::StrCat("\"", name, "\""),
               bytes,
               {{kVersionHeader, kVersion}, {"Docker-Content-Digest", name}},
               counted});
  }

  void answer_blob() {
    auto outcome = source_->blob(route_.name, authorization(), until_);
    if (const auto* refused = std::get_if<Refused>(&outcome)) return refuse(*refused);
    auto& found = std::get<FoundBlob>(outcome);
    const Sha256 digest = found.order.digest;
    const std::string image = found.order.name;
    const std::uint64_t bytes = found.order.bytes;
    std::shared_ptr<engine::Reader> readable;
    if (!request_.head) {
      const auto fail = [&](const std::string& why) {
        refuse({Refusal::kFailed,
                absl::StrCat("sha256:", digest.hex(), " of ", image, " cannot be read: ", why)});
      };
      auto opened = source_->waiting().open(std::move(found.order), until_, on_found());
      if (!opened) return fail(opened.error().message);
      readable = *std::move(opened);
      if (readable->size() != bytes) return fail("it has another length than its registry says");
    }
    send(digest, "application/octet-stream", bytes, found.is_remembered,
         [readable](std::uint64_t first, std::uint64_t length) {
           return engine::http_body(readable, first, length);
         });
  }

  const net::HttpRequest request_;
  const Route route_;
  const std::shared_ptr<Source> source_;
  const std::shared_ptr<Counter> counter_;
  Time until_{};
  std::atomic<bool> is_answered_ = false;  // who sets it may use the reply
  net::HttpReply reply_;
  std::optional<std::stop_callback<std::function<void()>>> late_;
};

Result<std::unique_ptr<Mirror>> Mirror::start(net::Loop& loop, agent::Blobs& blobs,
                                              const std::shared_ptr<origin::Client>& client,
                                              MirrorConfig config) {
  std::unique_ptr<Mirror> made(new Mirror);
  net::HttpLimits limits;
  limits.header_bytes = kMaxMirrorHeaderBytes;
  limits.host_names = std::move(config.host_names);
  P2P_ASSIGN(made->server_,
             net::HttpServer::start(
                 loop, config.listen,
                 [mirror = made.get()](const net::HttpRequest& request, net::HttpReply reply) {
                   mirror->handle(request, std::move(reply));
                 },
                 std::move(limits)));
  made->source_ = std::make_shared<Source>(loop, blobs, client, config.registries);
  if (!config.hub.empty())
    made->hub_ = std::make_shared<Hub>(config.hub, client, made->source_, made->counter_);
  made->lines_.try_emplace("");
  for (const RegistryAddress& registry : config.registries) made->lines_.try_emplace(registry.name);
  return made;
}

Mirror::~Mirror() {
  server_.reset();
  if (source_) source_->end();
  for (auto& [registry, line] : lines_) line.threads.stop();
}

std::vector<UpstreamReport> Mirror::upstreams() const {
  std::vector<UpstreamReport> reports = source_->health();
  if (hub_) reports.push_back(hub_->health());
  std::erase_if(reports, [](const UpstreamReport& each) {
    return each.health.state() == net::ServiceHealth::State::kUnknown;
  });
  return reports;
}

void Mirror::ask_hub(const net::HttpRequest& request, net::HttpReply reply) {
  counter_->add_request();
  Line& own = lines_.at("");
  if (own.is_full()) return reply.text(503, "too many requests wait for the model hub");
  // A task can be copied, a reply cannot.
  const auto shared = std::make_shared<net::HttpReply>(std::move(reply));
  own.threads.post([hub = hub_, request, shared,
                    waiting = own.waiting] { hub->answer(request, std::move(*shared)); },
                   [] {});
}

void Mirror::handle(const net::HttpRequest& request, net::HttpReply reply) {
  if (is_registry_check(request.path))
    return reply.send(200, kJson, "{}", {{kVersionHeader, kVersion}});
  if (hub_ && Hub::is_asked(request.path)) return ask_hub(request, std::move(reply));
  auto route = parse_route(request.path, request.query);
  if (!route) {
    counter_->refused("", request.remote.address, {Refusal::kNoImage, ""});
    return reply.send(404, kJson,
                      error_text("NAME_UNKNOWN",
                                 "there is /v2/NAME/manifests/TAG-OR-DIGEST and "
                                 "/v2/NAME/blobs/DIGEST"),
                      {{kVersionHeader, kVersion}});
  }
  counter_->add_request();
  const auto line = lines_.find(route->name.registry);
  const Refused unlisted = not_listed(route->name);
  const auto exchange =
      std::make_shared<Exchange>(request, *std::move(route), std::move(reply), source_, counter_);
  if (line == lines_.end()) return exchange->refuse(unlisted);
  Line& own = line->second;
  if (own.is_full())
    return exchange->refuse({Refusal::kBusy, "too many requests wait for this registry"});
  Exchange::limit_time(exchange);
  own.threads.post([exchange, waiting = own.waiting] { exchange->answer(); }, [] {});
}

}  // namespace p2p::images
