#include "images/registry.h"

#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "crypto/sha256.h"
#include "images/image_manifest.h"
#include "net/loop.h"
#include "origin/headers.h"
#include "origin/retry.h"

namespace p2p::images {
namespace {

// All formats that hosts run. Without them registries change a manifest into an old one.
constexpr char kManifestTypes[] =
    "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, "
    "application/vnd.docker.distribution.manifest.list.v2+json, "
    "application/vnd.docker.distribution.manifest.v2+json, */*";
constexpr Duration kBusyPause = std::chrono::milliseconds(500);

bool is_denied(const UpstreamReply& reply) {
  return reply.status() == 401 || reply.status() == 403;
}

bool is_password(const std::string& authorization) {
  return absl::StartsWithIgnoreCase(authorization, "basic ");
}

// A proxy's maintenance or login page may have status 200 too. In doubt, the body decides.
bool may_be_page(const UpstreamReply& reply, const Item& item) {
  const origin::Answer& answer = reply.response->answer();
  if (!answer.header("docker-content-digest").empty()) return false;
  const std::string_view type = answer.header("content-type");
  if (item.is_manifest) return !type.starts_with("application/vnd.");
  if (item.bytes && answer.file_bytes == item.bytes) return false;
  const bool has_wrong_length = item.bytes && answer.file_bytes.value_or(0) > 0;
  return has_wrong_length || item.expects_refusal || type.starts_with("text/html");
}

Described described_by(const origin::Answer& answer, const Item& item) {
  Described described{.digest = item.name.digest, .bytes = item.bytes};
  // Some servers respond to every HEAD with length 0.
  if (answer.file_bytes.value_or(0) > 0) described.bytes = answer.file_bytes;
  if (item.name.digest == sha256_of({})) described.bytes = 0;
  if (!item.is_manifest) return described;
  described.type = answer.header("content-type");
  if (!described.digest) described.digest = parse_sha256(answer.header("docker-content-digest"));
  return described;
}

}  // namespace

bool is_plain_404(const UpstreamReply& reply) {
  return reply.status() == 404 &&
         reply.response->answer().header("docker-distribution-api-version").empty() &&
         !reply.response->answer().header("content-type").starts_with("application/json");
}

Registry::Registry(RegistryAddress address, const std::shared_ptr<origin::Client>& client)
    : address_(std::move(address)),
      upstream_({"registry", address_.name, server_of_url(address_.url), address_.api_root(),
                 kRegistryDownTime},
                client),
      tokens_(std::make_shared<Tokens>(
          Upstream::Config{"token server of", address_.name, server_of_url(address_.url), "",
                           kRegistryDownTime},
          address_.is_encrypted(), client, address_.scope_of(""))) {}

UpstreamReport Registry::report() const {
  UpstreamReport own = upstream_.report();
  if (const auto tokens = tokens_->server().report();
      tokens.health.is_down() && !own.health.is_down())
    own.health = tokens.health;
  return own;
}

void Registry::recheck() {
  upstream_.recheck();
  tokens_->server().recheck();
}

// `reply`: to an anonymous request. A challenge proves nothing while the token server fails, and a
// 403 without a token may come from a firewall.
bool Registry::proves_not_public(const UpstreamReply& reply, const std::string& repository) const {
  if (reply.status() == 404) return true;  // some registries hide a private repository that way
  if (!is_denied(reply)) return false;
  return !tokens_->authorization(repository).empty() ||
         (reply.status() == 401 && !tokens_->server().report().health.is_down());
}

origin::Request Registry::request_for(const Item& item, const Caller& caller) const {
  const ImageName& name = item.name;
  origin::Request request{.follows_to_registry = true,
                          .follows_to_plain_http = !item.is_manifest && !address_.is_from_pattern};
  request.url =
      absl::StrCat(address_.api(), name.repository, item.is_manifest ? "/manifests/" : "/blobs/",
                   name.digest ? "sha256:" + name.digest->hex() : name.tag);
  if (item.is_manifest)
    request.headers.emplace_back("accept", caller.accept.empty() ? kManifestTypes : caller.accept);
  return request;
}

void Registry::complete(Described& described, Item item, const Caller& caller) const {
  item.name.digest = described.digest;  // the tag may have moved by the time of the read
  described.request = request_for(item, caller);
  if (described.is_closed)
    described.request.headers.emplace_back("authorization", caller.authorization);
  else
    described.request.authorizer = token_authorizer(tokens_, item.name.repository);
}

UpstreamReply Registry::open_anonymously(origin::Request request, const std::string& repository,
                                         const Upstream::Options& options, bool& may_renew,
                                         const std::stop_token& stop) {
  for (;;) {
    const std::string token = tokens_->authorization(repository);
    origin::Request sent = request;
    if (!token.empty()) sent.headers.emplace_back("authorization", token);
    UpstreamReply reply = upstream_.open(std::move(sent), options, stop);
    const auto url =
        reply.response ? tokens_->url_of(reply.response->answer(), repository) : std::nullopt;
    if (url && may_renew) {
      const auto failure = tokens_->renew(repository, token, *url, options.wait, stop);
      if (failure && (failure->is_down() || failure->fault == Fault::kSilent))
        return {nullptr, failure->is_down() ? Fault::kDown : failure->fault,
                "its token server failed: " + failure->why};
      may_renew = false;
      if (!failure) continue;
    }
    on_response(repository, reply.status());
    return reply;
  }
}

// The mirror's /v2/ has no challenge, so some clients send their password with each request. It is
// exchanged for a token, which replaces the caller's. A token server on another host is left to
// the client, if that can follow the challenge.
UpstreamReply Registry::open_as_caller(const origin::Request& request,
                                       const std::string& repository, Caller& caller,
                                       const Upstream::Options& options) {
  std::string& authorization = caller.authorization;
  const std::stop_token& stop = caller.stop;
  const auto open = [&] {
    origin::Request sent = request;
    if (!authorization.empty()) sent.headers.emplace_back("authorization", authorization);
    return upstream_.open(std::move(sent), options, stop);
  };
  UpstreamReply reply = open();
  if (!reply.response || !is_password(authorization)) return reply;
  const auto url = tokens_->url_of(reply.response->answer(), repository);
  if (!url) return reply;
  if (!caller.needs_exchange && !url->starts_with(server_of_url(address_.url) + "/")) return reply;
  std::string token = tokens_->log_in(authorization, *url, options.wait, stop);
  if (token.empty()) return reply;
  authorization = std::move(token);
  return open();
}

bool Registry::may_be_busy(const UpstreamReply& reply) const {
  return reply.status() == 503 && upstream_.report().health.down_for(net::Loop::now()) < kBusyTime;
}

// HEAD comes first, since Docker Hub counts only a GET as a pull. GET overrules it: registries and
// their storage may refuse HEAD, or leave out the digest or the length.
std::variant<Described, UpstreamReply> Registry::describe_by(const Open& open, const Item& item,
                                                             const Caller& caller,
                                                             bool retries_503) const {
  origin::Request request = request_for(item, caller);
  request.head = true;
  const bool was_failing = report().health.is_down();
  const Time began = net::Loop::now();
  UpstreamReply reply = open(request);
  const bool needs_body = reply.status() == 200 && may_be_page(reply, item);
  if (reply.status() == 200 && !needs_body) {
    Described described = described_by(reply.response->answer(), item);
    if (described.digest && described.bytes) return described;
  }
  // The registry has accepted the caller, and peers may have what this host cannot reach.
  if (!reply.redirect.empty() && item.bytes)
    return Described{.digest = item.name.digest, .bytes = item.bytes};
  const bool is_confirmed = was_failing || net::Loop::now() - began >= kConnectTime;
  if (!reply.response && reply.redirect.empty() && is_confirmed) return reply;
  if (reply.fault == Fault::kSilent) return reply;
  if (caller.head && (reply.status() == 404 || reply.status() == 429)) return reply;
  if (reply.is_down() && !was_failing) origin::pause_for(kConfirmationPause, caller.stop);

  request.head = false;
  if (!item.is_manifest && !needs_body) request.end_byte = 1;
  reply = open(request);
  while (retries_503 && may_be_busy(reply) && net::Loop::now() < began + kRegistryDownTime &&
         origin::pause_for(kBusyPause, caller.stop))
    reply = open(request);
  if (reply.status() == 416) return Described{.digest = item.name.digest};
  if (!reply.response || !origin::is_file(reply.response->answer())) return reply;
  Described described = described_by(reply.response->answer(), item);
  if (!item.is_manifest && !may_be_page(reply, item)) return described;
  described.body = read_body(*reply.response, kMaxImageManifestBytes, caller.stop);
  if (!described.body || reply.status() == 206) return Described();
  if (may_be_page(reply, item) && item.name.digest != sha256_of(bytes_of(*described.body)) &&
      !parse_image_manifest(*described.body))
    return UpstreamReply{nullptr, Fault::kOther, address_.name + " sent a page, not image data"};
  described.bytes = described.body->size();
  if (!item.name.digest) described.digest = sha256_of(bytes_of(*described.body));
  return described;
}

std::variant<Described, UpstreamReply> Registry::describe(
    const Item& item, const Caller& caller, Wait wait, const std::function<bool()>& has_copy,
    const std::function<void()>& on_not_public) {
  const std::string& repository = item.name.repository;
  const bool has_login = !caller.authorization.empty();
  // A tag may have moved, so it gets the full time even in a known outage.
  const bool is_hurried = item.name.digest && report().health.is_down();
  const Time due = net::Loop::now() + (is_hurried ? kLastChanceTime : kRegistryDownTime);
  const auto anonymous = token_authorizer(tokens_, repository);
  const Upstream::Options options{wait, !item.is_manifest, "", due, has_copy, anonymous};
  bool is_private = false;
  if (!has_login || access(repository).is_public.value_or(true)) {
    bool may_renew = true;
    const auto open = [&](origin::Request request) {
      return open_anonymously(std::move(request), repository, options, may_renew, caller.stop);
    };
    Item requested = item;
    requested.expects_refusal = needs_login(repository);
    auto outcome = describe_by(open, requested, caller, !item.name.digest);
    if (auto* described = std::get_if<Described>(&outcome)) {
      if (described->digest) set_public(repository, true);
      complete(*described, item, caller);
      return outcome;
    }
    const auto& reply = std::get<UpstreamReply>(outcome);
    is_private = proves_not_public(reply, repository);
    if (is_private && !is_plain_404(reply)) on_not_public();
    if (const std::lock_guard lock(mutex_); is_private && is_denied(reply) && item.is_manifest)
      if (const Access* was = access_.find(repository))
        access_.put(repository, {false, was->until, true});
    // A runtime shows its login only after the challenge that its own request would get.
    const bool needs_challenge = !tokens_->authorization(repository).empty() &&
                                 (is_denied(reply) || (item.is_manifest && reply.status() == 429));
    if (reply.fault == Fault::kOverdue || (!has_login && !needs_challenge)) return outcome;
  } else {
    on_not_public();
  }
  Caller accepted = caller;
  const auto open = [&](const origin::Request& request) {
    return open_as_caller(request, repository, accepted, options);
  };
  auto outcome = describe_by(open, item, caller, !item.name.digest);
  if (auto* described = std::get_if<Described>(&outcome)) {
    if (has_login && is_private) {
      set_public(repository, false);
      on_not_public();  // even if the refusal was a plain 404
    }
    described->is_closed = has_login;
    complete(*described, item, accepted);
  }
  return outcome;
}

std::optional<Described> Registry::describe_public(const Item& item, const Caller& caller) const {
  if (!access(item.name.repository).is_public.value_or(false) || report().health.is_down())
    return std::nullopt;
  Described described{.digest = item.name.digest, .bytes = item.bytes};
  complete(described, item, caller);
  return described;
}

bool Registry::is_down(const Item& item, const std::stop_token& stop) {
  bool have_all_failed = true;
  const auto open = [&](origin::Request request) {
    request.reports_proxy_refusal = true;  // its policy says nothing about the registry
    UpstreamReply reply = upstream_.open(std::move(request), {Wait::kUntilDown}, stop);
    have_all_failed &= reply.is_down();
    return reply;
  };
  const auto last = describe_by(open, item, {.stop = stop}, true);
  return have_all_failed && !may_be_busy(std::get<UpstreamReply>(last));
}

UpstreamReply Registry::forward(origin::Request request, const Caller& caller,
                                const std::string& repository, const Upstream::Options& options) {
  std::erase_if(request.headers, [](const auto& each) { return each.first == "authorization"; });
  request.follows_to_registry = true;
  request.follows_to_plain_http &= !address_.is_from_pattern;
  Caller accepted = caller;
  bool may_renew = true;
  if (caller.authorization.empty()) {
    UpstreamReply reply = open_anonymously(request, repository, options, may_renew, caller.stop);
    if (!is_denied(reply) || tokens_->authorization(repository).empty()) return reply;
  }
  UpstreamReply reply = open_as_caller(request, repository, accepted, options);
  if (!is_denied(reply) || !is_password(accepted.authorization)) return reply;
  // A password that could not be exchanged must not keep its owner from a public repository.
  UpstreamReply anonymous = open_anonymously(request, repository, options, may_renew, caller.stop);
  return is_denied(anonymous) ? std::move(reply) : std::move(anonymous);
}

Registry::Access Registry::access(const std::string& repository) const {
  const std::lock_guard lock(mutex_);
  const Access* const found = access_.find(repository);
  if (found != nullptr && net::Loop::now() < found->until) return *found;
  return {.needs_login = found != nullptr && found->needs_login};
}

bool Registry::has_served() const {
  const std::lock_guard lock(mutex_);
  return access_.size() > 0;
}

void Registry::on_response(const std::string& repository, int status) {
  if (!may_refuse_access(status) || !access(repository).is_public.value_or(false)) return;
  const std::lock_guard lock(mutex_);
  access_.put(repository, {false, Time::min()});
}

void Registry::set_public(const std::string& repository, bool is_public) {
  const std::lock_guard lock(mutex_);
  access_.put(repository, {is_public, net::Loop::now() + kAccessTime, !is_public});
}

}  // namespace p2p::images
